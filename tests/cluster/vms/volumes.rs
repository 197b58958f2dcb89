//! Tests volumes that are no part of a VM.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use trilith_cluster::vms::volume::VolumeView;
use trilith_tests::command::run;
use trilith_tests::counter;
use trilith_tests::lab::Lab;

use super::{LIKE, SOON, node, process, refused, trilith, vm};

pub(super) fn a_volume_goes_from_vm_to_vm_with_its_data(lab: &Lab) -> Result<()> {
    let folder = lab.scratch()?;
    let at = folder.path().display();
    let here = |line: &str| run(Command::new("sh").current_dir(&folder).args(["-c", line]));
    fs::write(folder.path().join("in.raw"), counter::disk())?;
    here("qemu-img convert -O qcow2 in.raw in.qcow2; head -c 300000 in.qcow2 >broken.qcow2")?;
    refused(lab, &format!("volume import data {at}/broken.qcow2"), "damaged or incomplete")?;
    trilith(lab, &format!("volume import data {at}/in.qcow2"))?;
    refused(lab, "volume create more data --size 1MiB", "there is a volume data already")?;
    it_is_attached_to_one_vm_at_a_time(lab)?;

    trilith(lab, "volume clone data copy")?;
    trilith(lab, "volume delete data")?;
    refused(lab, "volume attach data c1", "trilith volume undelete data")?;
    trilith(lab, "volume undelete data")?;
    trilith(lab, "volume delete --yes --purge data")?;
    trilith(lab, &format!("volume export copy --output {at}/out.vhdx"))?;
    here("truncate --size=2M in.raw; qemu-img compare -F raw out.vhdx in.raw")?;
    trilith(lab, "volume delete --keep 1s copy")?;
    let first = lab.node("n1")?;
    first.until("nothing is left", SOON, || {
        let left: Vec<VolumeView> = serde_json::from_str(&trilith(lab, "volume list --json")?)?;
        let names =
            first.shell("timeout 60 rbd ls machines && timeout 60 rbd trash ls --all machines")?;
        ensure!(
            left.is_empty() && !names.contains("volume-") && !names.contains("import-"),
            "{left:?} {names}"
        );
        Ok(())
    })
}

/// The volume is attached to a running VM, grows, moves with it, and goes to a VM that starts with it.
fn it_is_attached_to_one_vm_at_a_time(lab: &Lab) -> Result<()> {
    let virsh =
        |name, commands: &str| node(lab, &vm(lab, name)?)?.shell(&format!("virsh '{commands}'"));
    trilith(lab, &format!("vm create v1 {LIKE} --stopped"))?;
    let before = process(lab, &vm(lab, "c1")?)?;
    trilith(lab, "volume attach data c1")?;
    trilith(lab, "volume resize data 2MiB")?;
    ensure!(process(lab, &vm(lab, "c1")?)? == before, "it was started again");
    refused(lab, "volume attach data v1", "c1 has the volume data")?;
    refused(lab, "volume delete data", "c1 has the volume data")?;
    trilith(lab, "vm move c1")?;
    let shown = virsh("c1", "dumpxml c1; domblkinfo c1 sdba")?;
    ensure!(shown.contains("<serial>data<") && shown.contains("2097152"), "{shown}");
    trilith(lab, "volume detach data --yes")?;
    ensure!(!virsh("c1", "dumpxml c1")?.contains("volume-"), "c1 still has the volume");
    trilith(lab, "volume attach data v1")?;
    trilith(lab, "vm start v1")?;
    ensure!(virsh("v1", "domblkinfo v1 sdba")?.contains("2097152"));
    trilith(lab, "vm delete --yes --purge v1").map(drop)
}
