//! The contract of libvirt, with `virsh` on a node.

use anyhow::Result;
use tokio::runtime::Builder;
use trilith_sim::contract::libvirt::{Operation, check, definition};
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::{PATIENCE, start};

#[test]
fn libvirt_behaves_like_its_model() -> Result<()> {
    let lab = Lab::tied(&Spec { nodes: Some(3), ..Spec::sample()? })?;
    start(&lab, &lab.names())?;
    let node = lab.node("n1")?;
    node.until("libvirt answers", PATIENCE, || node.shell("virsh domcapabilities"))?;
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
        node.shell(command).map(drop)
    };
    let state = async || node.shell("virsh domstate --reason contract 2>/dev/null || echo missing");
    Builder::new_current_thread().enable_time().build()?.block_on(check(run, state))
}
