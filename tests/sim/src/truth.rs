//! The true state of the cluster, from the models. It does not pass through the code that is checked.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use trilith_cluster::fencing::{Fence, Hold};
use trilith_cluster::records::TREE;
use trilith_cluster::rollout::readiness::Watch;
use trilith_cluster::rollout::{NodeUpgrade, Request};
use trilith_cluster::shutdown::site::Shutdown;
use trilith_cluster::vms::{NodeVms, Vm, Volumes};
use trilith_config::cluster_file::NetworkName;
use trilith_node::render::rollout::settings::TREE as ROLLOUT;
use trilith_types::names::{NodeId, VmId};
use trilith_types::vms::Power;

use crate::faults::{self, Present};
use crate::world::network::Route;
use crate::world::server::Server;
use crate::world::{State, world};
use crate::{ceph, keeper, node, zookeeper};

/// The delay of packets from which keepers may miss each other.
const LATE: Duration = Duration::from_millis(100);

/// The committed entries of ZooKeeper.
#[derive(Debug, Clone, Default)]
pub(crate) struct Records {
    pub(crate) entries: BTreeMap<String, Vec<u8>>,
    /// The VMs, by their IDs.
    pub(crate) vms: BTreeMap<VmId, Vm>,
    pub(crate) reports: BTreeMap<NodeId, NodeVms>,
    pub(crate) fences: BTreeMap<NodeId, Fence>,
    pub(crate) drained: BTreeSet<NodeId>,
    pub(crate) hold: Option<Hold>,
    pub(crate) shutdown: Option<Shutdown>,
    /// The node whose controller has the lock.
    pub(crate) decider: Option<NodeId>,
    pub(crate) rollout: Option<Request>,
    pub(crate) watch: Option<Watch>,
    /// The node that the rollout upgrades now.
    pub(crate) upgrading: Option<NodeId>,
}

/// The cluster at one moment.
#[derive(Debug, Clone, Default)]
pub(crate) struct Truth {
    pub(crate) now: Duration,
    pub(crate) nodes: BTreeMap<NodeId, Node>,
    pub(crate) records: Arc<Records>,
    /// The VMs whose CPUs run, with their nodes.
    pub(crate) executing: BTreeMap<VmId, NodeId>,
    pub(crate) has_primary: bool,
    /// Whether ZooKeeper and Ceph's monitors have their quorums.
    pub(crate) has_quorums: bool,
    pub(crate) is_held: bool,
    pub(crate) faults: Present,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Node {
    pub(crate) reach: Reach,
    /// The ID of its boot; `None`: it is down.
    pub(crate) boot: Option<String>,
}

/// The contact between the keeper of a node and those of the coordinators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    /// Most coordinators have it on both networks, without a delay.
    Good,
    /// The coordinators may or may not miss the node.
    Doubtful,
    /// No request arrives at another coordinator.
    Isolated,
}

/// The records, which are parsed once for each transaction.
pub(crate) fn records() -> Arc<Records> {
    let (cache, number) =
        (world().model::<State<Option<(i64, Arc<Records>)>>>(), zookeeper::transaction());
    if let Some((_, known)) = cache.with(|it| it.clone()).filter(|(known, _)| *known == number) {
        return known;
    }
    let new = Arc::new(Records::read());
    cache.with(|it| *it = Some((number, Arc::clone(&new))));
    new
}

/// Whether the record of a VM requires it to run.
pub(crate) fn should_run(vm: &Vm) -> bool {
    let restarts = vm.history.stop.as_ref().is_some_and(|stop| stop.restart);
    vm.volumes != Volumes::Deleted && (vm.power == Power::On || restarts)
}

impl Records {
    fn read() -> Self {
        let all = Self { entries: zookeeper::entries(), ..Self::default() };
        let upgrade: Option<NodeUpgrade> = all.get(&format!("{ROLLOUT}/turn"));
        Self {
            vms: all.folder::<Vm>("records").map(|vm| (vm.id.clone(), vm)).collect(),
            reports: all.of_nodes("nodes"),
            fences: all.of_nodes("fences"),
            drained: all.get(&format!("{TREE}/drained")).unwrap_or_default(),
            hold: all.get(&format!("{TREE}/hold")),
            shutdown: all.get(&format!("{TREE}/shutdown")),
            decider: all.get(&format!("{TREE}/lock")),
            rollout: all.get(&format!("{ROLLOUT}/wish")),
            watch: all.get(&format!("{ROLLOUT}/watch")),
            upgrading: upgrade.map(|it| it.node),
            entries: all.entries,
        }
    }

    fn get<T: DeserializeOwned>(&self, path: &str) -> Option<T> {
        serde_json::from_slice(self.entries.get(path)?).ok()
    }

    fn of_nodes<T: DeserializeOwned>(&self, folder: &str) -> BTreeMap<NodeId, T> {
        let read = |id: &NodeId| Some((*id, self.get(&format!("{TREE}/{folder}/{id}"))?));
        world().servers.keys().filter_map(read).collect()
    }

    /// The entries in a folder of the tree of VMs.
    pub(crate) fn folder<T: DeserializeOwned>(&self, name: &str) -> impl Iterator<Item = T> {
        let below = self.entries.range(format!("{TREE}/{name}/")..format!("{TREE}/{name}0"));
        below.filter_map(|(_, data)| serde_json::from_slice(data).ok())
    }

    /// The VM with this number in a plan.
    pub(crate) fn vm(&self, number: u16) -> Option<&Vm> {
        let name = format!("vm{number}");
        self.vms.values().find(|vm| vm.name.as_str() == name)
    }

    /// Whether a hold may be in force, by the clock of any server.
    pub(crate) fn is_held(&self) -> bool {
        let world = world();
        let earliest = world.servers.values().map(|server| server.system_time().as_secs()).min();
        self.hold.as_ref().is_some_and(|hold| Some(hold.until) > earliest)
    }

    /// Whether a node has reported its shutdown.
    pub(crate) fn is_stopping(&self, node: NodeId) -> bool {
        self.reports.get(&node).is_some_and(|report| report.stopping.is_some())
    }
}

impl Truth {
    pub(crate) fn read() -> Self {
        let (world, records) = (world(), records());
        let state = |server: &Arc<Server>| {
            let boot = server.is_up().then(|| server.boot_id());
            (server.id, Node { reach: reach(server), boot })
        };
        Self {
            now: world.elapsed(),
            nodes: world.servers.values().map(state).collect(),
            executing: node::vms::executing(),
            has_primary: !primaries().is_empty(),
            has_quorums: zookeeper::has_quorum() && ceph::has_quorum(),
            is_held: records.is_held() || records.shutdown.is_some(),
            faults: faults::present(),
            records,
        }
    }
}

/// The nodes that answer at the floating address.
pub(crate) fn primaries() -> Vec<NodeId> {
    world()
        .config
        .coordinator_nodes()
        .map(|it| it.id)
        .filter(|id| keeper::holds_floating(*id))
        .collect()
}

fn reach(server: &Server) -> Reach {
    let has_keeper = |server: &Server| server.process("keeper").is_some_and(|it| it.is_running());
    if !has_keeper(server) {
        return Reach::Isolated;
    }
    let (world, mut all, mut good, mut is_heard) = (world(), 0, 0, false);
    for other in world.servers.values().filter(|other| other.is_coordinator) {
        let networks = [NetworkName::Cluster, NetworkName::Storage];
        let routes = networks.map(|network| Route { from: server.id, to: other.id, network });
        let is_quick = |route| world.network.delay(route).is_some_and(|delay| delay < LATE);
        all += 1;
        good += u8::from(
            has_keeper(other) && routes.iter().all(|it| is_quick(*it) && is_quick(it.back())),
        );
        is_heard |=
            other.id != server.id && routes.iter().any(|it| world.network.delay(*it).is_some());
    }
    match (2 * good > all, is_heard) {
        (true, _) => Reach::Good,
        (false, true) => Reach::Doubtful,
        (false, false) => Reach::Isolated,
    }
}
