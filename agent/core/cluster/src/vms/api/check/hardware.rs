//! Checks the choices of hardware. Names and serial numbers have no characters with a meaning in XML or in the options of
//! QEMU. The values of SMBIOS may have them, and the definition escapes them.

use std::collections::BTreeSet;

use trilith_types::architecture::Architecture;
use trilith_types::names::is_uuid;
use trilith_types::vms::hardware::{
    Bus, CardModel, FIRST_REVISION, NEWEST_REVISION, Smbios, Sriov,
};
use trilith_types::vms::{Disk, Spec};

use super::MOST_DEVICES;
use crate::vms::api::Fault;

/// The numbers of disks on scsi. Those of removed disks stay unused, so there are more than disks.
const SCSI_NUMBERS: usize = 255;
/// Each e1000e takes a range of I/O ports, of which a board has few.
const MOST_E1000E: usize = 10;
/// The reason for hardware that only amd64 has.
const NO_ARM: &str = "VMs on arm64 cannot have this: leave it out";

/// The wrong values in the hardware of a VM.
pub(super) fn faults(spec: &Spec, architecture: Architecture) -> Vec<Fault> {
    let is_arm = architecture == Architecture::Arm64;
    [board(spec, is_arm), smbios(&spec.hardware.smbios), disks(spec, is_arm), cards(spec, is_arm)]
        .concat()
}

/// The faults for the rules that are broken, each with its field below `/spec/OWNER`.
fn broken(owner: &str, rules: &[(bool, &str, &str)]) -> Vec<Fault> {
    let broken = rules.iter().filter(|(is_broken, ..)| *is_broken);
    broken.map(|(_, field, rule)| Fault::new(format!("/spec/{owner}/{field}"), *rule)).collect()
}

/// Whether a text has 1 to `longest` letters, digits and these other characters, and no space at its ends.
fn is_plain(text: &str, longest: usize, others: &str) -> bool {
    (1..=longest).contains(&text.len())
        && text == text.trim()
        && text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
}

/// Whether a text can be the name of a time zone. As a path, it stays in its folder.
pub fn is_zone_name(text: &str) -> bool {
    text.split('/').all(|part| is_plain(part, 32, "_+-"))
}

fn board(spec: &Spec, is_arm: bool) -> Vec<Fault> {
    let it = &spec.hardware;
    let lacks = |disk: u8| spec.numbered_disks().all(|(number, _)| number != usize::from(disk));
    let boot_disks = spec.boot_disks();
    let rules = [
        (it.revision > NEWEST_REVISION, "revision", "the revisions are 1, 2 and 3"),
        (
            it.clock.as_deref().is_some_and(|zone| !is_zone_name(zone)),
            "clock",
            "a time zone has a name such as Europe/Berlin",
        ),
        (it.boot_disk.is_some_and(lacks), "boot_disk", "the VM has no such disk to boot from"),
        (
            it.more_boot_disks.iter().copied().any(lacks),
            "more_boot_disks",
            "the VM has no such disk to boot from",
        ),
        (
            boot_disks.iter().collect::<BTreeSet<_>>().len() < boot_disks.len(),
            "more_boot_disks",
            "a disk is twice in the boot order",
        ),
        (
            it.netboot.is_some() && spec.nics.is_empty(),
            "netboot",
            "a VM needs a card to boot from the network",
        ),
        (
            it.cpu_model.as_deref().is_some_and(|model| !is_plain(model, 64, "_.-")),
            "cpu_model",
            "a CPU model has a name such as Skylake-Server-v4",
        ),
        (is_arm && it.cpu_model.is_some(), "cpu_model", NO_ARM),
    ];
    broken("hardware", &rules)
}

fn smbios(all: &Smbios) -> Vec<Fault> {
    let Smbios { uuid, manufacturer, product, version, serial, sku, family } = all;
    // XML cannot hold these characters.
    let is_hidden = |c: char| c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}');
    let is_bad =
        |text: &str| text.trim().is_empty() || text.len() > 255 || text.contains(is_hidden);
    let texts = [
        ("manufacturer", manufacturer),
        ("product", product),
        ("version", version),
        ("serial", serial),
        ("sku", sku),
        ("family", family),
    ];
    let rule = "a value of SMBIOS has 1 to 255 bytes, and no control characters";
    let mut rules =
        texts.map(|(field, text)| (text.as_deref().is_some_and(is_bad), field, rule)).to_vec();
    let is_wrong = uuid.as_ref().is_some_and(|it| !is_uuid(&it.to_ascii_lowercase()));
    rules.push((is_wrong, "uuid", "a UUID has 8-4-4-4-12 hex digits"));
    broken("hardware/smbios", &rules)
}

fn disks(spec: &Spec, is_arm: bool) -> Vec<Fault> {
    let (mut faults, mut next) = (Vec::new(), 0);
    for (at, (number, disk)) in spec.numbered_disks().enumerate().take(MOST_DEVICES) {
        let (numbers, longest) =
            if disk.bus == Bus::Scsi { (SCSI_NUMBERS, 36) } else { (MOST_DEVICES, 20) };
        let rules = [
            (number < next, "number", "each disk has a higher number than the one before it"),
            (
                number >= numbers,
                "number",
                "the bus has no place after the last disk: attach a volume instead",
            ),
            (
                disk.serial.as_deref().is_some_and(|it| !is_plain(it, longest, "_.+- ")),
                "serial",
                "a serial number has 1 to 20 letters, digits, inner spaces and _.+-, and up to 36 on scsi",
            ),
            (is_arm && disk.bus == Bus::Sata, "bus", NO_ARM),
        ];
        faults.extend(broken(&format!("disks/{at}"), &rules));
        next = number + 1;
    }
    faults
}

fn cards(spec: &Spec, is_arm: bool) -> Vec<Fault> {
    let (mut faults, mut count) = (Vec::new(), 0);
    for (at, nic) in spec.nics.iter().enumerate() {
        let (is_real, is_intel) =
            (nic.sriov == Some(Sriov::Hostdev), nic.model == CardModel::E1000e);
        count += usize::from(is_intel);
        let rules = [
            (is_real && nic.model != CardModel::Virtio, "model", "a `hostdev` has its own model"),
            (is_real && nic.down, "down", "a `hostdev` cannot be unplugged: remove the card"),
            (is_intel && count > MOST_E1000E, "model", "a VM has at most 10 cards of this model"),
            (is_arm && nic.model == CardModel::Vmxnet3, "model", NO_ARM),
        ];
        faults.extend(broken(&format!("nics/{at}"), &rules));
    }
    faults
}

/// The first disk for which a new description chooses the volume in Ceph. A present disk would lose its data.
pub(super) fn other_volume(old: &Spec, new: &Spec) -> Option<Fault> {
    let mut present = old.numbered_disks();
    let at = new.numbered_disks().position(|(number, disk)| match present.next() {
        Some((former, was)) => was.part(former) != disk.part(number),
        None => disk.number.is_some() || disk.copy > 0,
    })?;
    let reason = "the cluster sets `number` and `copy`: keep them for present disks, and leave them out for new ones";
    Some(Fault::new(format!("/spec/disks/{at}"), reason))
}

/// The changes of hardware that need a VM to be off, each with whether it is requested.
pub(super) fn differences(old: &Spec, new: &Spec) -> Vec<(bool, &'static str)> {
    let (was, now) = (&old.hardware, &new.hardware);
    let disks = || old.disks.iter().zip(&new.disks);
    let cards = || old.nics.iter().zip(&new.nics);
    let is_fixed = |disk: &Disk| disk.bus != Bus::Scsi;
    let has_drive = old.revision() > FIRST_REVISION || was.second_iso.is_some();
    vec![
        (disks().any(|(old, new)| old.bus != new.bus), "another bus"),
        (disks().any(|(old, new)| old.serial != new.serial), "another serial number"),
        (new.disks.iter().skip(old.disks.len()).any(is_fixed), "a disk on another bus than scsi"),
        (cards().any(|(old, new)| old.model != new.model), "another model of a card"),
        (cards().any(|(old, new)| old.unfiltered != new.unfiltered), "another filter for a card"),
        (old.revision() != new.revision(), "another revision of its hardware"),
        (was.os != now.os, "the hardware for another OS"),
        (was.clock != now.clock, "another clock"),
        (!has_drive && now.second_iso.is_some(), "a second CD drive"),
        (was.no_seed != now.no_seed, "or lose the disk for cloud-init"),
        ((was.boot_disk, was.netboot) != (now.boot_disk, now.netboot), "another boot order"),
        (was.more_boot_disks != now.more_boot_disks, "another boot order"),
        (was.smbios != now.smbios, "other values of SMBIOS"),
        (was.cpu_model != now.cpu_model || was.no_nesting != now.no_nesting, "another CPU"),
    ]
}

#[cfg(test)]
mod tests {
    use trilith_types::yaml;

    use super::*;

    fn places(fields: &str, architecture: Architecture) -> Vec<String> {
        let spec: Spec = yaml::from_str(&format!("{{memory: 1, {fields}}}")).unwrap();
        faults(&spec, architecture).into_iter().map(|it| it.pointer.replace("/spec/", "")).collect()
    }

    #[test]
    fn each_wrong_value_is_named() {
        for (fields, place) in [
            ("hardware: {revision: 4}", "hardware/revision"),
            ("hardware: {clock: ../UTC}", "hardware/clock"),
            ("hardware: {clock: /UTC}", "hardware/clock"),
            ("hardware: {cpu_model: 'qemu64,+vmx'}", "hardware/cpu_model"),
            ("hardware: {netboot: first}", "hardware/netboot"),
            ("hardware: {boot_disk: 0}, disks: [{size: 1, number: 1}]", "hardware/boot_disk"),
            ("hardware: {more_boot_disks: [1]}, disks: [{size: 1}]", "hardware/more_boot_disks"),
            ("hardware: {more_boot_disks: [0]}, disks: [{size: 1}]", "hardware/more_boot_disks"),
            ("hardware: {smbios: {uuid: x, serial: 'A & B, <C>'}}", "hardware/smbios/uuid"),
            (r#"hardware: {smbios: {sku: "a\nb"}}"#, "hardware/smbios/sku"),
            ("disks: [{size: 1, serial: 'a,b'}]", "disks/0/serial"),
            ("disks: [{size: 1}, {size: 1, number: 0}]", "disks/1/number"),
            ("disks: [{size: 1, number: 15}, {size: 1, bus: sata}]", "disks/1/number"),
            ("nics: [{network: a, sriov: hostdev, down: true}]", "nics/0/down"),
        ] {
            assert_eq!(places(fields, Architecture::Amd64), [place]);
        }
    }

    #[test]
    fn arm64_has_fewer_choices() {
        let all = "hardware: {cpu_model: EPYC}, disks: [{size: 1, bus: sata}], nics: [{network: a, model: vmxnet3}]";
        let counts = [Architecture::Amd64, Architecture::Arm64].map(|it| places(all, it).len());
        assert_eq!(counts, [0, 3]);
    }
}
