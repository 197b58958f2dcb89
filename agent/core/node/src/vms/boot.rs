//! The places of devices in the boot order of a VM, from 1. `None` is a device from which the VM does not boot.
//!
//! The firmware shows a boot loader only the virtio disks that are in the boot order, but `/boot` can be on a volume group
//! across several. So with a BIOS, which boots only its first disk, the disks that a description does not name come last, from
//! revision 3 on. UEFI would boot them too, so it gets only the named ones.

use trilith_types::vms::hardware::{Netboot, SECOND_REVISION};
use trilith_types::vms::{Boot, Firmware, Spec};

/// The place of the CD drive, or of the first boot disk.
pub(super) fn of(spec: &Spec, device: Boot) -> Option<usize> {
    let order: &[Boot] = if spec.boot.is_empty() { &[Boot::Disk, Boot::Cd] } else { &spec.boot };
    let position = order.iter().position(|other| *other == device)?;
    let follows_disks = order[..position].contains(&Boot::Disk);
    let more_disks = if follows_disks { spec.hardware.more_boot_disks.len() } else { 0 };
    Some(1 + usize::from(spec.hardware.netboot == Some(Netboot::First)) + position + more_disks)
}

/// The place of the first card.
pub(super) fn of_network(spec: &Spec) -> Option<usize> {
    spec.hardware.netboot.map(|place| match place {
        Netboot::First => 1,
        Netboot::Last => last(spec),
    })
}

/// The place of the disk with this number.
pub(super) fn of_disk(spec: &Spec, number: usize) -> Option<usize> {
    let first = of(spec, Boot::Disk)?;
    let position = spec.boot_disks().iter().position(|it| *it == number);
    let shows_all = spec.firmware == Firmware::Bios && spec.revision() > SECOND_REVISION;
    let unnamed = shows_all.then(|| last(spec) + 1 + number);
    position.map(|position| first + position).or(unnamed)
}

/// The highest place of a device that the description names.
fn last(spec: &Spec) -> usize {
    3 + spec.hardware.more_boot_disks.len()
}

#[cfg(test)]
mod tests {
    use trilith_types::yaml;

    use super::*;

    #[test]
    fn named_disks_boot_in_their_order_and_a_bios_sees_the_others() {
        for (fields, expected) in [
            ("firmware: bios, hardware: {revision: 3}", "disk0 cd disk1 disk2"),
            ("firmware: bios, hardware: {revision: 2}", "disk0 cd"),
            ("", "disk0 cd"),
            ("hardware: {boot_disk: 2, more_boot_disks: [0], netboot: last}", "disk2 disk0 cd net"),
            (
                "boot: [cd, disk], hardware: {more_boot_disks: [2], netboot: first}",
                "net cd disk0 disk2",
            ),
            ("firmware: bios, boot: [cd]", "cd"),
        ] {
            let text =
                format!("{{memory: 1, disks: [{{size: 1}}, {{size: 1}}, {{size: 1}}], {fields}}}");
            let spec: Spec = yaml::from_str(&text).unwrap();
            let mut places =
                vec![(of(&spec, Boot::Cd), "cd".into()), (of_network(&spec), "net".into())];
            places.extend((0..3).map(|it| (of_disk(&spec, it), format!("disk{it}"))));
            places.retain(|it| it.0.is_some());
            places.sort();
            // libvirt refuses a place that two devices have.
            places.dedup_by_key(|it| it.0);
            let names: Vec<String> = places.into_iter().map(|it| it.1).collect();
            assert_eq!(names.join(" "), expected);
        }
    }
}
