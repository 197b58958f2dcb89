//! Finds out when the ports are open at which VMs count as ready. Every coordinator does this, because a node without a
//! bridge cannot reach its own VMs.

use std::collections::BTreeMap;
use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::{interval, timeout};
use trilith_cluster::vms::Vm;
use trilith_host::net::connect_tcp;
use trilith_host::task::JoinSet;
use trilith_types::names::VmId;

/// The time between two attempts to connect, and their time limit.
const PERIOD: Duration = Duration::from_secs(2);

/// The port of a VM in one of its starts.
type Port = (VmId, u64, SocketAddr);

/// The attempts. They end with this value.
#[derive(Default)]
pub(super) struct Ports {
    tasks: JoinSet<()>,
    /// The task of each port, which ends when the port is open.
    all: BTreeMap<Port, AbortHandle>,
}

impl Ports {
    /// Follows the records, and returns the start of each VM whose port was open in it.
    pub(super) fn update(&mut self, vms: &BTreeMap<VmId, Vm>) -> BTreeMap<VmId, u64> {
        let port =
            |vm: &Vm| Some((vm.id.clone(), vm.place.start.as_ref()?.number, vm.spec.startup.port?));
        let mut old = std::mem::take(&mut self.all);
        for port in vms.values().filter_map(port) {
            let task = old.remove(&port).unwrap_or_else(|| self.tasks.spawn(until_open(port.2)));
            self.all.insert(port, task);
        }
        old.values().for_each(AbortHandle::abort);
        let open = self.all.iter().filter(|(_, task)| task.is_finished());
        open.map(|((vm, start, _), _)| (vm.clone(), *start)).collect()
    }

    /// Waits until a task has ended. Cancel-safe.
    pub(super) async fn opened(&mut self) {
        if self.tasks.join_next().await.is_none() {
            pending::<()>().await;
        }
    }
}

async fn until_open(address: SocketAddr) {
    let mut attempts = interval(PERIOD);
    loop {
        attempts.tick().await;
        if matches!(timeout(PERIOD, connect_tcp(address)).await, Ok(Ok(_))) {
            return;
        }
    }
}
