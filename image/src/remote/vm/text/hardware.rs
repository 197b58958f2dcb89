//! The hardware of a VM as text. Defaults are left out.

use serde::Serialize;
use serde_json::json;
use trilith_types::names::size;
use trilith_types::vms::hardware::{Netboot, Os};
use trilith_types::vms::{Boot, Disk, Nic, Spec};

use super::joined;

/// The settings of the board, each with its name.
pub(super) fn board(spec: &Spec) -> Vec<(&'static str, String)> {
    let (it, smbios) = (&spec.hardware, json!(spec.hardware.smbios));
    let values = smbios.as_object().into_iter().flatten();
    let values: Vec<String> = values
        .map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default()))
        .collect();
    vec![
        ("boot order", boot(spec)),
        ("hardware", joined((it.revision > 0).then(|| format!("revision {}", it.revision)))),
        ("OS", joined((it.os == Os::Windows).then_some("Windows"))),
        ("clock", joined(&it.clock)),
        ("CPU model", joined(&it.cpu_model)),
        ("nesting", joined(it.no_nesting.then_some("off"))),
        ("seed", joined(it.no_seed.then_some("none"))),
        ("SMBIOS", values.join("\n")),
    ]
}

fn boot(spec: &Spec) -> String {
    let (number, netboot) = (spec.hardware.boot_disk, spec.hardware.netboot);
    let is_named = number.is_some() || !spec.hardware.more_boot_disks.is_empty();
    let named = joined(spec.boot_disks().iter().map(|it| format!("disk{}", it + 1)));
    let disk = if is_named { named } else { "disk".to_owned() };
    let is_implied = spec.boot.is_empty() && (is_named || netboot.is_some());
    let drives: &[Boot] = if is_implied { &[Boot::Disk, Boot::Cd] } else { &spec.boot };
    let drives = drives.iter().map(|it| if *it == Boot::Cd { "CD" } else { disk.as_str() });
    let mut all: Vec<&str> = drives.collect();
    match netboot {
        Some(Netboot::First) => all.insert(0, "network"),
        Some(Netboot::Last) => all.push("network"),
        None => {}
    }
    joined(all)
}

/// A disk with its size and its settings.
pub(super) fn disk(disk: &Disk) -> String {
    let pool = joined(disk.pool.iter().map(|pool| format!(" in {pool}")));
    let image = joined(disk.image.iter().map(|image| format!(" from image {image}")));
    let serial = disk.serial.as_ref().map(|serial| format!("serial {serial}"));
    size(disk.size) + &pool + &image + &details(&[word(&disk.bus), serial])
}

/// The network of a card, as `--network` takes it, and its settings.
pub(super) fn card(nic: &Nic) -> String {
    let vlans = nic.unfiltered.as_ref().map(|it| &it.vlans);
    let details = details(&[
        word(&nic.model),
        nic.mac.map(String::from),
        vlans.map(|_| "unfiltered".to_owned()),
        vlans.filter(|it| !it.is_empty()).map(|it| format!("VLANs {}", joined(it))),
        (nic.rate > 0).then(|| format!("{}/s", size(nic.rate))),
        nic.down.then(|| "link down".to_owned()),
        nic.no_balancer.then(|| "in no load balancer".to_owned()),
    ]);
    format!("{}{}{details}", nic.network, joined(nic.sriov.map(|mode| format!(":{mode}"))))
}

/// A value as options spell it, unless it is the default.
fn word<T: Serialize + Default + PartialEq>(value: &T) -> Option<String> {
    json!(value).as_str().filter(|_| *value != T::default()).map(str::to_owned)
}

fn details(all: &[Option<String>]) -> String {
    let text = joined(all.iter().flatten());
    if text.is_empty() { text } else { format!(" ({text})") }
}
