//! The services that the coordinators form together, and the data in Ceph.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_node::ceph::Ceph;
use trilith_node::ceph::groups::is_serving;
use trilith_node::ceph::pools::Pools;
use trilith_node::patroni::Patroni;
use trilith_node::zookeeper::ZooKeeper;
use trilith_types::names::{NodeId, NodeName};
use trilith_types::status::values::{Share, Space};
use trilith_types::status::{MemberState, ServiceRole};
use trilith_types::subject::Subject as _;

use super::{Answers, Asked};
use crate::rollout::monitors::is_whole;

/// A service that the coordinators form together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[schema(as = QuorumService)]
#[serde(rename_all = "kebab-case")]
pub enum Service {
    /// The ZooKeeper ensemble.
    Zookeeper,
    /// Ceph's monitors.
    CephMonitors,
    /// Postgres, by Patroni.
    Postgres,
}

/// The state of such a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Quorum {
    /// The service.
    pub service: Service,
    /// Whether it works.
    pub state: QuorumState,
    /// The coordinator that leads it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub leader: Option<NodeName>,
    /// The state of each member.
    #[schema(value_type = BTreeMap<String, String>)]
    pub members: BTreeMap<NodeName, MemberState>,
}

/// Whether a service works.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum QuorumState {
    /// All members serve.
    Whole,
    /// It works, and some members do not serve.
    Short,
    /// It does not work: there is no leader, or no majority.
    Lost,
    /// No coordinator answers.
    Unknown,
}

/// The data in Ceph.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Storage {
    /// The node that reports it.
    #[schema(value_type = String)]
    pub reporter: NodeName,
    /// The state of the data.
    pub data: DataState,
    /// The number of placement groups in that state; 0 if all data is whole.
    pub groups: u64,
    /// Whether no manager is active. `data`, `groups` and `space` are then the last values that a manager has seen.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outdated: bool,
    /// The OSDs that are up.
    pub osds: Share,
    /// The space on all OSDs; `None`: an older release does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub space: Option<Space>,
}

/// The state of the data in Ceph.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DataState {
    /// All data has all of its copies.
    Whole,
    /// All data is available, and some lacks copies.
    LacksCopies,
    /// Some data cannot be read or written.
    Unavailable,
}

impl Service {
    /// All services, in the order in which they depend on each other.
    const ALL: [Self; 3] = [Self::Zookeeper, Self::CephMonitors, Self::Postgres];

    /// The name for people.
    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Zookeeper => "ZooKeeper",
            Self::CephMonitors => "Ceph",
            Self::Postgres => "Postgres",
        }
    }

    /// The name of its subject in the status of a node.
    fn subject(self) -> &'static str {
        match self {
            Self::Zookeeper => ZooKeeper::NAME,
            Self::CephMonitors => Ceph::NAME,
            Self::Postgres => Patroni::NAME,
        }
    }

    /// The number of members that must serve.
    fn needs(self, members: usize) -> usize {
        match self {
            Self::Zookeeper | Self::CephMonitors => members / 2 + 1,
            // ZooKeeper elects the leader.
            Self::Postgres => 1,
        }
    }
}

impl Quorum {
    /// The members that serve.
    pub(super) fn serving(&self) -> usize {
        self.members.values().filter(|state| serves(state)).count()
    }

    /// The members that do not serve.
    pub(super) fn missing(&self) -> impl Iterator<Item = &NodeName> {
        self.members.iter().filter(|(_, state)| !serves(state)).map(|(name, _)| name)
    }

    /// Whether the service stops when this node fails.
    pub(super) fn needs(&self, node: &NodeName) -> bool {
        self.members.get(node).is_some_and(serves)
            && self.serving() <= self.service.needs(self.members.len())
    }

    /// Whether the service stops when one more member fails.
    pub(super) fn is_last_majority(&self) -> bool {
        self.state == QuorumState::Short && self.serving() == self.service.needs(self.members.len())
    }
}

/// Derives the state of all services.
pub(super) fn quorums(answers: &Answers) -> Vec<Quorum> {
    Service::ALL.map(|service| quorum(service, answers)).into()
}

fn quorum(service: Service, answers: &Answers) -> Quorum {
    let runs =
        |asked: &&Asked| asked.coordinator && !(asked.witness && service == Service::Postgres);
    let survivors = super::survivors::coordinators(answers);
    let remains = |id: &NodeId| survivors.as_ref().is_none_or(|ids| ids.contains(id));
    let nodes = || answers.nodes.iter().filter(|(id, _)| remains(id));
    let coordinators = || nodes().map(|(_, asked)| asked).filter(runs);
    let member = |asked: &Asked| (asked.name.clone(), member(answers, service.subject(), asked));
    let members: BTreeMap<NodeName, MemberState> = coordinators().map(member).collect();
    let leads = |state: &MemberState| *state == MemberState::Serves(ServiceRole::Leader);
    let leader = members.iter().find(|(_, state)| leads(state)).map(|(name, _)| name.clone());
    let serving = members.values().filter(|state| serves(state)).count();
    let state = if !coordinators().any(|asked| asked.status().is_some()) {
        QuorumState::Unknown
    } else if leader.is_none() || serving < service.needs(members.len()) {
        QuorumState::Lost
    } else if serving < members.len() {
        QuorumState::Short
    } else {
        QuorumState::Whole
    };
    Quorum { service, state, leader, members }
}

/// The state of one member: its own report, or else that of another coordinator. The best of those
/// counts, because a coordinator that lost its connections takes all others for silent.
fn member(answers: &Answers, subject: &str, asked: &Asked) -> MemberState {
    let name = asked.name.as_str();
    let report = |by: &Asked| by.status()?.values(subject)?.members.get(name).cloned();
    if let Some(own) = report(asked) {
        return own;
    }
    let mut others: Vec<MemberState> = answers.nodes.values().filter_map(report).collect();
    others.sort_by_key(|state| !serves(state));
    others.into_iter().next().unwrap_or(MemberState::NoAnswer)
}

fn serves(state: &MemberState) -> bool {
    use ServiceRole::{Follower, Leader, Peon, Replica, SyncStandby};
    matches!(state, MemberState::Serves(Leader | Follower | Peon | Replica | SyncStandby))
}

/// Whether Ceph reports that no manager is active. The states of its placement groups are then old, or missing.
pub(super) fn lacks_manager(answers: &Answers) -> bool {
    let managers =
        |asked: &Asked| Some(asked.status()?.values(Pools::NAME)?.ceph.as_ref()?.managers);
    let viewed = answers.view.as_ref().and_then(|view| view.health.ceph.as_ref());
    viewed.is_some_and(|it| it.lacks_manager)
        || answers.nodes.values().find_map(managers).is_some_and(|it| it.of == 0)
}

/// Reads the state of the data from the node whose monitor leads. Only that node reports it.
pub(super) fn storage(answers: &Answers) -> Option<Storage> {
    let report = |asked: &Asked| {
        let ceph = asked.status()?.values(Pools::NAME)?.ceph.as_ref()?;
        let count = |counts: fn(&str) -> bool| -> u64 {
            let groups = ceph.placement_groups.iter();
            groups.filter(|(state, _)| counts(state)).map(|(_, count)| count).sum()
        };
        // The states come from the OSDs, so the last ones stay when no OSD is up.
        let away =
            if ceph.osds.of == 0 { count(|_| true) } else { count(|state| !is_serving(state)) };
        let (data, groups) = match (away, count(|state| !is_whole(state))) {
            (0, 0) => (DataState::Whole, 0),
            (0, groups) => (DataState::LacksCopies, groups),
            (groups, _) => (DataState::Unavailable, groups),
        };
        let (reporter, outdated) = (asked.name.clone(), lacks_manager(answers));
        Some(Storage { reporter, data, groups, outdated, osds: ceph.osds, space: ceph.space })
    };
    answers.nodes.values().find_map(report)
}
