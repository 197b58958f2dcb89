//! The boot loaders that the firmware finds, whenever the power fails. `ci/test vm-homelab` runs these tests on a FAT
//! file system as well, in `TMPDIR`.

use tempfile::TempDir;

use super::*;
use crate::esp::tests::put;

/// An ESP as an installation leaves it.
fn installed() -> TempDir {
    let esp = tempfile::tempdir().unwrap();
    for place in LOADERS {
        put(&esp, place, b"old");
    }
    esp
}

fn found(esp: &TempDir) -> [String; 2] {
    LOADERS.map(|place| fs::read_to_string(esp.path().join(place)).unwrap())
}

fn new(esp: &TempDir) -> PathBuf {
    put(esp, "new", b"newer");
    esp.path().join("new")
}

#[test]
fn boot_loaders_are_replaced_one_after_the_other() {
    let esp = installed();
    stage_loader(esp.path(), &new(&esp)).unwrap();
    assert_eq!(found(&esp), ["old", "old"]);
    place_loader(esp.path()).unwrap();
    assert_eq!(found(&esp), ["newer", "old"]);
    for _ in 0..2 {
        copy_loader(esp.path()).unwrap();
        assert_eq!(found(&esp), ["newer", "newer"]);
    }
    // Nothing else is left beside them.
    for place in LOADERS {
        let folder = esp.path().join(place);
        assert_eq!(super::super::files(folder.parent().unwrap()).unwrap(), [folder]);
    }
}

#[test]
fn installed_refused_and_staged_loaders_are_observed() {
    let esp = tempfile::tempdir().unwrap();
    assert_eq!(loaders(esp.path(), |_| true).unwrap(), Loaders::default());
    put(&esp, LOADERS[0], b"old");
    put(&esp, LOADERS[1], b"refused");
    stage_loader(esp.path(), &new(&esp)).unwrap();
    let seen = loaders(esp.path(), |path| fs::read(path).unwrap() == b"refused").unwrap();
    let refused = seen.places.clone().map(|place| place.unwrap().refused);
    assert_eq!(refused, [false, true]);
    assert_eq!(seen.staged, Some(digest(&esp.path().join("new")).unwrap().0));
    crate::esp::retire(esp.path(), &[]).unwrap();
    assert_eq!(loaders(esp.path(), |_| false).unwrap().staged, None);
}

/// A power cut during a rename leaves two names for the same file. A hard link stands for that here; FAT has none.
#[test]
fn the_second_name_that_a_power_cut_left_is_not_touched() {
    let esp = installed();
    let place = esp.path().join(LOADERS[0]);
    let left = place.with_extension("part0");
    if fs::hard_link(&place, &left).is_err() {
        fs::copy(&place, &left).unwrap();
    }
    stage_loader(esp.path(), &new(&esp)).unwrap();
    place_loader(esp.path()).unwrap();
    assert_eq!(found(&esp), ["newer", "old"]);
    assert_eq!(fs::read(left).unwrap(), b"old");
}

#[test]
fn a_failure_keeps_the_previous_boot_loader() {
    let esp = installed();
    assert!(place_loader(esp.path()).is_err());
    assert_eq!(found(&esp), ["old", "old"]);
}
