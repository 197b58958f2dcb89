//! Corrects a plan by the first sectors of its disks. Some exports name neither the firmware nor the disk that boots.

use trilith_cluster::vms::image_file::raw::boots_with;
use trilith_types::vms::{Firmware, Spec};

use super::plan::Plan;
use super::text::word;

/// Chooses the firmware and the boot disk that the source has left open. Returns the warnings for the operator.
///
/// `heads`: the beginning of each disk; `None`: it cannot be read before the upload.
pub(super) fn correct(plan: &Plan, heads: &[Option<Vec<u8>>], spec: &mut Spec) -> Vec<String> {
    let mut warnings = Vec::new();
    let boots =
        |disk: usize, firmware| heads.get(disk)?.as_deref().map(|head| boots_with(head, firmware));
    let Some(mut disk) = spec.boot_disks().first().copied() else { return warnings };
    let other = if spec.firmware == Firmware::Bios { Firmware::Uefi } else { Firmware::Bios };
    if boots(disk, spec.firmware) != Some(false) {
        return warnings;
    }
    let first = |firmware| (0..heads.len()).find(|it| boots(*it, firmware) == Some(true));
    let candidates = [first(spec.firmware), first(other)];
    // Data disks often have boot code in their MBR, so an open firmware follows the earliest disk that boots.
    let best = if !plan.is_firmware_open {
        candidates.into_iter().flatten().next()
    } else if boots(disk, other) == Some(true) {
        Some(disk)
    } else {
        candidates.into_iter().flatten().min()
    };
    if plan.disks.iter().all(|it| it.drive.boot.is_none())
        && let Some(found) = best.filter(|it| *it != disk)
    {
        disk = found;
        spec.hardware.boot_disk = u8::try_from(disk).ok();
        let id = &plan.disks[disk].drive.id;
        warnings.push(format!("the first disk has no boot loader, so the VM boots from disk {id}, as with --boot disk{}", disk + 1));
    }
    if boots(disk, spec.firmware) == Some(false) && boots(disk, other) == Some(true) {
        let name = word(other);
        if plan.is_firmware_open {
            spec.firmware = other;
            warnings.push(format!("the source names no firmware, and its disk boots only with {name}: the VM gets --firmware {name}"));
        } else {
            warnings.push(format!("its disk seems to boot only with {name}: if it does not start, set --firmware {name}"));
        }
    }
    warnings
}
