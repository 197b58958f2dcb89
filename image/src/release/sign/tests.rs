//! Changes the ESP of a small disk image. `ci/test vm-short` judges such changes with mtools and `fsck.vfat`.

use std::fs;

use fatfs::{FileSystem, FormatVolumeOptions, FsOptions, format_volume};
use gpt::GptConfig;
use tempfile::NamedTempFile;

use super::*;

const MIB: usize = 1 << 20;
const UKI: &str = "EFI/Linux/trilith-6.12.0-0123.efi";
const OLD_UKI: [u8; 5000] = [0x55; 5000];

/// Returns a disk image of 4 MiB, whose second and third MiB are an ESP like that of a build.
fn disk() -> (NamedTempFile, Esp) {
    let file = NamedTempFile::new().unwrap();
    file.as_file().set_len(4 << 20).unwrap();
    let mut table = GptConfig::new().writable(true).create(file.path()).unwrap();
    table.add_partition("esp", 2 << 20, gpt::partition_types::EFI, 0, Some(2048)).unwrap();
    table.write().unwrap();
    let esp = Esp::find(file.reopen().unwrap()).unwrap();
    format_volume(&esp, FormatVolumeOptions::new()).unwrap();

    let system = FileSystem::new(&esp, FsOptions::new()).unwrap();
    for folder in ["EFI", "EFI/systemd", "EFI/BOOT", SYSTEMS, "loader", "loader/keys"] {
        system.root_dir().create_dir(folder).unwrap();
    }
    system.unmount().unwrap();
    for path in Architecture::Amd64.loaders() {
        esp.write_file(path, &[1; 3000]).unwrap();
    }
    esp.write_file(UKI, &OLD_UKI).unwrap();
    esp.write_file(SETTINGS, b"#timeout 3\n").unwrap();
    (file, esp)
}

#[test]
fn programs_are_replaced_in_place() {
    let (file, esp) = disk();
    assert!(loader(&esp, Architecture::Amd64).unwrap() == [1; 3000]);
    replace_programs(&esp, Architecture::Amd64, b"shorter", &[2; 9000]).unwrap();
    for path in Architecture::Amd64.loaders() {
        assert_eq!(esp.read_file(path).unwrap(), b"shorter");
    }
    assert!(esp.read_file(UKI).unwrap() == [2; 9000]);
    let image = fs::read(file.path()).unwrap();
    let has_old_uki = image.as_chunks::<512>().0.iter().any(|sector| OLD_UKI.starts_with(sector));
    assert!(!has_old_uki);
}

#[test]
fn a_second_uki_is_refused() {
    let (_file, esp) = disk();
    esp.write_file("EFI/Linux/OTHER.EFI", b"other").unwrap();
    let error = replace_programs(&esp, Architecture::Amd64, b"loader", b"uki").unwrap_err();
    assert!(error.to_string().contains("has 2 UKIs instead of one"), "{error}");
}

#[test]
fn a_file_that_does_not_fit_changes_nothing_outside_of_the_esp() {
    let (file, esp) = disk();
    let before = fs::read(file.path()).unwrap();
    let error = esp.write_file(UKI, &vec![2; 3 * MIB]).unwrap_err();
    assert!(error.to_string().contains(UKI), "{error}");
    let after = fs::read(file.path()).unwrap();
    assert!(before[..MIB] == after[..MIB] && before[3 * MIB..] == after[3 * MIB..]);
}

#[test]
fn keys_are_enrolled_from_a_folder_that_begins_with_its_dot_entries() {
    let (file, esp) = disk();
    enroll(&esp, [("PK.auth", b"key".as_slice())].into_iter()).unwrap();
    assert_eq!(esp.list(KEYS).unwrap(), [".", "..", "PK.auth"]);
    assert_eq!(esp.read_file("loader/keys/auto/PK.auth").unwrap(), b"key");
    assert_eq!(esp.read_file(SETTINGS).unwrap(), b"#timeout 3\nsecure-boot-enroll force\n");
    // The folders of `disk` come from fatfs alone, so only the new one begins correctly.
    let image = fs::read(file.path()).unwrap();
    let is_folder = |sector: &[u8; 512]| sector.starts_with(b". ") && sector[32..35] == *b".. ";
    assert!(image.as_chunks::<512>().0.iter().any(is_folder));
}
