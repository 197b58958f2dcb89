//! Counts the crashes of an OSD, and keeps it down after too many.

use std::path::Path;
use std::{env, fs};

use anyhow::{Context as _, Result};
use nix::time::{ClockId, clock_gettime};
use trilith_disks::exec;
use trilith_node::ceph::osds::FOLDER;
use trilith_node::ceph::osds::crashes::{Crashes, DOWN, MEMORY, Verdict};
use trilith_types::yaml;

use crate::{delete, publish};

/// Handles the end of an OSD. systemd passes the exit status in the environment (systemd.exec(5), `$EXIT_STATUS`).
pub(crate) fn ended(number: u32) -> Result<()> {
    let status = env::var("EXIT_STATUS").unwrap_or_default();
    let file = |prefix: &str| Path::new(FOLDER).join(format!("{prefix}{number}"));
    let (memory, down) = (file(MEMORY), file(DOWN));
    // A missing or unreadable record counts as no crashes.
    let crashes = fs::read_to_string(&memory).ok();
    let crashes: Crashes = crashes.and_then(|text| yaml::from_str(&text).ok()).unwrap_or_default();
    let now = clock_gettime(ClockId::CLOCK_BOOTTIME).context("cannot read the clock")?;
    match crashes.after(&status, now.tv_sec().try_into()?) {
        Verdict::Fine => Ok(()),
        Verdict::Restart(crashes) => publish(&memory, &yaml::to_string(&crashes)?),
        Verdict::StayDown(why) => {
            // Write this before the unit stops: the agent starts stopped units unless this file exists.
            publish(&down, &yaml::to_string(&why)?)?;
            eprintln!("OSD {number} crashed {} times and stays down", why.crashes);
            // A later start begins with a new count.
            delete(&memory)?;
            // A unit that is stopped is not restarted, whatever its Restart= says (systemd.service(5)).
            exec::run("systemctl", &["--no-block", "stop", &format!("ceph-osd@{number}.service")])
        }
    }
}
