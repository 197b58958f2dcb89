//! Maintains the node's boot entries in the firmware, as [`trilith_lifecycle::efi::entries`] plans them.

use std::path::Path;

use anyhow::{Context as _, Result};
use trilith_lifecycle::boot::Loader;
use trilith_lifecycle::efi::Partition;
use trilith_lifecycle::efi::entries::{Desired, Entries, NETWORK_FIRST};
use trilith_types::subject::Subject as _;

use trilith_disks::block::{Devices, Extent};
use trilith_disks::booted;
use trilith_disks::efi::{self, Variables};

/// Repairs the boot entries for the installed disk that was booted: firmware loses them when its settings are cleared,
/// and puts others before them. Does nothing after a boot from a medium or from the network.
///
/// # Errors
/// The initrd's record of this boot cannot be read, or as for [`ensure`].
pub fn keep() -> Result<()> {
    let boot = booted::record()?;
    match efi::loader() {
        Loader::Partition(esp) if !boot.leaves_no_trace() => {
            ensure(&boot.disk, &esp, is_network_first())
        }
        _ => Ok(()),
    }
}

/// Whether the running node has `network_boot_first`.
fn is_network_first() -> bool {
    Path::new("/var/lib/trilith").join(NETWORK_FIRST).exists()
}

/// Creates or repairs the node's boot entries, before all others. They start the boot loader on the ESP with this UUID,
/// on this disk (kernel name). `network_first`: network entries in front of them stay there.
///
/// # Errors
/// There is no such partition, the firmware is not UEFI, or it refuses the entries.
pub fn ensure(disk: &str, esp: &str, network_first: bool) -> Result<()> {
    reach(&Variables::here(), &Desired { network_first, ..desired(disk, esp, false)? })
}

/// Does the same, and makes the next boot begin with these entries, whatever the boot order is by then.
pub fn next(disk: &str, esp: &str, network_first: bool) -> Result<()> {
    reach(&Variables::here(), &Desired { network_first, ..desired(disk, esp, true)? })
}

/// Creates or repairs the boot entries of a disk and its mirror.
pub(crate) fn ensure_both(esp: Partition, mirror: Option<Partition>) -> Result<()> {
    reach(
        &Variables::here(),
        &Desired { esp, mirror, next: false, network_first: is_network_first() },
    )
}

/// The ESP with this UUID, as boot entries name it.
pub(crate) fn esp(disk: &str, uuid: &str) -> Result<Partition> {
    Ok(desired(disk, uuid, false)?.esp)
}

/// Whether the firmware has the node's boot entries, before all others but those of the network. Changes nothing.
pub fn are_kept(devices: &Devices, disk: &str, esp: &str) -> bool {
    let left = || -> Result<bool> {
        let desired = wanted(devices.extent(disk, &esp.to_lowercase())?, esp, false)?;
        let desired = Desired { network_first: true, ..desired };
        Ok(Entries::plan(&desired, &Variables::here().entries()?).steps.is_empty())
    };
    left().unwrap_or(false)
}

fn desired(disk: &str, esp: &str, next: bool) -> Result<Desired> {
    wanted(Devices::here().once_seen(|it| it.extent(disk, &esp.to_lowercase()))?, esp, next)
}

fn wanted(extent: Extent, esp: &str, next: bool) -> Result<Desired> {
    let Extent { number, start, size } = extent;
    let esp = Partition { number, start, size, uuid: esp.parse()? };
    Ok(Desired { esp, mirror: None, next, network_first: false })
}

/// Applies the plan, and checks the result, since some firmware reports success without storing a variable. If it
/// refuses one variable, it may still have room for the next, which is smaller. Firmware skips numbers in the boot
/// order that have no entry (EDK2, `EfiBootManagerGetLoadOptions`).
pub(crate) fn reach(variables: &Variables, desired: &Desired) -> Result<()> {
    let mut refused = None;
    for step in Entries::plan(desired, &variables.entries()?).steps {
        eprintln!("firmware: {step}");
        refused = refused.or(variables.apply(&step).err());
    }
    if let Some(error) = refused {
        return Err(error);
    }
    let left = Entries::plan(desired, &variables.entries()?).steps.into_iter().next();
    left.map_or(Ok(()), |step| Err(anyhow::anyhow!("it did not {step}")))
        .context("the firmware did not store the boot entries")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn esp(uuid: &str) -> Desired {
        let uuid = uuid.parse().unwrap();
        Desired {
            esp: Partition { number: 1, start: 256, size: 0x8_0000, uuid },
            mirror: None,
            next: true,
            network_first: false,
        }
    }

    /// The variables are plain files in a folder, as the kernel shows them.
    #[test]
    fn entries_are_made_kept_and_moved_to_another_disk() {
        let folder = tempfile::tempdir().unwrap();
        let variables = Variables::of(folder.path());
        let names = || {
            let all = fs::read_dir(folder.path()).unwrap();
            let mut names: Vec<String> =
                all.map(|it| it.unwrap().file_name().to_string_lossy()[..8].to_owned()).collect();
            names.sort();
            names
        };
        reach(&variables, &esp("0a1b2c3d-4e5f-6071-8293-a4b5c6d7e8f9")).unwrap();
        let expected = ["Boot0000", "Boot0001", "Boot0002", "Boot0003", "BootNext", "BootOrde"];
        assert_eq!(names(), expected);
        let order = format!("BootOrder-{}", trilith_lifecycle::efi::GLOBAL);
        let order = fs::read(folder.path().join(order)).unwrap();
        assert_eq!(order, [7, 0, 0, 0, 0, 0, 1, 0, 2, 0, 3, 0]);

        let other = esp("1b1b2c3d-4e5f-6071-8293-a4b5c6d7e8f9");
        reach(&variables, &other).unwrap();
        assert_eq!(names(), expected);
        assert!(Entries::plan(&other, &variables.entries().unwrap()).steps.is_empty());
    }
}
