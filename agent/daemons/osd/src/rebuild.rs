//! Rebuilds the monitor's store from the OSDs of this node (Ceph, "Troubleshooting Monitors", "Recovery using OSDs").
//!
//! The data of the OSDs is only read. Their daemons need not stop: they open their disks only after a monitor has answered.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use trilith_disks::exec;
use trilith_node::ceph::MONITORS;
use trilith_node::ceph::osds::ACTIVE;
use trilith_node::ceph::osds::activation::Known;
use trilith_node::ceph::osds::label::Label;
use trilith_node::ceph::rebuild::{Order, Search};

use crate::make::CEPH;
use crate::{ceph, disk, folder};

/// The program that creates the store, and gives it its name once it is complete.
const PREPARE: &str = "/usr/lib/trilith/ceph-mon-prepare";

/// Creates the store, unless it exists. After an error there is none.
pub(crate) fn run(search: &Search, order: Order) -> Result<()> {
    let mut osds = folder::numbers();
    osds.retain(|number| Path::new(&format!("{ACTIVE}/ceph-{number}/ready")).exists());
    ensure!(
        !osds.is_empty(),
        "the node has opened no OSD: check that the rules in `osds` match their disks, and try again"
    );
    let label = |number| disk::label(&format!("{ACTIVE}/ceph-{number}/block"));
    let labels = osds.iter().map(label).collect::<Result<Vec<_>>>()?;
    ceph::join(Some(labels.iter().flatten().map(Label::needs).max().unwrap_or(0)))?;
    let maps = format!("{MONITORS}/.maps");
    as_ceph(&["rm", "-rf", &maps])?;
    as_ceph(&["mkdir", "-m", "0700", &maps])?;
    for number in &osds {
        let data = format!("{ACTIVE}/ceph-{number}");
        let tool = ["ceph-objectstore-tool", "--no-mon-config", "--data-path", &data];
        as_ceph(&[&tool[..], &["--op", "update-mon-db", "--mon-store-path", &maps]].concat())?;
    }
    order.check(&newest_map(&maps)?, &osds).map_err(anyhow::Error::msg)?;
    let Search { cluster, name, monitors, is_alone: _ } = search;
    let variables = [("FSID", cluster), ("MONITORS", monitors), ("MAPS", &maps)];
    let [fsid, monitors, maps] = variables.map(|(name, value)| format!("{name}={value}"));
    as_ceph(&["env", &fsid, &monitors, &maps, "MAKE_STORE=yes", PREPARE, name]).map(drop)
}

/// The OSDs in the newest of the collected maps.
fn newest_map(maps: &str) -> Result<Vec<Known>> {
    let file = Path::new(maps).join("osdmap").display().to_string();
    as_ceph(&["ceph-monstore-tool", maps, "get", "osdmap", "--", "--out", &file])?;
    let text = as_ceph(&["osdmaptool", "--dump", "json", &file])?;
    serde_json::from_str(&text).and_then(Known::all).context("cannot parse the OSD map")
}

/// Runs a program as Ceph's user, who owns the disks and the store.
fn as_ceph(command: &[&str]) -> Result<String> {
    let user = ["--reuid", CEPH, "--regid", CEPH, "--clear-groups"];
    exec::output("setpriv", &[&user[..], command].concat())
        .context("a tool has failed; the journal of trilith-osd-search has its messages")
}
