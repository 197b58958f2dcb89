//! Disks behind RAID controllers. They are no block devices, so the disk report and the disk rules do not have them.

use serde_json::Value;
use trilith_lifecycle::disks::Block;

use crate::diagnosis::disks::{Disk, health};

/// The path in the agent's API that lists these disks.
pub const PATH: &str = "/v1/raid";

/// Parts of the models of RAID volumes, in lower case.
const VOLUMES: [&str; 8] =
    ["boss", "logical", "marvell", "mr9", "ns204", "perc", "raid", "thinksystem m.2"];

/// Whether a block device is a volume of a RAID controller, by its model.
pub fn is_volume(block: &Block) -> bool {
    let model = block.model.as_deref().unwrap_or_default().to_lowercase();
    VOLUMES.iter().any(|part| model.contains(part))
}

/// Whether this is the name of a disk behind a controller. It has smartctl's arguments: `bus/0 -d megaraid,3`.
pub fn is_member(name: &str) -> bool {
    name.contains(" -d ")
}

/// Parses the output of `raid-health`; `None`: it is incomplete.
pub fn members(text: &str) -> Option<Vec<Disk>> {
    Some(text.trim_end().strip_suffix("end")?.lines().filter_map(member).collect())
}

fn member(json: &str) -> Option<Disk> {
    let said: Value = serde_json::from_str(json).ok()?;
    let [.., kind, device] = said.pointer("/smartctl/argv")?.as_array()?.as_slice() else {
        return None;
    };
    let (kind, device) = (kind.as_str()?, device.as_str()?.strip_prefix("/dev/")?);
    let health = health(json)?.1.unwrap_or_default();
    // Every number of a Smart Array is tried, also those of empty bays and of enclosures.
    if kind.starts_with("cciss") && health.passed.is_none() {
        return None;
    }
    let text = |key: &str| said[key].as_str().map(str::to_owned);
    Some(Disk {
        name: format!("{device} -d {kind}"),
        block: Block {
            serial: text("serial_number"),
            model: text("model_name"),
            ..Block::default()
        },
        health: Some(health),
        ..Disk::default()
    })
}
