//! Derives a node's parts of the cluster's services from its status, and the health of the cluster from the parts that
//! all nodes report.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use trilith_node::libvirt::Libvirt;
use trilith_node::render::rollout::settings::Commits;
use trilith_node::{ceph, patroni, zookeeper};
use trilith_types::names::NodeId;
use trilith_types::status::hosting::Hosting;
use trilith_types::status::{Details, NodeStatus, ServiceRole, SubjectStatus};
use trilith_types::subject::Subject as _;

use super::Health;
use super::health::{Ceph, Database, Patroni, Server};
use super::node_report::{Leads, Member};

/// A ZooKeeper follower counts as up to date within this many transactions: the leader is asked a moment later than the
/// follower, so a small lag is normal.
const BEHIND: u64 = 1000;

/// A node's own parts of the cluster's services.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Parts {
    /// The node's ZooKeeper server, if it has a vote and serves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zookeeper: Option<Server>,
    /// Whether the node's Ceph monitor is in quorum.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub monitor: bool,
    /// The node's Patroni member, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub database: Option<Database>,
    /// Whether that member reports that Patroni is paused.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// Services whose part on this node restarts or waits for the restart lock, with a text that tells which of both
    /// ([`trilith_node::quorum::restart_lock`]).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub restarts: BTreeMap<String, String>,
    /// Services whose role on the node is unknown to this release, with that role: whether such a service is healthy
    /// cannot be decided.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unclear: BTreeMap<String, String>,
    /// The number of running VMs; `None`: libvirt does not answer.
    #[serde(rename = "machines", skip_serializing_if = "Option::is_none")]
    pub vms: Option<u32>,
    /// The VMs of the node and its room for more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hosting: Option<Hosting>,
}

impl Parts {
    /// Derives the parts and the services that the node leads from the status that its agent reports.
    pub fn of(status: &NodeStatus) -> (Self, BTreeSet<Leads>) {
        let nothing = Details::default();
        let details =
            |subject: &str| status.subjects.get(subject).map_or(&nothing, |it| &it.details);
        let keeper = details(zookeeper::ZooKeeper::NAME);
        let monitor = details(ceph::Ceph::NAME);
        let database = details(patroni::Patroni::NAME);
        let libvirt = details(Libvirt::NAME);
        let values = database.values.as_ref();
        let coordinates = values.is_some_and(|values| !values.members.is_empty());
        let postgres = values.and_then(|values| values.postgres.as_ref());
        let daemon = libvirt.values.as_ref().and_then(|values| values.libvirt.as_ref());
        let quorums = [
            (Leads::Zookeeper, zookeeper::ZooKeeper::NAME, keeper),
            (Leads::Monitors, ceph::Ceph::NAME, monitor),
            (Leads::Patroni, patroni::Patroni::NAME, database),
        ];
        let parts = Self {
            zookeeper: server(keeper),
            monitor: matches!(monitor.role, Some(ServiceRole::Leader | ServiceRole::Peon)),
            database: coordinates.then(|| member(database)),
            paused: postgres.is_some_and(|postgres| postgres.paused),
            restarts: restarts(status),
            unclear: quorums.iter().filter_map(|(_, name, it)| unclear(name, it)).collect(),
            vms: daemon.map(|daemon| daemon.running_vms),
            hosting: libvirt.hosting.clone(),
        };
        let leads = quorums.into_iter().filter(|(.., it)| it.leads());
        (parts, leads.map(|(what, ..)| what).collect())
    }
}

/// The service and its role, if this release does not know the role.
fn unclear(service: &str, details: &Details) -> Option<(String, String)> {
    let role = details.role.as_ref().filter(|role| !role.is_known())?;
    Some((service.to_owned(), role.to_string()))
}

/// The services whose part on the node restarts or waits to restart, from its request for the restart lock until that
/// part works again. A vote for another node is no request.
fn restarts(status: &NodeStatus) -> BTreeMap<String, String> {
    let restart = |(name, subject): (&String, &SubjectStatus)| {
        let lock = subject.details.restart_lock.filter(|lock| lock.asks.is_some() || lock.holds)?;
        Some((name.clone(), lock.word()?))
    };
    status.subjects.iter().filter_map(restart).collect()
}

/// The node's ZooKeeper server, if it has a vote and serves.
fn server(details: &Details) -> Option<Server> {
    match (details.role.as_ref()?, &details.lag) {
        (ServiceRole::Leader, _) => Some(Server::Leader),
        (ServiceRole::Follower, Some(lag)) if lag.behind > BEHIND => Some(Server::Behind),
        (ServiceRole::Follower, _) => Some(Server::Follower),
        _ => None,
    }
}

fn member(details: &Details) -> Database {
    match (&details.role, &details.lag) {
        (Some(ServiceRole::Leader), _) => Database::Leader,
        (Some(ServiceRole::SyncStandby), _) => Database::Synchronous,
        // Rounded down to whole MiB, so that the report does not change with every commit.
        (Some(ServiceRole::Replica), Some(lag)) => Database::Streams(lag.behind >> 20 << 20),
        (_, _) => Database::Away,
    }
}

impl Health {
    /// Derives the cluster's health from the reports of all nodes that answer. `ceph` is what the monitors answered
    /// this node. [`super::View::with_vms`] adds the VMs.
    pub fn of(nodes: &BTreeMap<NodeId, Member>, ceph: Option<Ceph>, commits: Commits) -> Self {
        let heard = || {
            let answering = nodes.iter().filter(|(_, member)| member.silent.is_none());
            answering.filter_map(|(id, member)| Some((*id, &member.report.as_ref()?.parts)))
        };
        let quorum: BTreeSet<NodeId> =
            heard().filter(|(_, parts)| parts.monitor).map(|(id, _)| id).collect();
        let members: BTreeMap<NodeId, Database> =
            heard().filter_map(|(id, parts)| Some((id, parts.database?))).collect();
        let Commits { synchronous, max_lag } = commits;
        let paused = heard().any(|(_, parts)| parts.paused);
        let patroni = Patroni { paused, synchronous, max_lag, members };
        Self {
            zookeeper: heard().filter_map(|(id, parts)| Some((id, parts.zookeeper?))).collect(),
            // The quorum that the monitors report is newer than the reports of the nodes.
            ceph: ceph.map(
                |ceph| {
                    if ceph.quorum.is_empty() { Ceph { quorum, ..ceph } } else { ceph }
                },
            ),
            patroni: (!patroni.members.is_empty()).then_some(patroni),
            ..Self::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use trilith_types::status::restart_lock::{LockState, Vote};
    use trilith_types::status::{Lag, MemberState, Values, values};
    use trilith_types::yaml;

    fn subject(details: Details) -> SubjectStatus {
        SubjectStatus { details, ..SubjectStatus::waiting("nothing", 0) }
    }

    fn hosting() -> Hosting {
        Hosting { cpus: 8, room: 1 << 30, ..Hosting::default() }
    }

    fn status(role: [&str; 3], lag: Option<u64>) -> NodeStatus {
        let [keeper, monitor, database] = role.map(|role| Some(ServiceRole::from(role)));
        let unit = |behind: u64| Lag { behind, unit: "bytes".into() };
        let members = [("n1".to_owned(), MemberState::Serves(ServiceRole::Leader))].into();
        let members = Details::of(Values { members, ..Values::default() });
        let libvirt = Some(values::Libvirt { running_vms: 3, ..values::Libvirt::default() });
        let libvirt = Details::of(Values { libvirt, ..Values::default() });
        let parts = [
            ("zookeeper", Details { role: keeper, lag: lag.map(unit), ..Details::default() }),
            ("ceph", Details { role: monitor, ..Details::default() }),
            ("patroni", Details { role: database, lag: lag.map(unit), ..members }),
            ("libvirt", Details { hosting: Some(hosting()), ..libvirt }),
        ];
        let subjects = parts.map(|(name, it)| (name.to_owned(), subject(it))).into();
        NodeStatus { subjects, ..NodeStatus::new("1".into()) }
    }

    #[test]
    fn quorum_comes_from_the_monitors_before_the_nodes_reports() {
        let id = |n: u16| NodeId::try_from(n).unwrap();
        let member =
            "{name: n1, word: {running: '1', proven: true, boot: b, parts: {monitor: true}}}";
        let nodes = [(id(1), yaml::from_str(member).unwrap())].into();
        let quorum = |told: BTreeSet<NodeId>| {
            let ceph = Ceph { quorum: told, ..Ceph::default() };
            Health::of(&nodes, Some(ceph), Commits::default()).ceph.unwrap().quorum
        };
        assert_eq!(quorum([id(2), id(3)].into()), [id(2), id(3)].into());
        assert_eq!(quorum(BTreeSet::new()), [id(1)].into(), "from the nodes' reports");
    }

    #[test]
    fn services_that_restart_or_wait_for_the_restart_lock_are_reported() {
        let vote = |n: u16| Some(Vote { node: NodeId::try_from(n).unwrap(), request: 7 });
        let told = |asks, vote, holds| {
            let mut status = status(["leader", "leader", "leader"], None);
            let lock = Some(LockState { asks, vote, holds });
            status.subjects.get_mut("ceph").unwrap().details.restart_lock = lock;
            Parts::of(&status).0.restarts.get("ceph").cloned()
        };
        assert_eq!(told(None, None, false), None);
        assert_eq!(told(None, vote(2), false), None, "a vote for another node");
        assert_eq!(told(Some(7), vote(1), false).as_deref(), Some("waits to restart"));
        assert_eq!(told(Some(7), vote(1), true).as_deref(), Some("restarts"));
        assert_eq!(
            told(None, None, true).as_deref(),
            Some("restarts"),
            "the request was lost in a restart"
        );
    }

    #[test]
    fn parts_are_derived_from_a_status() {
        let (parts, leads) = Parts::of(&status(["leader", "leader", "leader"], None));
        assert_eq!(leads, [Leads::Zookeeper, Leads::Monitors, Leads::Patroni].into());
        let expected = Parts {
            zookeeper: Some(Server::Leader),
            monitor: true,
            database: Some(Database::Leader),
            paused: false,
            restarts: BTreeMap::new(),
            unclear: BTreeMap::new(),
            vms: Some(3),
            hosting: Some(hosting()),
        };
        assert_eq!(parts, expected);
        let (parts, leads) = Parts::of(&status(["follower", "peon", "replica"], Some(1_500_000)));
        assert!(leads.is_empty());
        assert_eq!(
            (parts.zookeeper, parts.database),
            (Some(Server::Behind), Some(Database::Streams(1 << 20)))
        );
        let (parts, _) = Parts::of(&status(["follower", "peon", "sync standby"], Some(1)));
        assert_eq!(
            (parts.zookeeper, parts.database),
            (Some(Server::Follower), Some(Database::Synchronous))
        );
        assert_eq!(Parts::of(&NodeStatus::new("1".into())), (Parts::default(), BTreeSet::new()));
    }

    #[test]
    fn role_that_is_unknown_counts_as_no_part_and_is_reported() {
        let (parts, leads) = Parts::of(&status(["read-only", "arbiter", "standby_leader"], None));
        assert!(leads.is_empty());
        let seen = (parts.zookeeper, parts.monitor, parts.database);
        assert_eq!(seen, (None, false, Some(Database::Away)));
        let unclear: Vec<_> = parts.unclear.values().map(String::as_str).collect();
        assert_eq!(unclear, ["arbiter", "standby_leader", "read-only"]);
    }

    #[test]
    fn texts_for_people_are_not_read() {
        let mut libvirt = SubjectStatus::waiting("", 0);
        libvirt.state = trilith_types::status::State::Converged;
        libvirt.details = serde_json::from_value(serde_json::json!({
            "values": {},
            "more": {"machines": "0 running, 0 defined", "libvirt": "1", "qemu": "1"},
        }))
        .unwrap();
        let subjects = [("libvirt".to_owned(), libvirt)].into();
        let status = NodeStatus { subjects, ..NodeStatus::new("1".into()) };
        assert_eq!(Parts::of(&status).0.vms, None);
    }
}
