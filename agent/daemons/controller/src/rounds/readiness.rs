//! Probes the ports of VMs for a rollout, and carries out what [`trilith_cluster::rollout::readiness`] decides.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use trilith_cluster::rollout::readiness::{
    Baseline, Evidence, Port, Probe, Probes, Timers, Watch, baseline, ports, verdict,
};
use trilith_cluster::rollout::{Step, View};
use trilith_host::net::connect_tcp;
use trilith_host::task;

use super::Rounds;
use crate::rollout_store::Seen;

/// The pause between two attempts to connect, and their time limit.
const PERIOD: Duration = Duration::from_secs(3);

/// The probes and the timers of this node.
pub(super) struct Readiness {
    /// The last result of each port; `None`: there is none yet. A probe ends with its receiver.
    ports: BTreeMap<Port, watch::Receiver<Option<bool>>>,
    timers: Timers,
    /// The origin of the timers.
    began: Instant,
}

impl Readiness {
    pub(super) fn new() -> Self {
        Self { ports: BTreeMap::new(), timers: Timers::default(), began: Instant::now() }
    }

    /// Probes exactly these ports.
    fn follow(&mut self, ports: BTreeSet<Port>) {
        self.ports.retain(|port, _| ports.contains(port));
        for port in ports {
            self.ports.entry(port).or_insert_with_key(|port| start_probe(port.address));
        }
    }
}

fn start_probe(address: SocketAddr) -> watch::Receiver<Option<bool>> {
    let (sender, receiver) = watch::channel(None);
    task::spawn(async move {
        while !sender.is_closed() {
            let is_open = matches!(timeout(PERIOD, connect_tcp(address)).await, Ok(Ok(_)));
            sender.send_replace(Some(is_open));
            sleep(PERIOD).await;
        }
    });
    receiver
}

impl Rounds {
    /// Whether this node probes ports, and may decide about the VMs. Without the records, it knows no port and each VM
    /// would seem to be deleted, so other nodes must not wait for it.
    fn is_prober(&self) -> bool {
        let seat = self.settings.nodes.get(&self.settings.node);
        let has_records = self.settings.records.is_some() && self.requests.is_some();
        has_records && seat.is_some_and(|it| it.coordinator && !it.witness)
    }

    /// The results of this node; `None`: it takes no part in the probes.
    pub(super) fn probes(&self) -> Option<Probes> {
        let results = self.readiness.ports.iter().filter_map(|(port, result)| {
            let is_open = (*result.borrow())?;
            Some((port.vm.clone(), Probe { node: port.node, start: port.start, is_open }))
        });
        self.is_prober().then(|| results.collect())
    }

    /// Follows the ports that the rollout needs, and returns the watch if this node has to replace it.
    pub(super) fn look_at_vms(&mut self, seen: &Seen, view: &View) -> Option<Watch> {
        if !self.is_prober() {
            return None;
        }
        let records = self.records();
        self.readiness.follow(ports(view, &records));
        let evidence = Evidence::new(view, &records, &seen.probes);
        let now = self.readiness.began.elapsed().as_secs();
        verdict(self.settings.node, view, &evidence, &mut self.readiness.timers, now)
    }

    /// Decides whether this node has to record its ready VMs before a step.
    pub(super) fn baseline(&self, step: &Step, seen: &Seen, view: &View) -> Baseline {
        let records = self.records();
        let evidence = self.requests.is_some().then(|| Evidence::new(view, &records, &seen.probes));
        baseline(self.settings.node, step, view, evidence.as_ref())
    }
}
