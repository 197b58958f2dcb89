//! Links, services, quorums and peers of a node, derived from its agent's status.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use trilith_types::status::values::{BgpState, Osd, OsdState, Session};
use trilith_types::status::{
    Details, FaultNames, NodeStatus, ServiceRole, State, SubjectStatus, Values,
};

/// Links, services, quorums and peers of a node that work.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Parts {
    /// Name of the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Links with carrier, by their kernel names.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub links: BTreeSet<String>,
    /// Objects of the `network` subject with problems although no step was left; `None`: steps were left.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub network: Option<BTreeSet<String>>,
    /// The same for the `services` subject.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub services: Option<BTreeSet<String>>,
    /// The known faults of these two subjects if steps were left. They are kept apart, because older releases accept no
    /// failing step in a subject that has a value above.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unfinished: BTreeMap<String, FaultNames>,
    /// Role in the ZooKeeper ensemble.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zookeeper: Option<ServiceRole>,
    /// Role of the node's monitor in the Ceph quorum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ceph: Option<ServiceRole>,
    /// Numbers of the node's OSDs that are up.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub osds: BTreeSet<String>,
    /// Role in the Patroni cluster: the leader, or a streaming replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub patroni: Option<ServiceRole>,
    /// Neighbours with an established BGP session.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub bgp: BTreeSet<String>,
    /// Whether libvirt answers.
    pub libvirt: bool,
    /// Whether VMs run under KVM.
    pub kvm: bool,
    /// Nodes whose agents answer.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub peers: BTreeSet<String>,
}

/// State of a physical link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Link {
    /// Up and connected.
    Carrier,
    /// Up and not connected.
    NoCarrier,
    /// Not up, so that its carrier is unknown.
    Down,
}

/// The present state of a node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Now {
    /// Status from the agent.
    #[serde(default)]
    pub status: Option<NodeStatus>,
    /// Why the agent does not answer.
    #[serde(default)]
    pub silent: Option<String>,
    /// Physical links by their kernel names.
    #[serde(default)]
    pub links: BTreeMap<String, Link>,
    /// Whether all units of this boot have started.
    #[serde(default)]
    pub booted: bool,
}

impl Parts {
    /// Derives the working parts from the agent's status and the kernel's links.
    pub fn of(status: &NodeStatus, links: &BTreeMap<String, Link>) -> Self {
        let subject = |name: &str| status.subjects.get(name);
        let details = |name: &str| subject(name).and_then(known);
        let values = |name: &str| details(name)?.values.as_ref();
        // A role that this release does not know counts as none.
        let role = |name: &str| details(name)?.role.clone().filter(ServiceRole::is_known);
        let libvirt = values("libvirt");
        let established = |(name, session): (&String, &Session)| {
            (session.state == BgpState::Established).then(|| name.clone())
        };
        let answers = |(name, peer): (&String, &trilith_types::status::PeerStatus)| {
            peer.silent.is_none().then(|| name.clone())
        };
        let unfinished = |name: &str| {
            let faults = subject(name).filter(|it| !it.state.is_settled())?.faults()?;
            Some((name.to_owned(), faults.names()))
        };
        let connected = links.iter().filter(|(_, link)| **link == Link::Carrier);
        Self {
            node: status.node.as_ref().map(|node| node.name.clone()),
            links: connected.map(|(name, _)| name.clone()).collect(),
            network: subject("network").and_then(troubled),
            services: subject("services").and_then(troubled),
            unfinished: ["network", "services"].into_iter().filter_map(unfinished).collect(),
            zookeeper: role("zookeeper"),
            ceph: role("ceph"),
            osds: values("osds").map_or_default(osds),
            patroni: role("patroni"),
            bgp: values("frr")
                .map_or_default(|it| it.sessions.iter().filter_map(established).collect()),
            libvirt: libvirt.is_some_and(|it| it.libvirt.is_some()),
            kvm: libvirt.and_then(|it| it.kvm.as_ref()).is_some_and(|kvm| kvm.works),
            peers: status.peers.iter().filter_map(answers).collect(),
        }
    }
}

/// Details of the last observation. After a failed observation they are outdated, and the result is `None`.
fn known(subject: &SubjectStatus) -> Option<&Details> {
    match subject.state {
        State::Waiting { .. } | State::Retry { .. } => None,
        State::Running | State::Converged | State::Degraded { .. } => Some(&subject.details),
    }
}

/// Objects with problems, in a subject without steps left.
fn troubled(subject: &SubjectStatus) -> Option<BTreeSet<String>> {
    Some(subject.faults().filter(|_| subject.state.is_settled())?.names().problems)
}

/// The OSDs that are up, by number, because the name of a disk can change.
fn osds(values: &Values) -> BTreeSet<String> {
    let active = |osd: &&Osd| osd.state == Some(OsdState::Active);
    values.osds.iter().filter(active).map(|osd| osd.number.to_string()).collect()
}
