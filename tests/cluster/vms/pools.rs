//! Tests disks in a pool with erasure coding, and a pool that is full.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::vms::pools::Pool;
use trilith_tests::command::run;
use trilith_tests::lab::Lab;
use trilith_tests::quorums::PATIENCE;

use super::snapshots::content;
use super::{LIKE, count, refused, trilith, vm};

/// The pool that the test adds to the cluster file.
const CODED: &str = "machines-ec-2-2";

fn pool(lab: &Lab, name: &str) -> Result<Pool> {
    let pools: Vec<Pool> = serde_json::from_str(&trilith(lab, "pool list --json")?)?;
    pools.into_iter().find(|pool| pool.name == name).context("there is no such pool")
}

/// A VM boots from the new pool, and its data there returns to a snapshot.
pub(super) fn a_disk_is_erasure_coded(lab: &Lab) -> Result<()> {
    let create = format!("vm create p1 {LIKE} --disk 1MiB@{CODED} --disk 2MiB@{CODED}");
    refused(lab, &create, "there is no pool")?;
    lab.cluster().edit(|file| {
        file["ceph"]["erasure"]["data"] = 2.into();
        file["ceph"]["erasure"]["parity"] = 2.into();
    })?;
    let applied = lab.inside(|| run(&mut lab.cluster().apply(&[])?))?;
    ensure!(applied.contains(&format!("the pool {CODED} is created")), "{applied}");
    let node = lab.node("n1")?;
    node.until("the pool is listed", PATIENCE, || pool(lab, CODED))?;
    trilith(lab, &create)?;
    count(lab, "p1")?;
    ensure!(pool(lab, CODED)?.promised == 3 << 20);
    trilith(lab, "vm stop --now p1")?;
    trilith(lab, "vm snapshot p1 empty")?;
    let p1 = vm(lab, "p1")?;
    let before = content(lab, &p1)?;
    let write = "timeout 60 rbd bench --io-type write --io-size 512 --io-total 512 --io-threads 1";
    for disk in ["disk0", "disk1"] {
        node.shell(&format!("{write} machines/vm-{}-{disk}", p1.id))?;
    }
    let objects = node.shell(&format!("timeout 60 rados --pool {CODED} ls"))?;
    ensure!(objects.matches("rbd_data.").count() == 2, "{objects}");
    trilith(lab, "vm rollback --yes p1 empty")?;
    ensure!(content(lab, &p1)? == before, "a disk has other content than at the snapshot");
    trilith(lab, "vm delete --yes --purge p1")?;
    volumes_have_their_data_in_the_pool(lab)
}

/// The file is smaller than a stripe of the pool.
fn volumes_have_their_data_in_the_pool(lab: &Lab) -> Result<()> {
    let folder = lab.scratch()?;
    let file = folder.path().join("odd");
    fs::write(&file, [7; 1024])?;
    trilith(lab, &format!("volume import odd {} --pool {CODED} --raw", file.display()))?;
    trilith(lab, &format!("volume create boot --image counter --pool {CODED}"))?;
    ensure!(pool(lab, CODED)?.promised == (1 << 20) + 1024);
    let shown =
        "for it in $(rbd ls machines | grep ^volume-); do timeout 60 rbd info machines/$it; done";
    let shown = lab.node("n1")?.shell(shown)?;
    ensure!(shown.matches(CODED).count() == 2 && shown.contains("size 1 KiB"), "{shown}");
    trilith(lab, "volume delete --yes --purge odd boot").map(drop)
}

/// A quota makes the pool full. It stays so while the VMs are deleted.
pub(super) fn a_full_pool_is_reported_and_takes_no_more_data(lab: &Lab) -> Result<()> {
    let pool = pool(lab, "machines")?;
    ensure!(pool.used > 0 && pool.free > pool.used && pool.promised == 1 << 20, "{pool:?}");
    let node = lab.node("n1")?;
    node.shell("timeout 60 ceph osd pool set-quota machines max_bytes 1")?;
    node.until("Ceph stops all writes", PATIENCE, || {
        node.shell("timeout 60 ceph osd pool ls detail | grep full_quota")
    })?;
    ensure!(trilith(lab, "pool list")?.contains("the pool machines is full"));
    refused(lab, &format!("vm create full {LIKE}"), "cannot create the VMs")
}
