//! Tests moves from a node that is no coordinator: a coordinator is the client of libvirt on both nodes.

use anyhow::{Result, ensure};
use trilith_cluster::vms::api::ViewState;
use trilith_tests::lab::Lab;
use trilith_tests::quorums::PATIENCE;

use super::{LIKE, process, refused, trilith, vm};

/// Finds the client on the coordinator. Without the brackets, the pattern would also match the shell.
const CLIENT: &str = "--full '[t]rilith-drain between'";

pub(super) fn a_move_is_safe_from_its_client_and_its_source(lab: &Lab) -> Result<()> {
    // Parallel connections would copy less memory at once, in spite of a speed limit.
    let like = LIKE.replace("16MiB", "512MiB");
    trilith(lab, &format!("vm create r1 {like} --on n3 --on n4"))?;
    trilith(lab, "vm move r1 --to n4")?;
    a_vm_moves_after_libvirt_has_restarted_during_its_start(lab)?;
    a_vm_with_access_to_the_node_is_refused(lab)?;
    a_vm_that_is_stranded_starts_again(lab)?;
    trilith(lab, "vm delete --yes --purge r1").map(drop)
}

/// The agent gets an error, although libvirt completes the start.
fn a_vm_moves_after_libvirt_has_restarted_during_its_start(lab: &Lab) -> Result<()> {
    let node = lab.node("n4")?;
    trilith(lab, "vm stop --now r1")?;
    let restart = "until pgrep --full gues[t]=r1; do sleep 0.02; done; systemctl restart libvirtd";
    node.shell(&format!("systemd-run --unit disturb sh -c '{restart}'"))?;
    trilith(lab, "vm start r1 --detach")?;
    node.until("it runs, and libvirt is back", PATIENCE, || {
        node.shell("! systemctl is-active disturb && trilithd status --subject libvirt --wait converged --timeout 10")?;
        ensure!(vm(lab, "r1")?.state == ViewState::Running, "it does not run");
        Ok(())
    })?;
    node.until("it has moved", PATIENCE, || trilith(lab, "vm move r1 --to n3"))?;
    // Only a VM that the controller knows as running can return.
    trilith(lab, "vm move r1 --to n4")?;
    node.shell("virsh domstate r1 | grep running").map(drop)
}

fn a_vm_with_access_to_the_node_is_refused(lab: &Lab) -> Result<()> {
    let (old, before) = (lab.node("n4")?, process(lab, &vm(lab, "r1")?)?);
    old.shell(
        "truncate --size 1M /var/tmp/own; virsh attach-disk r1 /var/tmp/own vdz --mode readonly",
    )?;
    refused(lab, "vm move r1 --to n3", "remove this part: <source file='/var/tmp/own'/>")?;
    ensure!(process(lab, &vm(lab, "r1")?)? == before, "it has not run on");
    trilith(lab, "vm restart --now r1").map(drop)
}

/// The client fails after all memory is copied. libvirt then ends the VM on the new node, and keeps it paused on the old one.
fn a_vm_that_is_stranded_starts_again(lab: &Lab) -> Result<()> {
    let (old, new) = (lab.node("n4")?, lab.node("n3")?);
    let before = process(lab, &vm(lab, "r1")?)?;
    old.shell("virsh migrate-setspeed r1 1")?;
    trilith(lab, "vm move r1 --to n3 --detach")?;
    let copying = "until virsh domjobinfo r1 | grep --quiet 'Data processed'; do sleep 0.02; done";
    // While QEMU is stopped, the copy cannot end.
    old.shell(&format!("timeout 60 sh -c \"{copying}\" && kill -STOP {before}"))?;
    new.shell(&format!("pkill -STOP {CLIENT}"))?;
    old.shell(&format!("kill -CONT {before}"))?;
    old.until("libvirt misses the client after the copy", PATIENCE, || {
        old.shell("journalctl --unit libvirtd --grep 'Migration of domain r1 finished but'")
    })?;
    new.shell(&format!("pkill -KILL {CLIENT}"))?;
    new.until("it runs again", PATIENCE, || {
        let now = vm(lab, "r1")?;
        ensure!(now.state == ViewState::Running && process(lab, &now)? != before, "{now:?}");
        Ok(())
    })?;
    old.shell("journalctl --unit trilithd --grep 'whose move was interrupted'").map(drop)
}
