//! Checks the members of load balancers that are on this node.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use tokio::net::TcpSocket;
use tokio::sync::Notify;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{interval, timeout};
use trilith_node::vm_networks::Check;
use trilith_types::names::{MacAddr, NetName};
use trilith_types::networks::Named;

/// The time between two probes, and their time limit.
const PERIOD: Duration = Duration::from_secs(2);
/// The number of failed probes in a row after which a member gets no more connections.
const FAILURES: u32 = 2;

/// All checks.
#[derive(Default)]
pub(crate) struct Health {
    all: BTreeMap<(NetName, MacAddr), Running>,
    changed: Rc<Notify>,
}

struct Running {
    probe: Option<(String, SocketAddr)>,
    is_healthy: Rc<Cell<bool>>,
    task: Option<JoinHandle<()>>,
}

impl Health {
    /// Runs exactly these checks.
    pub(crate) fn follow(&mut self, checks: BTreeMap<(NetName, MacAddr), Check>) {
        let mut old = std::mem::take(&mut self.all);
        for (key, check) in checks {
            let same = old.remove(&key).filter(|it| it.probe.is_some() && it.probe == check.probe);
            self.all.insert(key, same.unwrap_or_else(|| self.start(check)));
        }
    }

    fn start(&self, Check { probe, is_healthy }: Check) -> Running {
        let is_healthy = Rc::new(Cell::new(is_healthy));
        let run = |probe| spawn_local(run(probe, Rc::clone(&is_healthy), Rc::clone(&self.changed)));
        Running { task: probe.clone().map(run), probe, is_healthy }
    }

    /// Waits until a result has changed. Cancel-safe.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// The healthy ports of each load balancer.
    pub(crate) fn healthy(&self) -> Named<BTreeSet<MacAddr>> {
        let mut healthy = Named::<BTreeSet<MacAddr>>::new();
        for ((name, mac), _) in self.all.iter().filter(|(_, it)| it.is_healthy.get()) {
            healthy.entry(name.clone()).or_default().insert(*mac);
        }
        healthy
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.iter().for_each(JoinHandle::abort);
    }
}

async fn run(
    (vrf, address): (String, SocketAddr),
    is_healthy: Rc<Cell<bool>>,
    changed: Rc<Notify>,
) {
    let (mut ticks, mut failures) = (interval(PERIOD), 0);
    loop {
        ticks.tick().await;
        let is_open = matches!(timeout(PERIOD, connect(&vrf, address)).await, Ok(Ok(())));
        failures = if is_open { 0 } else { FAILURES.min(failures + 1) };
        if (is_open || failures == FAILURES) && is_healthy.replace(is_open) != is_open {
            changed.notify_one();
        }
    }
}

async fn connect(vrf: &str, address: SocketAddr) -> io::Result<()> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.bind_device(Some(vrf.as_bytes()))?;
    socket.connect(address).await.map(drop)
}
