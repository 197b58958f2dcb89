//! Restores folders with the layout of PVC's backups, whose files Ceph's own program has written.

use std::fs::{self, File};

use anyhow::{Result, ensure};
use serde_json::json;
use trilith_tests::command::run;
use trilith_tests::counter;
use trilith_types::names::hex;

use super::{Client, NAME, XML};
use crate::vms::{count, refused, trilith};

const VOLUMES: [&str; 2] = ["vms.shop_sda", "slow.shop.data"];

/// Creates volumes that are written, trimmed and extended before, between and after their snapshots.
const HISTORY: &str = "
import os, rados, rbd, sys
M = 1 << 20
ceph = rados.Rados(conffile='/etc/ceph/ceph.conf', rados_id='libvirt'); ceph.connect()
pool = ceph.open_ioctx('machines')
for name in sys.argv[2:]:
    rbd.RBD().create(pool, name, 16 * M)
    with rbd.Image(pool, name) as it:
        it.write(bytes.fromhex(sys.argv[1]) + os.urandom(15 * M), 0)
        for step, snapshot in enumerate(['older', 'full', 'next'], 1):
            it.create_snap(snapshot)
            it.resize(it.size() + M)
            it.discard(step * 4 * M, 4 * M)
            it.write(os.urandom(5000), step * M + 3)
            it.write(os.urandom(512), it.size() - 512)
os._exit(0)  # exit handlers can crash the threads of librados
";

pub(super) fn full_and_incremental_backups_are_restored(it: &Client) -> Result<()> {
    let (lab, node) = (&it.lab, it.lab.node("n1")?);
    run(node
        .command("python3")?
        .args(["-c", HISTORY, &hex(&counter::disk()[..512])])
        .args(VOLUMES))?;
    let (full, next) = (export(it, "full", None)?, export(it, "next", Some("full"))?);
    for volume in VOLUMES {
        node.shell(&format!("rbd snap purge machines/{volume} && rbd rm machines/{volume}"))?;
    }
    let restore = format!("pvc restore {}", it.at("next"));
    trilith(lab, &format!("{restore} --start"))?;
    count(lab, NAME)?;
    refused(lab, &restore, "name or UUID already")?;
    trilith(lab, &format!("pvc restore {} --as copy", it.at("full")))?;
    it.compare(NAME, &next)?;
    it.compare("copy", &full)?;
    trilith(lab, &format!("vm delete --yes --purge {NAME} copy"))?;

    let file = File::options().write(true).open(it.at("next/images/slow.shop.data.rbddiff"))?;
    file.set_len(file.metadata()?.len() - 1)?;
    refused(lab, &restore, "ends too early")?;
    refused(lab, &format!("pvc finish {NAME}"), "not arrived completely")?;
    trilith(lab, &format!("pvc discard --yes {NAME}"))?;
    // The reason reaches a client that is still sending.
    File::create(it.at("full/images/vms.shop_sda.rbdimg"))?.set_len(200 << 20)?;
    refused(lab, &restore, "no export of Ceph")?;
    trilith(lab, &format!("pvc discard --yes {NAME}"))?;
    fs::remove_dir_all(it.at("full"))?;
    refused(lab, &restore, "needs the one before it")
}

/// Writes the folder for a snapshot, and returns the content that the disks had.
fn export(it: &Client, name: &str, parent: Option<&str>) -> Result<[Vec<u8>; 2]> {
    let folder = it.at(name);
    fs::create_dir_all(format!("{folder}/images"))?;
    let description =
        json!({"snapshot_name": name, "incremental_parent": parent, "vm_detail": {"xml": XML}});
    fs::write(format!("{folder}/snapshot.json"), description.to_string())?;
    let (command, ending) = match parent {
        Some(parent) => (["export-diff", "--from-snap", parent], "rbddiff"),
        None => (["export", "--export-format", "2"], "rbdimg"),
    };
    let [first, second] = VOLUMES.map(|volume| {
        let mut rbd = it.lab.node("n1")?.command("rbd")?;
        rbd.args(command).args(["--no-progress", &format!("machines/{volume}@{name}"), "-"]);
        ensure!(
            rbd.stdout(File::create(format!("{folder}/images/{volume}.{ending}"))?)
                .status()?
                .success()
        );
        it.content(&format!("{volume}@{name}"))
    });
    Ok([first?, second?])
}
