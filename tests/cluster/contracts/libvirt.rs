//! The contract of libvirt, with `virsh` on a node.

use anyhow::Result;
use tokio::runtime::Builder;
use trilith_sim::contract::libvirt::{Operation, check, definition};
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::{PATIENCE, formed, start};

/// Prints the state of the VM. It fails if libvirt does not answer.
const STATE: &str = r"names=$(timeout 20 virsh list --all --name) || exit
case $names in *contract*) timeout 20 virsh domstate --reason contract ;; *) echo missing ;; esac";

#[test]
fn libvirt_behaves_like_its_model() -> Result<()> {
    let lab = Lab::tied(&Spec { nodes: Some(3), ..Spec::sample()? })?;
    start(&lab, &lab.names())?;
    // Until then the agent may restart libvirt, which forgets why a VM has ended.
    formed(&lab, &lab.names())?;
    let node = lab.node("n1")?;
    node.until("libvirt answers", PATIENCE, || node.shell("timeout 60 virsh domcapabilities"))?;
    node.shell(&format!("cat >/run/contract.xml <<'END'\n{}\nEND", definition()))?;
    let run = async |operation: Operation| {
        let command = match operation {
            Operation::Start => "virsh define /run/contract.xml && virsh start contract",
            Operation::Suspend => "virsh suspend contract",
            Operation::Resume => "virsh resume contract",
            Operation::Shutdown => "virsh shutdown contract",
            Operation::Destroy => "virsh destroy contract",
            Operation::Undefine => "virsh undefine contract",
            Operation::Kill => "kill -KILL $(cat /run/libvirt/qemu/contract.pid)",
            Operation::Restart => "systemctl restart libvirtd",
        };
        node.shell(&format!("timeout 120 sh -c '{command}'")).map(drop)
    };
    let state = async || node.shell(STATE);
    Builder::new_current_thread().enable_time().build()?.block_on(check(run, state))
}
