//! The signature databases of Secure Boot (UEFI specification 2.10, 32.4.1). `db`: certificates whose programs the
//! firmware starts. `dbx`: programs that it refuses even if they are signed.

use std::collections::BTreeSet;

use super::Guid;

/// Vendor GUID of the variables `db` and `dbx` (`EFI_IMAGE_SECURITY_DATABASE_GUID`).
pub const VENDOR: &str = "d719b2cb-3d3a-4596-a3bc-dad00e67656f";

/// Type of a list of certificates in DER.
pub const X509: &str = "a5c059a1-94e4-4aa7-87b5-ab155c2bf072";
/// Type of a list of program digests.
const SHA256: &str = "c1c41626-504c-4092-aca9-41f936934328";
/// Type of a list of certificate digests (over the "to be signed" part), each with a time.
const X509_SHA256: &str = "3bd2a492-96c0-4079-b420-fcf98ef103ed";

/// Size of a digest in bytes.
const DIGEST: usize = 32;
/// Size of the owner GUID in front of each entry, in bytes.
const OWNER: usize = 16;
/// Size of a list's header in bytes: its type, and three sizes.
const HEAD: usize = 28;

/// Size of a time (`EFI_TIME`) in bytes.
const TIME: usize = 16;

/// A signature database.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Database {
    /// Certificates in DER.
    pub certificates: Vec<Vec<u8>>,
    /// Authenticode digests of programs.
    pub programs: BTreeSet<[u8; DIGEST]>,
    /// Digests of certificates, over their "to be signed" part.
    pub signed: BTreeSet<[u8; DIGEST]>,
}

/// Error for a malformed signature database.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the firmware's signature database is truncated or malformed")]
pub struct Broken;

impl Database {
    /// Parses the value of a variable. Lists of other types are skipped.
    ///
    /// # Errors
    /// The value is truncated or malformed.
    pub fn read(mut value: &[u8]) -> Result<Self, Broken> {
        let mut database = Self::default();
        while !value.is_empty() {
            let size = number(value, 16)?;
            if size < HEAD || size > value.len() {
                return Err(Broken);
            }
            let (list, rest) = value.split_at(size);
            database.add(list)?;
            value = rest;
        }
        Ok(database)
    }

    /// Parses an authenticated update of a variable: a time and a signature precede the new value
    /// (`EFI_VARIABLE_AUTHENTICATION_2`, UEFI specification 2.10, 8.2.2).
    ///
    /// # Errors
    /// The update is truncated or malformed.
    pub fn read_update(update: &[u8]) -> Result<Self, Broken> {
        let value = number(update, TIME)?.checked_add(TIME).and_then(|from| update.get(from..));
        Self::read(value.ok_or(Broken)?)
    }

    fn add(&mut self, list: &[u8]) -> Result<(), Broken> {
        let kind: [u8; 16] = list[..16].try_into().map_err(|_| Broken)?;
        let (header, size) = (number(list, 20)?, number(list, 24)?);
        let entries = HEAD.checked_add(header).and_then(|from| list.get(from..)).ok_or(Broken)?;
        if size <= OWNER {
            return Err(Broken);
        }
        let data = entries.chunks_exact(size).map(|entry| &entry[OWNER..]);
        let digest = |data: &[u8]| <[u8; DIGEST]>::try_from(data.get(..DIGEST)?).ok();
        match Guid::from_firmware(kind).to_string().as_str() {
            X509 => self.certificates.extend(data.map(<[u8]>::to_vec)),
            SHA256 => self.programs.extend(data.filter_map(digest)),
            X509_SHA256 => self.signed.extend(data.filter_map(digest)),
            _ => {}
        }
        Ok(())
    }
}

fn number(bytes: &[u8], at: usize) -> Result<usize, Broken> {
    let bytes = bytes.get(at..at + 4).and_then(|it| it.try_into().ok()).ok_or(Broken)?;
    usize::try_from(u32::from_le_bytes(bytes)).map_err(|_| Broken)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(kind: &str, data: &[&[u8]]) -> Vec<u8> {
        let size = data[0].len() + OWNER;
        let mut list = kind.parse::<Guid>().unwrap().to_firmware().to_vec();
        for number in [HEAD + size * data.len(), 0, size] {
            list.extend(u32::try_from(number).unwrap().to_le_bytes());
        }
        for data in data {
            list.extend([7; OWNER]);
            list.extend(*data);
        }
        list
    }

    #[test]
    fn lists_of_every_kind() {
        let (a, b) = ([1; DIGEST], [2; DIGEST]);
        let timed = [[3; DIGEST].as_slice(), &[0; 16]].concat();
        let value = [
            list(X509, &[b"certificate"]),
            list(SHA256, &[&a, &b]),
            list(X509_SHA256, &[&timed]),
            list("826ca512-cf10-4ac9-b187-be01496631bd", &[&[0; 20]]),
        ];
        let read = Database::read(&value.concat()).unwrap();
        let expected = Database {
            certificates: vec![b"certificate".to_vec()],
            programs: [a, b].into(),
            signed: [[3; DIGEST]].into(),
        };
        assert_eq!(read, expected);
        assert_eq!(Database::read(&[]), Ok(Database::default()));
        // A time, and a signature of eight bytes behind its length.
        let head = [&[1; TIME][..], &12_u32.to_le_bytes(), &[2; 8]].concat();
        let update = [head.clone(), value.concat()].concat();
        assert_eq!(Database::read_update(&update), Ok(expected));
        assert_eq!(Database::read_update(&head[..20]), Err(Broken));
    }

    #[test]
    fn a_truncated_database_is_refused() {
        let whole = list(SHA256, &[&[1; DIGEST]]);
        for end in 1..whole.len() {
            assert_eq!(Database::read(&whole[..end]), Err(Broken), "{end}");
        }
        let mut endless = whole;
        endless[16..20].copy_from_slice(&[0; 4]);
        assert_eq!(Database::read(&endless), Err(Broken));
    }
}
