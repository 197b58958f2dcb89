//! Searches the disks for OSDs of this cluster, for as long as the agent requests it ([`trilith_node::ceph::rebuild`]).

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde::de::DeserializeOwned;
use trilith_disks::block::Device;
use trilith_disks::{candidate, erase, exec};
use trilith_node::ceph::rebuild::{FOUND, Found, ORDER, SEARCH, Search};
use trilith_types::yaml;

use crate::{delete, publish, rebuild};

/// The pause between two searches. A disk may appear late, or be erased.
const AGAIN: Duration = Duration::from_secs(2);

/// Publishes the result again and again, and carries out orders.
pub(crate) fn run() -> Result<()> {
    let mut failure = None;
    while let Some(search) = load::<Search>(SEARCH)? {
        let order = load(ORDER)?;
        if let Some(order) = order {
            failure = rebuild::run(&search, order).err().map(|error| format!("{error:#}"));
        }
        let found = Found { failure: failure.clone(), ..find(&search.cluster)? };
        if load(FOUND)?.as_ref() != Some(&found) {
            publish(Path::new(FOUND), &yaml::to_string(&found)?)?;
        }
        if order.is_some() {
            delete(Path::new(ORDER))?;
        }
        #[expect(clippy::disallowed_methods, reason = "no event announces a changed disk")]
        std::thread::sleep(AGAIN);
    }
    delete(Path::new(ORDER))
}

/// Reads a file with YAML; `None`: it does not exist.
fn load<T: DeserializeOwned>(path: &str) -> Result<Option<T>> {
    let text = match fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        text => text.with_context(|| format!("cannot read {path}"))?,
    };
    yaml::from_str(&text).map(Some).with_context(|| format!("cannot parse {path}"))
}

/// Reads all disks, whatever the rules select: a wrong rule must not lead to an empty cluster.
fn find(cluster: &str) -> Result<Found> {
    // A container has no udev.
    exec::answer("udevadm", &["settle", "--timeout=60"])?;
    let mut found = Found::default();
    for entry in fs::read_dir("/sys/block").context("cannot list the disks")? {
        // A container sees all disks of the host in `/sys`, but only its own in `/dev`.
        let Ok(disk) = Device::at(&Path::new("/dev").join(entry?.file_name())) else { continue };
        // A broken disk must not keep a new cluster from forming.
        if candidate::can_be_read(&candidate::about(&disk, false))
            && let Err(error) = read(&disk, cluster, &mut found)
        {
            eprintln!("{error:#}");
        }
    }
    Ok(found)
}

fn read(disk: &Device, cluster: &str, found: &mut Found) -> Result<()> {
    found.note(cluster, &disk.name, None, &candidate::beginning(&disk.path(), 0)?);
    for part in erase::entries(disk)? {
        let beginning = candidate::beginning(&disk.path(), part.bytes.start)?;
        found.note(cluster, &disk.name, Some(&part.label), &beginning);
    }
    Ok(())
}
