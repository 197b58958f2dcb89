//! Tests with credentials that systemd-creds 257 has encrypted.

use super::*;

/// Encrypted with a host key and a TPM, by a release without `systemd-creds@.service.d/50-trilith.conf`.
const PCR7: &str = include_str!("pcr7.cred");
/// Encrypted with a host key and a TPM, and `--tpm2-pcrs=`.
const NO_PCR: &str = include_str!("no-pcr.cred");
/// Encrypted with a host key alone, without a TPM.
const HOST: &str = include_str!("host.cred");

#[test]
fn only_credentials_with_pcrs_are_bound() {
    assert!(is_bound(PCR7));
    assert!(!is_bound(NO_PCR));
    assert!(!is_bound(HOST));
}

#[test]
fn line_breaks_are_ignored_and_invalid_credentials_are_not_bound() {
    let (one, other) = PCR7.split_at(20);
    assert!(is_bound(&format!("{one}\n{other}\n")));
    // The header up to the registers has 56 bytes.
    for end in 0..=72 {
        assert!(!is_bound(&PCR7[..end]), "{end}");
    }
    assert!(!is_bound("no base64"));
}
