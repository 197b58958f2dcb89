//! Tests who can read a folder of releases.

use std::env;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use nix::sys::stat::{Mode, umask};

use super::{LONG, Path, World, fs};
use crate::exec;

/// This variable is set in the process that runs only the test of the umask.
const ALONE: &str = "TRILITH_TEST_ALONE";

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

#[test]
fn the_umask_applies_only_to_the_folder_itself() {
    // The umask applies to all threads, and so to the other tests of `cargo test`.
    if env::var_os(ALONE).is_none() {
        let mut alone = Command::new(env::current_exe().unwrap());
        alone.arg("::the_umask_applies_only_to_the_folder_itself").env(ALONE, "yes");
        let output = exec::output(alone.arg("--nocapture")).unwrap();
        assert!(output.contains(" 1 passed"), "{output}");
        return;
    }
    umask(Mode::S_IRWXG | Mode::S_IRWXO);
    let world = World::new();
    fs::remove_dir(world.at("releases")).unwrap();
    world.release("1.0", &LONG);
    world.refresh(&LONG);
    assert_eq!(mode(&world.at("releases")), 0o700);
    for folder in ["releases/metadata", "releases/targets"].map(|name| world.at(name)) {
        assert_eq!(mode(&folder), 0o755, "{}", folder.display());
        for file in fs::read_dir(folder).unwrap().map(|it| it.unwrap().path()) {
            assert_eq!(mode(&file), 0o644, "{}", file.display());
        }
    }
}
