//! The UEFI variables and the state of the TPM that an imported VM begins with.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The size in bytes of the variables of OVMF with 4 MiB of flash memory.
const SIZE: usize = 0x8_4000;
/// The position of the first variable.
const FIRST: usize = 100;
/// The end of the room for variables.
const END: usize = 0x4_0000;
/// The bytes of a variable before its name.
const HEADER: usize = 60;
/// `EFI_GLOBAL_VARIABLE`.
const GLOBAL: &[u8] = b"\x61\xdf\xe4\x8b\xca\x93\xd2\x11\xaa\x0d\x00\xe0\x98\x03\x2b\x8c";
/// The folders in which distributions have shim and GRUB.
const VENDORS: &str = "debian ubuntu redhat centos rocky almalinux fedora proxmox";
/// Further boot loaders.
const LOADERS: &str = r"sles\shim opensuse\shim sles\grubx64 opensuse\grubx64 grub\grubx64 arch\grubx64
    alpine\grubx64 systemd\systemd-bootx64 freebsd\loader Microsoft\Boot\bootmgfw";

/// The size of the volume of a TPM in bytes, which has the length of the state in four bytes and then the state.
pub const TPM_VOLUME: usize = 1 << 20;

/// A request to set the state of the firmware of an import.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportFirmware {
    /// The variables of OVMF (4 MiB) in base64; missing: new ones, with boot entries for the usual boot loaders.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variables: Option<String>,
    /// The file `tpm2-00.permall` of swtpm in base64; missing: a new TPM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tpm: Option<String>,
}

fn little(data: &[u8], at: usize) -> Option<usize> {
    usize::try_from(u32::from_le_bytes(*data.get(at..)?.first_chunk()?)).ok()
}

/// The variables at the beginning of a disk; `None`: they are not those of OVMF with 4 MiB.
pub fn variables(disk: &[u8]) -> Option<&[u8]> {
    disk.get(..SIZE).filter(|it| it[40..].starts_with(b"_FVH") && little(it, 32) == Some(SIZE))
}

/// The permanent state in a disk with the linear format of swtpm, which Proxmox uses; `None`: it has none.
pub fn tpm_state(disk: &[u8]) -> Option<&[u8]> {
    let at = little(disk, 12).filter(|at| *at > 0 && disk.starts_with(b"nilmptws\x01"))?;
    disk.get(at..)?.get(..little(disk, 16).filter(|it| (1..=TPM_VOLUME / 4).contains(it))?)
}

/// Adds boot entries for the usual boot loaders to new variables. An OS without `BOOTX64.EFI` relies on the entry that its
/// installer has made. The firmware looks for a path without a device on all disks (UEFI 2.10, 3.1.2).
pub fn with_loaders(template: &[u8]) -> Option<Vec<u8>> {
    let (mut store, mut at) = (variables(template)?.to_vec(), FIRST);
    while store.get(at..END)?.starts_with(b"\xaa\x55") {
        if store[at + HEADER..].starts_with(&wide("BootOrder")) {
            // The state of a deleted variable.
            store[at + 2] = 0x3c;
        }
        at =
            (at + HEADER + little(&store, at + 36)? + little(&store, at + 40)?).next_multiple_of(4);
    }
    let both = |vendor: &str| ["shimx64", "grubx64"].map(|file| format!(r"{vendor}\{file}"));
    let mut loaders = vec![r"BOOT\BOOTX64".to_owned()];
    loaders.extend(VENDORS.split(' ').flat_map(both));
    loaders.extend(LOADERS.split_whitespace().map(str::to_owned));
    let (mut added, mut order) = (Vec::new(), Vec::new());
    for (number, loader) in (0x100_u16..).zip(&loaders) {
        added.extend(variable(&format!("Boot{number:04X}"), &load_option(loader)?)?);
        order.extend(number.to_le_bytes());
    }
    added.extend(variable("BootOrder", &order)?);
    store[at..END].get_mut(..added.len())?.copy_from_slice(&added);
    Some(store)
}

fn wide(text: &str) -> Vec<u8> {
    text.encode_utf16().chain([0]).flat_map(u16::to_le_bytes).collect()
}

/// An active `EFI_LOAD_OPTION` whose device path is only a file.
fn load_option(loader: &str) -> Option<Vec<u8>> {
    let (name, path) = (wide(loader), wide(&format!(r"\EFI\{loader}.efi")));
    let length = u16::try_from(path.len()).ok()?;
    let (node, list) = ((length + 4).to_le_bytes(), (length + 8).to_le_bytes());
    let parts: [&[u8]; 7] = [&[1, 0, 0, 0], &list, &name, &[4, 4], &node, &path, &[127, 255, 4, 0]];
    Some(parts.concat())
}

/// A permanent global variable with the `AUTHENTICATED_VARIABLE_HEADER` of EDK II.
fn variable(name: &str, data: &[u8]) -> Option<Vec<u8>> {
    let (name, mut all) = (wide(name), b"\xaa\x55\x3f\x00\x07".to_vec());
    all.resize(36, 0);
    for length in [name.len(), data.len()] {
        all.extend(u32::try_from(length).ok()?.to_le_bytes());
    }
    all.extend([GLOBAL, name.as_slice(), data].concat());
    all.resize(all.len().next_multiple_of(4), 0xff);
    Some(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boot_entries_follow_the_present_variables_and_replace_their_order() {
        let (mut store, old) = (vec![0xff; SIZE], variable("BootOrder", &[0, 0]).unwrap());
        assert_eq!(with_loaders(&store), None);
        store[32..44].copy_from_slice(b"\x00\x40\x08\x00\x00\x00\x00\x00_FVH");
        store[FIRST..FIRST + old.len()].copy_from_slice(&old);
        let new = with_loaders(&store).unwrap();
        assert_eq!(new[FIRST + 2], 0x3c);
        assert!(new[FIRST + old.len() + HEADER..].starts_with(&wide("Boot0100")));
        let path = wide(r"\EFI\debian\grubx64.efi");
        assert!(new.windows(path.len()).any(|it| it == path));
    }

    #[test]
    fn the_state_of_a_tpm_lies_within_its_disk() {
        let disk = *b"nilmptws\x01\x00\xc0\x00\x14\x00\x00\x00\x02\x00\x00\x00ab";
        assert_eq!(tpm_state(&disk), Some(b"ab".as_slice()));
        for at in (0..9).chain(12..20) {
            let mut wrong = disk;
            wrong[at] = 0xff;
            assert_eq!((tpm_state(&wrong), tpm_state(&disk[..at])), (None, None));
        }
    }
}
