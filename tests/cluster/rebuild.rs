//! Tests one server that loses its system disk, as `docs/guides/replace-a-server.md` describes it: the VM returns from the OSDs.

use std::fs;
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use trilith_cluster::vms::api::ViewState;
use trilith_cluster::vms::storage::PROGRAM;
use trilith_tests::api::{COUNTER, add_image, trilith};
use trilith_tests::command::run;
use trilith_tests::lab::{Lab, Wait};
use trilith_tests::quorums::PATIENCE;
use trilith_tests::{alone, counter};

use crate::{say, vms};

#[test]
fn one_server_gets_its_vm_back_from_its_osds() -> Result<()> {
    let lab = &alone::cluster()?;
    let node = lab.node("n1")?;
    fill(lab)?;
    let before = look(lab)?;
    lab.kill("n1")?;
    // A new installation has an empty /var.
    fs::remove_dir_all(node.var())?;
    fs::create_dir(node.var())?;
    lab.start("n1")?;

    node.until("the status names the command", PATIENCE, || {
        let status = node.shell("trilithd status || true")?;
        ensure!(status.contains("run: trilith node n1 rebuild"), "{status}");
        Ok(())
    })?;
    a_missing_osd_is_refused(lab)?;
    let formed = node.shell("ls -d /var/lib/ceph/mon/ceph-* /var/lib/zookeeper/myid || true")?;
    ensure!(formed.trim().is_empty(), "an empty cluster has formed: {formed}");

    let since = Instant::now();
    println!("{}", rebuild(lab)?);
    runs(lab)?;
    say("from the command to a running VM", since);
    node.wait(Wait::Converged, PATIENCE)?;
    let after = look(lab)?;
    ensure!(after == before, "{before}\n{after}");
    ensure!(rebuild(lab).is_err(), "the store of a running cluster was rebuilt");
    trilith(lab, "vm snapshot c1 later")?;
    trilith(lab, "volume create later --size 1MiB")?;
    is_copied(lab, "volumes/later")
}

/// Creates a VM, and one object of each other kind.
fn fill(lab: &Lab) -> Result<()> {
    add_image(lab, "counter", &counter::disk())?;
    for line in [
        &format!("vm create c1 {COUNTER} --label tier=gold"),
        "vm snapshot c1 monday",
        "network create front --subnet 10.20.0.0/24",
        "template save small --image counter",
    ] {
        trilith(lab, line)?;
    }
    runs(lab)?;
    trilith(lab, "volume create data --size 1MiB")?;
    let write = format!(
        "head -c 1048576 /dev/urandom | {PROGRAM} libvirt import $(rbd ls machines | grep ^volume-) 1048576"
    );
    lab.node("n1")?.shell(&write)?;
    trilith(lab, "volume create last --size 1MiB")?;
    is_copied(lab, "volumes/last")
}

/// Waits until the copy in Ceph has this record.
fn is_copied(lab: &Lab, record: &str) -> Result<()> {
    let node = lab.node("n1")?;
    let search = format!("{PROGRAM} libvirt export records | grep -ac '/trilith/vms/{record}'");
    node.until("the copy has the record", PATIENCE, || node.shell(&search)).map(drop)
}

fn runs(lab: &Lab) -> Result<()> {
    lab.node("n1")?.until("the VM runs", PATIENCE, || {
        let vm = vms::vm(lab, "c1")?;
        ensure!(vm.state == ViewState::Running, "{vm:?}");
        vms::count(lab, "c1").map(drop)
    })
}

/// Everything that must return, with the content of all volumes.
fn look(lab: &Lab) -> Result<String> {
    let mut all = vms::vm(lab, "c1")?.id.to_string();
    for line in ["image list", "volume list", "network list", "template list"] {
        let answer: serde_json::Value =
            serde_json::from_str(&trilith(lab, &format!("{line} --json"))?)?;
        let list = answer.get("networks").unwrap_or(&answer).as_array().context(line)?;
        ensure!(!list.is_empty(), "{line} is empty");
        all.extend(list.iter().map(|it| it["name"].to_string()));
    }
    ensure!(trilith(lab, "vm snapshots c1")?.contains("monday"));
    let digests = format!(
        "for it in $(rbd ls machines | grep -vx records); do echo $it; {PROGRAM} libvirt export $it | sha256sum; done"
    );
    Ok(all + &lab.node("n1")?.shell(&digests)?)
}

/// The node counts an OSD as opened by the file `ready` in its folder.
fn a_missing_osd_is_refused(lab: &Lab) -> Result<()> {
    let (node, ready) = (lab.node("n1")?, "/var/lib/ceph/osd/ceph-1/ready");
    let hide = format!("test -e /var/lib/ceph/osd/ceph-0/ready && mv {ready} {ready}.away");
    node.until("both OSDs are opened", PATIENCE, || node.shell(&hide))?;
    let Err(refusal) = rebuild(lab) else { bail!("the store was rebuilt without an OSD") };
    ensure!(format!("{refusal:#}").contains("the data is also on osd.1"), "{refusal:#}");
    node.shell(&format!("mv {ready}.away {ready}")).map(drop)
}

fn rebuild(lab: &Lab) -> Result<String> {
    lab.inside(|| run(&mut lab.cluster().look("n1", &["rebuild"])?))
}
