//! Binds the encrypted OSDs of earlier releases, and those from other nodes, to the key of this node while they run.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result};
use trilith_disks::block::Device;
use trilith_protocol::configuration::TRIAL;

use crate::encryption::{self, MAPPINGS, header};
use crate::key_slots::SHARE;

/// The time between two looks at the open devices. Nothing reports a new one, or the end of a health check. It limits
/// nothing: only headers change, whatever the size of the disk, and a failed step is repeated.
const PERIOD: Duration = Duration::from_secs(30);

/// Runs until the unit stops.
#[expect(clippy::disallowed_methods, reason = "nothing reports these states")]
pub(crate) fn run() -> Result<!> {
    // A bundle on trial may be taken back with its key, which stops this unit.
    sleep(Duration::from_secs(2 * TRIAL));
    let mut done = BTreeSet::new();
    loop {
        let open = mappings();
        done.retain(|name| open.contains(name));
        let due = &open - &done;
        let key = if due.is_empty() { None } else { encryption::lasting_key()? };
        for (name, key) in due.iter().filter_map(|name| Some((name, key.as_ref()?))) {
            match bind(name, key) {
                Ok(()) => drop(done.insert(name.clone())),
                Err(error) => {
                    eprintln!("{name} still opens without the key of this node: {error:#}");
                }
            }
        }
        sleep(PERIOD);
    }
}

/// The names of the decrypted devices of OSDs.
fn mappings() -> BTreeSet<String> {
    let all = fs::read_dir("/dev/mapper").into_iter().flatten().flatten();
    let names = all.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| name.starts_with(MAPPINGS)).collect()
}

fn bind(mapping: &str, key: &str) -> Result<()> {
    let device = below(mapping)?;
    if !header(&device).has(SHARE)? {
        return Ok(());
    }
    let data = mapping.trim_end_matches("-db");
    let share = encryption::share(&below(data)?, data.trim_start_matches(MAPPINGS))?;
    header(&device).bind(&share, key)?;
    eprintln!("{device} now needs the key of this node");
    Ok(())
}

/// The path of the encrypted device.
fn below(mapping: &str) -> Result<String> {
    let name = Device::at(&Path::new("/dev/mapper").join(mapping))?.name;
    let mut all = fs::read_dir(format!("/sys/class/block/{name}/slaves"))?;
    let device = all.next().context("its disk is gone")??;
    Ok(format!("/dev/{}", device.file_name().display()))
}
