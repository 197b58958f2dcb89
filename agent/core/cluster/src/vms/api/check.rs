//! Checks the values of a request that its types accept, such as the name of an image that does not exist. Whether
//! there is room for the VMs is decided by [`crate::vms::placement`].

use std::collections::{BTreeMap, BTreeSet};

use trilith_protocol::volumes::{LARGEST_DISK, SECTOR, is_disk_size};
use trilith_types::architecture::Architecture;
use trilith_types::names::{ImageName, NodeName, VmName, size};
use trilith_types::networks::Records;
use trilith_types::vms::startup::{LAST_CLASS, is_of_a_vm};
use trilith_types::vms::{Disk, Firmware, LEAST_MEMORY, Schedule, Spec};

use super::{CreateVms, Fault};
use crate::networks::cards;
use crate::vms::changes::gateways;
use crate::vms::seed::network::Cards;
use crate::vms::snapshots::schedule;
use crate::vms::{Image, stops};

pub use hardware::is_zone_name;

mod hardware; // buses, models of cards, the board

/// Maximum of VMs in one request: their records are written in one transaction, which ZooKeeper limits to 1 MB.
pub const MOST: usize = 200;
/// Maximum of disks, of volumes, of network cards, and of devices of its node of a VM.
pub const MOST_DEVICES: usize = 16;
/// Maximum size of each text for cloud-init, in bytes.
pub const LONGEST_SEED: usize = 256 << 10;
/// Maximum size of a description in JSON, in bytes. Every node keeps all records in memory.
const LONGEST_SPEC: usize = 16 << 10;
/// Linux takes new memory in blocks of this size, in bytes.
const MEMORY_BLOCK: u64 = 128 << 20;
/// The highest limit of bandwidth in bytes per second. libvirt refuses much higher ones.
const HIGHEST_BANDWIDTH: u64 = 1 << 40;

/// The images, nodes and VMs of the cluster, to which a description can refer.
#[derive(Debug, Clone, Copy)]
pub struct Known<'a> {
    /// The images.
    pub images: &'a BTreeMap<ImageName, Image>,
    /// The names of all nodes.
    pub nodes: &'a BTreeSet<NodeName>,
    /// The names of all VMs.
    pub vms: &'a BTreeSet<&'a VmName>,
    /// The networks.
    pub networks: &'a Records,
    /// The architecture of the nodes.
    pub architecture: Architecture,
}

/// The wrong values in a request for new VMs. `origin`: the description of the VM that they are clones of.
pub fn create(request: &CreateVms, origin: Option<&Spec>, known: Known<'_>) -> Vec<Fault> {
    let CreateVms { names, spec, seed, .. } = request;
    let mut faults = list(names);
    faults.extend(origin.map_or_else(|| new(spec, known), |origin| change(origin, spec, known)));
    if origin.is_none() {
        faults.extend(unknown(spec.startup.after.iter().filter(|it| !names.contains(it)), known));
    }
    if origin.is_some_and(|origin| {
        (origin.firmware, origin.secure_boot) != (spec.firmware, spec.secure_boot)
    }) {
        faults.push(Fault::new(
            "/spec/firmware",
            "a clone has the firmware of its origin: change it afterwards",
        ));
    }
    if origin.is_some_and(|origin| !origin.tpm) && spec.tpm {
        faults.push(Fault::new(
            "/spec/tpm",
            "its origin has no TPM: add one to the clone afterwards",
        ));
    }
    for (field, text) in [("user_data", &seed.user_data), ("network_config", &seed.network_config)]
    {
        if text.as_ref().is_some_and(|text| text.len() > LONGEST_SEED) {
            let reason = format!("the text has more than {} KiB", LONGEST_SEED >> 10);
            faults.push(Fault::new(format!("/seed/{field}"), reason));
        }
    }
    let cards = Cards { spec, networks: known.networks, vm: None, count: names.len() };
    let network = seed.network_config.as_deref().filter(|it| it.len() <= LONGEST_SEED);
    let fault = network.and_then(|text| cards.fault(text));
    faults.extend(fault.map(|reason| Fault::new("/seed/network_config", reason)));
    faults
}

/// The wrong values in the description of a new VM.
pub fn new(description: &Spec, known: Known<'_>) -> Vec<Fault> {
    spec(description, 0, known)
}

fn list(names: &[VmName]) -> Vec<Fault> {
    if names.is_empty() || names.len() > MOST {
        return vec![Fault::new("/names", format!("a request creates 1 to {MOST} VMs"))];
    }
    let mut seen = BTreeSet::new();
    let again = names.iter().enumerate().filter(|(_, name)| !seen.insert(*name));
    again
        .map(|(at, name)| Fault::new(format!("/names/{at}"), format!("{name} is there twice")))
        .collect()
}

/// The wrong values in a new description of a VM. Its present disks can grow, and more can follow.
pub fn change(old: &Spec, new: &Spec, known: Known<'_>) -> Vec<Fault> {
    let pairs = || old.disks.iter().zip(&new.disks);
    let present =
        pairs().filter(|(old, new)| old.image == new.image && old.pool() == new.pool()).count();
    if present < old.disks.len() {
        let reason =
            "the present disks must stay: they can only grow, and others be added after them";
        return vec![Fault::new("/spec/disks", reason)];
    }
    let mut faults = spec(new, present, known);
    faults.extend(unknown(new.startup.after.difference(&old.startup.after), known));
    faults.extend(hardware::other_volume(old, new));
    faults.extend(gateways::bypass(old, new));
    if old.tpm && !new.tpm {
        faults.push(Fault::new("/spec/tpm", "a TPM cannot be removed: its keys may be needed"));
    }
    for (at, (old, new)) in pairs().enumerate().filter(|(_, (old, new))| old.size != new.size) {
        let pointer = || format!("/spec/disks/{at}/size");
        if new.size < old.size {
            let reason = format!("a disk cannot become smaller; write {}", old.size);
            faults.push(Fault::new(pointer(), reason));
        } else if !is_disk_size(new.size) {
            faults.push(Fault::new(pointer(), odd_size()));
        }
    }
    faults
}

/// The first name in `after` that no VM has.
fn unknown<'a>(mut after: impl Iterator<Item = &'a VmName>, known: Known<'_>) -> Option<Fault> {
    let name = after.find(|name| !known.vms.contains(name))?;
    Some(Fault::new("/spec/startup/after", format!("there is no VM {name}: create it first")))
}

/// The part of a change that is possible only while the VM is off; `None`: it can change while it runs.
pub fn needs_stop(old: &Spec, new: &Spec) -> Option<&'static str> {
    let added = new.memory.checked_sub(old.memory);
    let parts = [
        (new.cpus < old.cpus, "fewer CPUs"),
        (added.is_none(), "less memory"),
        (
            added.is_some_and(|added| !added.is_multiple_of(MEMORY_BLOCK)),
            "more memory in other steps than 128 MiB",
        ),
        (old.networks().zip(new.networks()).any(|(old, new)| old != new), "another network"),
        (
            old.nics
                .iter()
                .zip(&new.nics)
                .any(|(old, new)| old.addresses != new.addresses || old.mac != new.mac),
            "other addresses",
        ),
        (old.functions().ne(new.functions()), "other virtual functions"),
        (new.firmware != old.firmware || new.secure_boot != old.secure_boot, "another firmware"),
        (new.tpm != old.tpm, "a TPM"),
        (new.devices != old.devices, "other devices of its node"),
        (new.boot != old.boot, "another boot order"),
        // A node that is cut off would not learn of it, and the VM would run on after a fence.
        (new.ha && !old.ha, "high availability"),
    ];
    parts
        .into_iter()
        .chain(hardware::differences(old, new))
        .find_map(|(differs, part)| differs.then_some(part))
}

/// The wrong values among the optional settings of a VM.
fn settings(spec: &Spec, known: Known<'_>) -> Vec<Fault> {
    let length = serde_json::to_vec(spec).map_or(0, |text| text.len());
    let is_hidden = |c: char| c.is_control() && c != '\n';
    let rules = [
        (length > LONGEST_SPEC, "", "with its labels and notes, a description has at most 16 KiB"),
        (
            spec.notes.contains(is_hidden),
            "/notes",
            "notes have no control characters but line feeds",
        ),
        (spec.startup.class > LAST_CLASS, "/startup/class", "the classes are 0 to 9"),
        (
            spec.startup.after.len() > MOST_DEVICES,
            "/startup/after",
            "a VM waits for at most 16 others",
        ),
        (
            spec.startup.port.is_some_and(|port| !is_of_a_vm(port)),
            "/startup/port",
            "give an address of the VM that other machines can reach, and a port above 0",
        ),
        (spec.secure_boot && spec.firmware != Firmware::Uefi, "/secure_boot", "this needs UEFI"),
        (
            spec.boot.iter().collect::<BTreeSet<_>>().len() < spec.boot.len(),
            "/boot",
            "a device is there twice",
        ),
        (
            spec.limits.bandwidth > HIGHEST_BANDWIDTH,
            "/limits/bandwidth",
            "the highest limit is 1 TiB",
        ),
    ];
    let broken = rules.into_iter().filter(|(is_broken, ..)| *is_broken);
    let broken = broken.map(|(_, field, rule)| Fault::new(format!("/spec{field}"), rule));
    let cds = [("/spec/iso", &spec.iso), ("/spec/hardware/second_iso", &spec.hardware.second_iso)];
    let missing = cds.into_iter().filter_map(|(pointer, image)| {
        let image = image.as_ref().filter(|image| !known.images.contains_key(image))?;
        Some(Fault::new(pointer, no_image(image)))
    });
    broken.chain(missing).collect()
}

/// The wrong value in the schedule of snapshots.
fn snapshots(spec: &Spec) -> Option<Fault> {
    let Schedule { every, keep } = spec.snapshots?;
    let (field, reason) = if spec.disks.is_empty() {
        ("", "a VM without disks has no snapshots".to_owned())
    } else if every < schedule::SHORTEST {
        ("/every", format!("snapshots are at least {} seconds apart", schedule::SHORTEST))
    } else if !(1..=schedule::MOST).contains(&keep) {
        ("/keep", format!("a schedule keeps 1 to {} snapshots", schedule::MOST))
    } else {
        return None;
    };
    Some(Fault::new(format!("/spec/snapshots{field}"), reason))
}

/// The reason why the name of an image is refused.
pub fn no_image(image: &ImageName) -> String {
    format!("there is no image {image}: add it with `trilith image add`")
}

/// The reason why a VM with `protect` is neither deleted nor overwritten.
pub fn protected(name: &VmName) -> String {
    format!("{name} is protected: run `trilith vm set {name} --protect=off` first")
}

/// The wrong values in a description whose first disks exist already.
fn spec(spec: &Spec, present: usize, known: Known<'_>) -> Vec<Fault> {
    let mut faults = settings(spec, known);
    faults.extend(snapshots(spec));
    faults.extend(gateways::faults(spec));
    faults.extend(hardware::faults(spec, known.architecture));
    faults.extend(stops::fault("/spec/shutdown_timeout", spec.shutdown_timeout));
    let mut wrong = |pointer: String, reason: String| faults.push(Fault::new(pointer, reason));
    if spec.cpus == 0 {
        wrong("/spec/cpus".into(), "a VM has at least one CPU".into());
    }
    if spec.memory < LEAST_MEMORY {
        wrong("/spec/memory".into(), format!("a VM has at least {} of memory", size(LEAST_MEMORY)));
    }
    for (field, count) in
        [("disks", spec.disks.len()), ("nics", spec.nics.len()), ("devices", spec.devices.len())]
    {
        if count > MOST_DEVICES {
            wrong(format!("/spec/{field}"), format!("a VM has at most {MOST_DEVICES}"));
        }
    }
    for (at, disk) in spec.disks.iter().enumerate().skip(present) {
        if let Some((field, reason)) = bad_disk(disk, known) {
            wrong(format!("/spec/disks/{at}/{field}"), reason);
        }
    }
    for (at, nic) in spec.nics.iter().enumerate() {
        if let Some(reason) = cards::fault(nic, known.networks) {
            wrong(format!("/spec/nics/{at}/network"), reason);
        }
    }
    for (at, node) in spec.placement.nodes.iter().enumerate() {
        if !known.nodes.contains(node) {
            let reason = format!("the cluster has no node {node}");
            wrong(format!("/spec/placement/nodes/{at}"), reason);
        }
    }
    faults
}

/// The rule for the size of a disk or a volume.
pub fn odd_size() -> String {
    format!("the size of a disk is a multiple of {SECTOR} bytes, up to {}", size(LARGEST_DISK))
}

/// The wrong field of a disk, and the reason.
fn bad_disk(disk: &Disk, known: Known<'_>) -> Option<(&'static str, String)> {
    let Disk { size: bytes, image, .. } = disk;
    if !is_disk_size(*bytes) {
        return Some(("size", odd_size()));
    }
    let image = image.as_ref()?;
    match known.images.get(image) {
        None => Some(("image", no_image(image))),
        Some(found) if found.size > *bytes => {
            let reason = format!("the disk is smaller than its image; write {}", found.size);
            Some(("size", reason))
        }
        Some(_) => None,
    }
}
