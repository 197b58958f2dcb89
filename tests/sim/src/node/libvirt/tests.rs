use anyhow::{Error, Result};
use trilith_node::vms::live::Action;

use super::*;
use crate::cluster::config;
use crate::contract::libvirt::{Operation, UUID, check, definition};
use crate::world::simulate;

pub(super) fn vm() -> VmId {
    UUID.to_owned().try_into().unwrap()
}

/// Switches all servers on, and waits until they have booted.
pub(super) async fn boot() {
    for server in world().servers.values() {
        server.power_on();
    }
    sleep(Duration::from_secs(20)).await;
}

async fn carry_out(libvirt: &Libvirt, operation: Operation) -> Answer<()> {
    let change = |action| libvirt.call(|it| it.change(vm(), action, Done::default()));
    match operation {
        Operation::Start => libvirt.call(|it| it.start(vm(), definition())).await?,
        Operation::Suspend => change(Action::Suspend).await?,
        Operation::Resume => change(Action::Resume).await?,
        Operation::Shutdown => libvirt.call(|it| it.shutdown(vm())).await?,
        Operation::Destroy => libvirt.call(|it| it.destroy(vm())).await?,
        Operation::Undefine => libvirt.undefine(vm()).await?,
        Operation::Kill => libvirt.end(&vm(), Why::Killed),
        Operation::Restart => libvirt.daemon().await.kill(),
    }
    Ok(())
}

async fn state(libvirt: &Libvirt) -> Result<String> {
    let all = libvirt.list().await.map_err(Error::msg)?;
    let state = match all.get(&vm()).map(|it| it.run) {
        None => "missing",
        Some(Run::Running) => "running",
        Some(Run::Suspended) => "paused (user)",
        Some(Run::Off(Ended::Stopped)) => "shut off (destroyed)",
        Some(Run::Off(Ended::Crashed)) => "shut off (crashed)",
        Some(Run::Off(Ended::Unknown)) => "shut off (unknown)",
        Some(other) => return Ok(format!("{other:?}")),
    };
    Ok(state.to_owned())
}

#[test]
fn the_model_keeps_the_contract() -> Result<()> {
    simulate(config(1), 1, async || {
        boot().await;
        let libvirt = Libvirt::of(NodeId::try_from(1_u16).unwrap());
        let run =
            async |operation: Operation| carry_out(&libvirt, operation).await.map_err(Error::msg);
        check(run, async || state(&libvirt).await).await
    })?
}
