//! The state of the cluster's quorums, data and VMs, as needed to decide whether a node may restart.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use trilith_types::names::NodeId;

use super::majors::ceph::Versions;
use super::readiness::Watch;
use crate::keepers::Keepers;
use crate::vms::placement::rollout::Vms;

/// The state of all services. A service that does not answer is `None`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Health {
    /// Every ZooKeeper server that answers.
    pub zookeeper: BTreeMap<NodeId, Server>,
    /// Ceph.
    pub ceph: Option<Ceph>,
    /// Patroni.
    pub patroni: Option<Patroni>,
    /// The keepers, and open fences.
    #[serde(skip_serializing_if = "trilith_types::vms::is_default")]
    pub keepers: Keepers,
    /// The VMs that the rollout may restart, and that are not ready.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub starting: BTreeSet<trilith_types::names::VmName>,
    /// The VMs that must be ready again on the new release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watch: Option<Watch>,
    /// The nodes that lack common CPU features, with these.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub missing_features: BTreeMap<NodeId, trilith_types::vms::features::Features>,
    /// The VMs on each node whose libvirt answers.
    #[serde(rename = "machines")]
    pub vms: BTreeMap<NodeId, Vms>,
}

/// A ZooKeeper server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Server {
    /// It leads.
    Leader,
    /// It follows, and is up to date.
    Follower,
    /// It follows, and is not up to date yet.
    Behind,
}

/// The state of Ceph, from its monitors.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ceph {
    /// The monitors in quorum.
    pub quorum: BTreeSet<NodeId>,
    /// The number of OSDs of each host. Hosts without OSDs are left out.
    pub osds: BTreeMap<NodeId, u32>,
    /// Placement groups that are inactive or lack copies, by their state.
    pub unclean: BTreeMap<String, u64>,
    /// Whether no manager is active. The states of the placement groups are then the last ones that a manager has seen.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lacks_manager: bool,
    /// The answer of `osd ok-to-stop` for all OSDs of a host: empty if they may stop, otherwise the reason. Only hosts
    /// that were asked for are in it.
    pub stop: BTreeMap<NodeId, String>,
    /// Hosts for which `noout` is set.
    pub noout: BTreeSet<NodeId>,
    /// The versions of the daemons, only during an upgrade of Ceph.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub versions: Option<Versions>,
}

/// The state of Patroni, from any of its members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Patroni {
    /// Whether Patroni is paused: then no replica replaces a lost leader.
    #[serde(default)]
    pub paused: bool,
    /// Whether a commit waits for a replica.
    #[serde(default)]
    pub synchronous: bool,
    /// The largest lag, in bytes, with which a replica may become leader.
    pub max_lag: u64,
    /// Its members.
    pub members: BTreeMap<NodeId, Database>,
}

/// A member of Patroni.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Database {
    /// It leads.
    Leader,
    /// A replica for which commits wait.
    Synchronous,
    /// A replica that streams, with its lag in bytes.
    Streams(u64),
    /// A member that does not stream.
    Away,
}
