//! Tests that the state of a VM's TPM is in Ceph.

use anyhow::{Result, ensure};
use trilith_cluster::vms::storage::PROGRAM;
use trilith_tests::lab::Lab;

use super::{LIKE, SOON, count, node, trilith, vm};

/// A VM moves, stops and starts on a third node, and its TPM has the same endorsement key as at its first start.
pub(super) fn a_tpm_keeps_its_state_on_every_node(lab: &Lab) -> Result<()> {
    trilith(lab, &format!("vm create s1 {LIKE} --tpm"))?;
    count(lab, "s1")?;
    let first = certificate(lab)?;
    trilith(lab, "vm move s1")?;
    // The new node stores nothing until the guest has changed the state.
    ensure!(on_its_node(lab)? == first, "it has another TPM after the move");
    trilith(lab, "vm stop --now s1")?;
    trilith(lab, "vm move s1")?;
    trilith(lab, "vm start s1")?;
    ensure!(certificate(lab)? == first, "it has another TPM after the start");
    trilith(lab, "vm delete --yes --purge s1")?;
    for node in lab.nodes() {
        let left = "ls /var/lib/libvirt/swtpm; systemctl list-units --quiet 'trilith-vm-tpm@*'";
        node.until("nothing of the TPM is left", SOON, || {
            let left = node.shell(left)?;
            ensure!(left.is_empty(), "{left}");
            Ok(())
        })?;
    }
    Ok(())
}

/// Waits until Ceph has the state that the VM's node has, and returns the beginning of the key's certificate in it.
pub(crate) fn certificate(lab: &Lab) -> Result<String> {
    let vm = vm(lab, "s1")?;
    let (node, id) = (node(lab, &vm)?, &vm.id);
    let file = state_file(id.as_str());
    let stored = format!("{PROGRAM} libvirt export vm-{id}-tpm | tail --bytes=+5");
    node.until("Ceph has the state", SOON, || {
        node.shell(&format!("{stored} | cmp --bytes=$(stat --format=%s {file}) - {file}"))
    })?;
    on_its_node(lab)
}

fn state_file(id: &str) -> String {
    format!("/var/lib/libvirt/swtpm/{id}/tpm2/tpm2-00.permall")
}

/// The beginning of the key's certificate in the state that the VM's node has.
fn on_its_node(lab: &Lab) -> Result<String> {
    let vm = vm(lab, "s1")?;
    let (node, file) = (node(lab, &vm)?, state_file(vm.id.as_str()));
    // The modulus follows the name of the issuer.
    let find = format!(
        "data = open('{file}', 'rb').read(); print(data[data.index(b'swtpm-localca'):][:300].hex())"
    );
    node.shell(&format!("python3 -c \"{find}\""))
}
