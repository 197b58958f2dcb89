//! Creates signed values for the variables of Secure Boot (UEFI specification 2.10, 8.2.2 and 32.4.1).

use anyhow::{Context as _, Result};
use cms::cert::x509::der::Encode as _;
use jiff::Timestamp;
use jiff::tz::Offset;
use trilith_lifecycle::efi::signatures::{VENDOR, X509};
use trilith_lifecycle::efi::{GLOBAL, Guid};

use crate::pkcs7::{Signer, from_pem, unencodable};

/// The attributes of these variables: non-volatile, boot service access, runtime access, and time-based authenticated
/// write access.
const ATTRIBUTES: u32 = 0x27;
/// The bytes behind the length of a `WIN_CERTIFICATE_UEFI_GUID`: revision 2.0, and the type "named by a GUID".
const NAMED_BY_GUID: [u8; 4] = [0, 2, 0xf1, 0x0e];
/// `EFI_CERT_TYPE_PKCS7_GUID`.
const PKCS7: &str = "4aafd29d-68df-49ee-8aa9-347d375665a7";
/// The size of a `WIN_CERTIFICATE_UEFI_GUID` without its signature, in bytes.
const SIGNATURE_HEAD: usize = 24;
/// The size of the header of an `EFI_SIGNATURE_LIST`, in bytes.
const LIST_HEAD: u32 = 28;

/// A variable of Secure Boot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Variable {
    /// The platform key, which signs itself and [`Self::Kek`].
    Pk,
    /// The key exchange keys, which sign [`Self::Db`].
    Kek,
    /// The keys that sign programs.
    Db,
}

impl Variable {
    /// Returns the name of the variable in the firmware.
    pub fn name(self) -> &'static str {
        match self {
            Self::Pk => "PK",
            Self::Kek => "KEK",
            Self::Db => "db",
        }
    }

    /// Signs a new value, and returns it behind its `EFI_VARIABLE_AUTHENTICATION_2`. Firmware that has a value already
    /// accepts only one with a later time.
    pub fn sign(self, value: &[u8], time: Timestamp, signer: &Signer) -> Result<Vec<u8>> {
        let time = efi_time(time);
        let mut message: Vec<u8> = self.name().encode_utf16().flat_map(u16::to_le_bytes).collect();
        message.extend(guid(if self == Self::Db { VENDOR } else { GLOBAL })?);
        message.extend(ATTRIBUTES.to_le_bytes());
        message.extend(time);
        message.extend(value);
        // Older firmware refuses a signature inside a `ContentInfo`.
        let signature = signer.sign_detached(&message)?.to_der().map_err(unencodable)?;

        let mut update = time.to_vec();
        update.extend(u32::try_from(SIGNATURE_HEAD + signature.len())?.to_le_bytes());
        update.extend(NAMED_BY_GUID);
        update.extend(guid(PKCS7)?);
        update.extend(signature);
        update.extend(value);
        Ok(update)
    }
}

/// Returns an `EFI_SIGNATURE_LIST` with the GUID of an owner and one certificate, which is given in PEM format. The value
/// of a variable is a sequence of such lists.
pub fn certificate_list(owner: &str, certificate: &str) -> Result<Vec<u8>> {
    let mut entry = guid(owner)?.to_vec();
    entry.extend(from_pem(certificate).context("cannot read a certificate")?);
    let size = u32::try_from(entry.len())?;
    let mut list = guid(X509)?.to_vec();
    // The sizes of the list, of a further header, and of each entry.
    list.extend([LIST_HEAD + size, 0, size].into_iter().flat_map(u32::to_le_bytes));
    list.extend(entry);
    Ok(list)
}

/// Returns an `EFI_TIME` in UTC. In signed variables, all fields behind the second must be zero.
fn efi_time(time: Timestamp) -> [u8; 16] {
    let time = Offset::UTC.to_datetime(time);
    let fields = [time.month(), time.day(), time.hour(), time.minute(), time.second()];
    let mut bytes = [0; 16];
    bytes[..2].copy_from_slice(&time.year().to_le_bytes());
    bytes[2..7].copy_from_slice(&fields.map(i8::cast_unsigned));
    bytes
}

fn guid(text: &str) -> Result<[u8; 16]> {
    Ok(text.parse::<Guid>()?.to_firmware())
}
