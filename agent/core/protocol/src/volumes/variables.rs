//! Adds Microsoft's newer certificates to the volume with the UEFI variables of a VM.
//!
//! The format is that of EDK II on all architectures
//! (`MdeModulePkg/Include/Guid/VariableFormat.h`). A guest can write any bytes there.

use trilith_types::microsoft::{KEK_2023, OPTION_ROM_2023, UEFI_2023, WINDOWS_2023};
use x509_parser::pem::parse_x509_pem;

/// The variables are within this number of bytes at the beginning of their volume.
pub const EXTENT: usize = 512 << 10;

/// A GUID in the order in which UEFI stores it.
type Guid = [u8; 16];

/// The signature of a store with authenticated variables.
const STORE: Guid = 0x782c_f3aa_7b94_9a43_a180_2e14_4ec3_7792_u128.to_be_bytes();
/// The vendor of KEK.
const GLOBAL: Guid = 0x61df_e48b_ca93_d211_aa0d_00e0_9803_2b8c_u128.to_be_bytes();
/// The vendor of db.
const DATABASE: Guid = 0xcbb2_19d7_3a3d_9645_a3bc_dad0_0e67_656f_u128.to_be_bytes();
/// The type of a signature list with certificates.
const X509: Guid = 0xa159_c0a5_e494_a74a_87b5_ab15_5c2b_f072_u128.to_be_bytes();
/// The owner of Microsoft's certificates.
const MICROSOFT: Guid = 0xbd9a_fa77_5903_324d_bd60_28f4_e78f_784b_u128.to_be_bytes();

/// Vendor, name and new certificates of each variable.
const WANTED: [(Guid, &str, &[&str]); 2] =
    [(GLOBAL, "KEK", &[KEK_2023]), (DATABASE, "db", &[WINDOWS_2023, UEFI_2023, OPTION_ROM_2023])];

/// The offset of the store, after the header of the firmware volume.
const STORE_AT: usize = 72;
/// The offset of the first variable.
const FIRST_AT: usize = STORE_AT + 28;
/// The offset in a variable of the sizes of name and data. Mark, state, attributes and time are before them.
const SIZES_AT: usize = 36;
/// The offset in a variable of its vendor.
const VENDOR_AT: usize = 44;
/// The offset in a variable of its name, which its data follow.
const NAME_AT: usize = 60;
/// The first bytes of a variable.
const MARK: [u8; 2] = [0xaa, 0x55];
/// The state of a valid variable.
const ADDED: u8 = 0x3f;
/// The state of a variable that is being replaced. It is valid unless its successor is complete.
const IN_TRANSITION: u8 = 0x3e;
/// A byte of flash memory that was never written.
const ERASED: u8 = 0xff;

/// The reason why variables cannot get the certificates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The bytes are no store of variables.
    #[error("the UEFI variables are damaged: start the VM without new certificates, or restore it")]
    Damaged,
    /// The keys were removed in the VM.
    #[error("the UEFI variable {0} is missing: start the VM, and enroll keys in its firmware")]
    Missing(&'static str),
    /// The store is full.
    #[error("the UEFI variables have no room left: start the VM, and delete some in its OS")]
    Full,
}

/// The flash memory with the certificates that it lacks. All other variables stay, and deleted ones give up their room.
pub fn enrolled(flash: &[u8]) -> Result<Vec<u8>, StoreError> {
    let (mut variables, end) = parse(flash).ok_or(StoreError::Damaged)?;
    for (vendor, name, certificates) in WANTED {
        let key = key(vendor, name);
        if !variables.iter().any(|it| it.key == key) {
            return Err(StoreError::Missing(name));
        }
        for variable in variables.iter_mut().filter(|it| it.key == key) {
            add(&mut variable.data, certificates).ok_or(StoreError::Damaged)?;
        }
    }
    replaced(flash, &variables, end).ok_or(StoreError::Full)
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Variable {
    /// The bytes before the sizes.
    head: Vec<u8>,
    /// Vendor and name.
    key: Vec<u8>,
    data: Vec<u8>,
}

fn key(vendor: Guid, name: &str) -> Vec<u8> {
    vendor.into_iter().chain(name.encode_utf16().chain([0]).flat_map(u16::to_le_bytes)).collect()
}

fn size_at(bytes: &[u8], at: usize) -> Option<usize> {
    usize::try_from(u32::from_le_bytes(*bytes.get(at..)?.first_chunk::<4>()?)).ok()
}

fn size_bytes(size: usize) -> Option<[u8; 4]> {
    u32::try_from(size).ok().map(u32::to_le_bytes)
}

/// The variables that are not deleted, and the offset of the end of their store.
fn parse(flash: &[u8]) -> Option<(Vec<Variable>, usize)> {
    let end = STORE_AT + size_at(flash.get(STORE_AT..)?.strip_prefix(&STORE)?, 0)?;
    let (mut rest, mut variables) = (flash.get(FIRST_AT..end)?, Vec::new());
    while rest.starts_with(&MARK) {
        let state = *rest.get(MARK.len())?;
        // The sizes are not valid if the power was cut while the firmware wrote the header.
        let size = |at| if state == ERASED { Some(0) } else { size_at(rest, at) };
        let data_at = NAME_AT + size(SIZES_AT)?;
        let next = data_at + size(SIZES_AT + 4)?;
        let variable = Variable {
            head: rest.get(..SIZES_AT)?.to_vec(),
            key: rest.get(VENDOR_AT..data_at)?.to_vec(),
            data: rest.get(data_at..next)?.to_vec(),
        };
        variables.extend(matches!(state, ADDED | IN_TRANSITION).then_some(variable));
        rest = rest.get(next.next_multiple_of(4)..).unwrap_or_default();
    }
    Some((variables, end))
}

/// The flash memory with these variables; `None`: they do not fit.
fn replaced(flash: &[u8], variables: &[Variable], end: usize) -> Option<Vec<u8>> {
    let mut new = flash.get(..FIRST_AT)?.to_vec();
    for Variable { head, key, data } in variables {
        new.extend(head);
        new.extend(size_bytes(key.len() - size_of::<Guid>())?);
        new.extend(size_bytes(data.len())?);
        new.extend(key.iter().chain(data));
        new.resize(new.len().next_multiple_of(4), ERASED);
    }
    if new.len() > end {
        return None;
    }
    new.resize(end, ERASED);
    new.extend(flash.get(end..)?);
    Some(new)
}

/// Appends an `EFI_SIGNATURE_LIST` for each certificate that is missing.
fn add(lists: &mut Vec<u8>, certificates: &[&str]) -> Option<()> {
    const HEADER: usize = 28;
    for text in certificates {
        let der = parse_x509_pem(text.as_bytes()).ok()?.1.contents;
        if lists.windows(der.len()).any(|part| part == der) {
            continue;
        }
        let signature = MICROSOFT.len() + der.len();
        lists.extend(X509);
        for size in [HEADER + signature, 0, signature] {
            lists.extend(size_bytes(size)?);
        }
        lists.extend(MICROSOFT.into_iter().chain(der));
    }
    Some(())
}

/// A small flash memory whose db and KEK are empty, for tests and the simulator.
pub fn sample() -> Vec<u8> {
    const SIZE: u16 = 8192;
    let end = STORE_AT + usize::from(SIZE);
    let mut flash = vec![0; STORE_AT];
    flash.extend(STORE.into_iter().chain(SIZE.to_le_bytes()));
    flash.resize(end, 0);
    let mut head = vec![MARK[0], MARK[1], ADDED];
    head.resize(SIZES_AT, 0);
    let variables = WANTED.map(|(vendor, name, _)| Variable {
        head: head.clone(),
        key: key(vendor, name),
        data: Vec::new(),
    });
    replaced(&flash, &variables, end).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sample with a boot entry of this state and size before db and KEK.
    fn with_entry(state: u8, size: usize) -> Vec<u8> {
        let (mut variables, end) = parse(&sample()).unwrap();
        let mut head = variables[0].head.clone();
        head[2] = state;
        variables.insert(0, Variable { head, key: key(GLOBAL, "Boot0007"), data: vec![7; size] });
        [replaced(&sample(), &variables, end).unwrap(), b"spare".to_vec()].concat()
    }

    #[test]
    fn certificates_are_added_once_and_everything_else_stays() {
        for state in [ADDED, IN_TRANSITION] {
            let old = with_entry(state, 13);
            let new = enrolled(&old).unwrap();
            assert!(new.len() == old.len() && new.ends_with(b"spare"));
            let variables = parse(&new).unwrap().0;
            assert_eq!(variables[0], parse(&old).unwrap().0[0]);
            let lists = |it: &Variable| it.data.windows(16).filter(|part| *part == X509).count();
            assert_eq!(variables.iter().map(lists).collect::<Vec<_>>(), [0, 1, 3]);
            assert_eq!(enrolled(&new).unwrap(), new);
        }
    }

    #[test]
    fn only_deleted_variables_make_room() {
        assert_eq!(enrolled(&with_entry(ADDED, 7000)), Err(StoreError::Full));
        assert_eq!(parse(&enrolled(&with_entry(0x3c, 7000)).unwrap()).unwrap().0.len(), 2);
    }

    #[test]
    fn damaged_variables_are_refused() {
        let changed = |at: usize| {
            let mut flash = sample();
            flash[at] = 0xf0;
            enrolled(&flash)
        };
        for at in [STORE_AT, STORE_AT + 19, FIRST_AT + SIZES_AT + 3, FIRST_AT + SIZES_AT + 7] {
            assert_eq!(changed(at), Err(StoreError::Damaged), "{at}");
        }
        assert_eq!(changed(FIRST_AT + NAME_AT), Err(StoreError::Missing("KEK")));
        assert_eq!(enrolled(&[]), Err(StoreError::Damaged));
    }
}
