//! The end of an installation with firmware that takes no boot entries.

use std::cell::RefCell;
use std::fs;
use std::path::Path;

use trilith_lifecycle::efi::entries::{Desired, variable};
use trilith_lifecycle::efi::{GLOBAL, Partition};

use super::*;
use trilith_disks::efi::Variables;

const ESP: &str = "0a1b2c3d-4e5f-6071-8293-a4b5c6d7e8f9";

/// The steps that were completed at the end of an installation, with the variables in this folder.
fn ended(variables: &Path) -> Vec<String> {
    let disk = || "sda".to_owned();
    let steps =
        [Step::BootEntries(disk()), Step::Count(disk()), Step::BootNext(disk()), Step::Reboot];
    let done = RefCell::new(Vec::new());
    carry_out(&steps, |step| {
        let esp = Partition { number: 1, start: 256, size: 0x8_0000, uuid: ESP.parse()? };
        let variables = Variables::of(variables);
        match step {
            Step::BootEntries(_) => {
                boot_entries::reach(
                    &variables,
                    &Desired { esp, mirror: None, next: false, network_first: false },
                )?;
            }
            Step::BootNext(_) => {
                boot_entries::reach(
                    &variables,
                    &Desired { esp, mirror: None, next: true, network_first: false },
                )?;
            }
            _ => {}
        }
        done.borrow_mut().push(step.to_string());
        Ok(())
    })
    .unwrap();
    done.into_inner()
}

const REFUSED: [&str; 2] = ["count a boot attempt of sda", "reboot"];

/// Broken symbolic links can be neither read nor written, not even by root.
#[test]
fn an_installation_completes_if_the_firmware_refuses_every_write() {
    let folder = tempfile::tempdir().unwrap();
    let names = (0..8).map(variable).chain(["BootOrder", "BootNext"].map(String::from));
    for name in names {
        let link = folder.path().join(format!("{name}-{GLOBAL}"));
        std::os::unix::fs::symlink("/nonexistent/variable", link).unwrap();
    }
    assert_eq!(ended(folder.path()), REFUSED);
}

#[test]
fn a_failed_write_to_the_disk_ends_the_try() {
    let steps = [Step::Count("sda".into()), Step::Reboot];
    let ended = carry_out(&steps, |step| match step {
        Step::Count(_) => bail!("no room"),
        _ => panic!("the machine reboots without end"),
    });
    assert_eq!(format!("{:#}", ended.unwrap_err()), "count a boot attempt of sda: no room");
}

/// Real file systems that are full or read-only, each mounted in a namespace of its own.
mod netns {
    use nix::mount::{MntFlags, MsFlags, mount, umount2};
    use nix::sched::{CloneFlags, unshare};

    use super::*;

    fn ended_on(flags: MsFlags, options: &str) -> Vec<String> {
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
        mount(None::<&str>, "/", None::<&str>, private, None::<&str>).unwrap();
        let folder = tempfile::tempdir().unwrap();
        mount(Some("tmpfs"), folder.path(), Some("tmpfs"), flags, Some(options)).unwrap();
        if !flags.contains(MsFlags::MS_RDONLY) {
            // Other variables have filled the store.
            let filled = fs::write(folder.path().join("others"), vec![1; 64 << 10]);
            assert_eq!(filled.unwrap_err().kind(), std::io::ErrorKind::StorageFull);
        }
        let ended = ended(folder.path());
        umount2(folder.path(), MntFlags::MNT_DETACH).unwrap();
        ended
    }

    #[test]
    #[ignore = "needs root"]
    fn an_installation_completes_with_a_full_variable_store() {
        assert_eq!(ended_on(MsFlags::empty(), "size=16k"), REFUSED);
    }

    #[test]
    #[ignore = "needs root"]
    fn an_installation_completes_with_a_read_only_variable_store() {
        assert_eq!(ended_on(MsFlags::MS_RDONLY, "size=16k"), REFUSED);
    }
}
