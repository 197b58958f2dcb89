//! Reads from the header of a credential, encrypted by systemd-creds(1), whether it depends on the state of the
//! firmware.
//!
//! The header is not encrypted, and its layout does not change: a later systemd reads the credentials of an earlier
//! one. It consists of `struct encrypted_credential_header` and, if the key depends on a TPM, `struct
//! tpm2_credential_header` (systemd, src/shared/creds-util.c).

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

/// The credential types whose key depends on a TPM (`CRED_AES256_GCM_BY_…` in systemd's src/shared/creds-util.h): on
/// the TPM alone, on host and TPM, and both of these with a signed policy. Debian 14 writes the last four, which also name the
/// storage root key of the TPM.
const BY_TPM: [u128; 8] = [
    0x0c7c_c07b_1176_4591_9c4b_0bea_08bc_20fe,
    0x93a8_9409_4874_4490_90ca_f2fc_93ca_b553,
    0xfaf7_eb93_41e3_412c_a1a4_36f9_5a29_362f,
    0xaf49_50a8_4913_4eb1_a738_4630_4ff3_0c05,
    0xd406_2dfb_71ad_4c86_804b_40ef_1180_f1fc,
    0x1414_2588_18a2_40cd_900b_ce86_2db5_c7b9,
    0x5e2d_5c76_0372_4eaf_843c_6fb5_f640_98f5,
    0xafbf_eaac_eb6a_4a37_9541_9d13_5c47_f37b,
];

/// The offset of the initialisation vector's size, and the offset of the vector.
const VECTOR: (usize, usize) = (24, 32);

/// Whether the TPM decrypts a credential only while some of its registers (PCRs) have the same values as at the
/// encryption. New Secure Boot keys or a firmware update change these values for good.
///
/// Any other text counts as not bound.
pub fn is_bound(blob: &str) -> bool {
    let text: String = blob.split_whitespace().collect();
    BASE64_STANDARD.decode(text).is_ok_and(|head| registers(&head).is_some_and(|mask| mask != 0))
}

/// The mask of the registers that must have the same values. `None`: the key does not depend on a TPM.
fn registers(head: &[u8]) -> Option<u64> {
    let kind = u128::from_be_bytes(*head.first_chunk()?);
    if !BY_TPM.contains(&kind) {
        return None;
    }
    let (size, begin) = VECTOR;
    let size = u32::from_le_bytes(*head.get(size..)?.first_chunk()?);
    // Each part of the header begins at a multiple of eight bytes.
    let end = begin.checked_add(usize::try_from(size).ok()?)?.checked_next_multiple_of(8)?;
    Some(u64::from_le_bytes(*head.get(end..)?.first_chunk()?))
}

#[cfg(test)]
mod tests;
