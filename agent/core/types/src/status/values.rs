//! Typed values of the status. Programs decide from these values. [`super::words`] makes texts for people from them,
//! which no program reads.
//!
//! The names in JSON are a released interface: none may change, and new fields and names may be added. A reader skips
//! unknown fields, and reads unknown names as `Other`, which never counts as a healthy state.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::IntoDeserializer as _;
use serde::de::value::{Error, StrDeserializer};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::names::{NodeId, VmId};
use crate::vms::Seen;

/// State of a subject's service. Parts that the subject does not have are empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Values {
    /// Members of a service that coordinators form together, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub members: BTreeMap<String, MemberState>,
    /// Last transaction that this node's ZooKeeper server has applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zxid: Option<u64>,
    /// The ensemble with which this node's ZooKeeper server has started. Empty while the server must restart for a
    /// changed one.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub ensemble: BTreeSet<NodeId>,
    /// Postgres, if Patroni answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub postgres: Option<Postgres>,
    /// BGP sessions that the node should have, by the name of the other end.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub sessions: BTreeMap<String, Session>,
    /// OSDs on the node's disks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub osds: Vec<Osd>,
    /// The numbers of the OSDs that the node is removing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub leaving_osds: Vec<u32>,
    /// The removal of all disks of a node that retires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retirement: Option<Retirement>,
    /// Disks that match a rule for OSDs and are not used, with the reason.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub foreign_disks: BTreeMap<String, String>,
    /// libvirt's daemon, if it answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub libvirt: Option<Libvirt>,
    /// Memory that is reserved for the node's services.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reserve: Option<Reserve>,
    /// Whether VMs run under KVM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kvm: Option<Kvm>,
    /// The whole Ceph cluster, reported by the node with the leading monitor.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ceph: Option<Ceph>,
    /// The keys in Ceph's monitors after a replacement, reported by the same node once it has changed them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<CephKeys>,
    /// VMs that this node has started or that have moved here; `None`: libvirt does not answer.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "known_vms")]
    pub vms: Option<BTreeMap<VmId, Seen>>,
}

/// The progress of `trilith node NODE retire` for the disks of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Retirement {
    /// Whether all its OSDs are removed, and all erasures have ended.
    pub is_complete: bool,
    /// The state of each disk, for people.
    pub disks: Vec<String>,
}

/// The keys in Ceph's monitors.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CephKeys {
    /// A hash of those that come from the secrets file.
    pub hash: String,
    /// The other entities whose keys are from before the last replacement.
    pub old: BTreeSet<String>,
}

/// The role of a node in a service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ServiceRole {
    /// The leader, in every service that has one.
    Leader,
    /// A ZooKeeper server that votes and does not lead.
    Follower,
    /// A ZooKeeper server without a vote.
    Observer,
    /// A ZooKeeper server that is configured to run alone.
    Standalone,
    /// A Ceph monitor that is in quorum and does not lead.
    Peon,
    /// A Postgres replica that streams.
    Replica,
    /// A Postgres replica that streams and for which commits wait.
    #[serde(rename = "sync standby")]
    SyncStandby,
    /// A BGP speaker that passes routes on between the other nodes.
    #[serde(rename = "route reflector")]
    RouteReflector,
    /// A BGP speaker that gets its routes from route reflectors.
    Client,
    /// A role that this release does not know.
    #[serde(untagged)]
    Other(String),
}

/// The content of a service's data directory on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Data {
    /// No data.
    Empty,
    /// Prepared to found the service. It has never been part of a quorum and contains no data of value.
    Founding,
    /// Data of this cluster.
    Present {
        /// The ID of the cluster (fsid).
        cluster: String,
    },
    /// Data of another cluster or node, or unknown data. The agent never changes it and never starts the service on it.
    Foreign {
        /// Why the data is considered foreign.
        reason: String,
    },
}

/// State of one member of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberState {
    /// Its agent does not answer.
    #[serde(rename = "no answer")]
    NoAnswer,
    /// It has data and does not serve clients.
    #[serde(rename = "not serving")]
    NotServing,
    /// Its Ceph monitor is in no quorum.
    #[serde(rename = "out of quorum")]
    OutOfQuorum,
    /// Its Postgres runs as a replica that receives nothing from the leader.
    #[serde(rename = "not streaming")]
    NotStreaming,
    /// Its data directory is empty.
    Empty,
    /// It is prepared to found the service.
    Founding,
    /// Its data directory has the data of another cluster or node.
    #[serde(rename = "foreign data")]
    ForeignData,
    /// Its agent has not read the state yet, or its Postgres is starting.
    Starting,
    /// It serves clients, in this role.
    #[serde(untagged, deserialize_with = "known_role")]
    Serves(ServiceRole),
    /// A state that this release does not know.
    #[serde(untagged)]
    Other(String),
}

/// Postgres under Patroni.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Postgres {
    /// Whether Patroni is paused: then no replica replaces a lost leader.
    pub paused: bool,
    /// Number of the timeline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeline: Option<u64>,
    /// The time at which Postgres was started, in the form in which Patroni writes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// Names of the replicas for which commits wait, if this member leads.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub synchronous: Vec<String>,
}

/// A BGP session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// State of BGP.
    pub state: BgpState,
    /// The time at which it was established, in seconds since 1970-01-01 UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    /// State of BFD, if BFD monitors the session.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bfd: Option<BfdState>,
}

/// State of a BGP session (RFC 4271, 8.2.2).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BgpState {
    /// It does not try to connect.
    Idle,
    /// It waits for its TCP connection.
    Connect,
    /// It listens for a TCP connection.
    Active,
    /// It has sent its first message.
    OpenSent,
    /// It waits for the other end's confirmation.
    OpenConfirm,
    /// It exchanges routes.
    Established,
    /// FRR does not know the session.
    Unknown,
    /// A state that this release does not know.
    #[serde(untagged)]
    Other(String),
}

/// State of a BFD session (RFC 5880, 4.1).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BfdState {
    /// The other end answers.
    Up,
    /// The other end does not answer.
    Down,
    /// The session is being set up.
    Init,
    /// A state that this release does not know.
    #[serde(untagged)]
    Other(String),
}

/// An OSD.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Osd {
    /// Its number in Ceph.
    pub number: u32,
    /// The kernel's name of its disk.
    pub disk: String,
    /// The serial number of its disk, or else a name in `/dev/disk/by-id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serial: Option<String>,
    /// The state that it reports; `None`: it does not answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<OsdState>,
}

/// State of an OSD, as the OSD reports it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OsdState {
    /// It serves.
    Active,
    /// It waits until the monitors mark it up.
    Booting,
    /// A state that this release does not know.
    #[serde(untagged)]
    Other(String),
}

/// libvirt's daemon.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Libvirt {
    /// libvirt's version.
    pub version: String,
    /// QEMU's version.
    pub qemu: String,
    /// Number of running VMs.
    pub running_vms: u32,
    /// Number of persistent VMs, running or not, which libvirt would still know after a restart.
    pub defined_vms: u32,
}

/// Memory that is reserved for the node's own services.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reserve {
    /// Memory of the node, in bytes.
    pub memory: u64,
    /// The reserved part, in bytes.
    pub reserved: u64,
    /// Whether the rest is enough for VMs.
    pub room_for_vms: bool,
}

/// Whether VMs run under KVM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kvm {
    /// Whether a test VM ran under KVM.
    pub works: bool,
    /// Why no VM runs under KVM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The Ceph cluster, as its monitors report it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ceph {
    /// Health of the cluster.
    pub health: CephHealth,
    /// Failed health checks, by their name in Ceph, each with its message.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub checks: BTreeMap<String, String>,
    /// Those of them that need a person and are no problem of the subject.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub findings: BTreeMap<String, Finding>,
    /// Monitors in quorum.
    pub monitors: Share,
    /// Managers that are active, 0 or 1.
    pub managers: Share,
    /// OSDs that are up.
    pub osds: Share,
    /// Number of OSDs that get data (`in`).
    pub osds_in: u64,
    /// The node of each OSD that is down, by a name such as `osd.3`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub down_osds: BTreeMap<String, String>,
    /// Number of placement groups in each state.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub placement_groups: BTreeMap<String, u64>,
    /// Names of the pools.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pools: Vec<String>,
    /// Space on all OSDs; `None`: an older release does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub space: Option<Space>,
    /// Whether all daemons know keys of the type `aes256k`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub daemons_know_aes256k: bool,
    /// Whether the libraries of QEMU and Trilith know them too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub knows_aes256k: bool,
}

/// A health check of Ceph that needs a person.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Finding {
    /// Its summary.
    pub summary: String,
    /// Its lines in `ceph health detail`.
    pub details: Vec<String>,
}

/// Space on all OSDs of a Ceph cluster. Each copy of the data counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Space {
    /// Size, in bytes.
    pub size: u64,
    /// The used part, in per cent. Bytes would change all the time.
    pub used: u64,
}

/// Health of a Ceph cluster, by Ceph's names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CephHealth {
    /// All is well.
    #[serde(rename = "HEALTH_OK")]
    Ok,
    /// Something needs attention.
    #[serde(rename = "HEALTH_WARN")]
    Warning,
    /// Data is unavailable or in danger.
    #[serde(rename = "HEALTH_ERR")]
    Error,
    /// A name that this release does not know.
    #[serde(untagged)]
    Other(String),
}

/// A number of daemons in the expected state, out of all daemons of that kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Share {
    /// The daemons in the expected state.
    pub of: u64,
    /// All daemons.
    pub all: u64,
}

/// Implements reading and writing of a name, in the form that JSON has.
macro_rules! by_name {
    ($($kind:ident),*) => {$(
        impl From<&str> for $kind {
            fn from(name: &str) -> Self {
                let name: StrDeserializer<'_, Error> = name.into_deserializer();
                Self::deserialize(name).unwrap_or_else(|error| Self::Other(error.to_string()))
            }
        }

        impl fmt::Display for $kind {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.serialize(f)
            }
        }
    )*};
}

by_name!(ServiceRole, MemberState, BgpState, BfdState, OsdState, CephHealth);

/// Reads a role that this release knows. Other names are states of a member, not roles.
fn known_role<'de, D: Deserializer<'de>>(name: D) -> Result<ServiceRole, D::Error> {
    match ServiceRole::deserialize(name)? {
        ServiceRole::Other(name) => Err(serde::de::Error::custom(format!("no role: {name}"))),
        role => Ok(role),
    }
}

/// Reads the VMs whose state this release knows, and skips the others.
fn known_vms<'de, D: Deserializer<'de>>(vms: D) -> Result<Option<BTreeMap<VmId, Seen>>, D::Error> {
    let vms = Option::<BTreeMap<String, Value>>::deserialize(vms)?;
    let known = |(vm, seen): (String, Value)| {
        Some((VmId::try_from(vm).ok()?, serde_json::from_value(seen).ok()?))
    };
    Ok(vms.map(|vms| vms.into_iter().filter_map(known).collect()))
}

impl fmt::Display for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => f.write_str("empty"),
            Self::Founding => f.write_str("founding"),
            Self::Present { cluster } => write!(f, "of cluster {cluster}"),
            Self::Foreign { reason } => write!(f, "foreign: {reason}"),
        }
    }
}

impl Values {
    /// Name of the leader.
    pub fn leader(&self) -> Option<String> {
        let leads = |state: &MemberState| *state == MemberState::Serves(ServiceRole::Leader);
        self.members.iter().rfind(|(_, state)| leads(state)).map(|(name, _)| name.clone())
    }
}

impl MemberState {
    /// State of a member that answers, from its role. Without a role, it does not serve.
    pub fn of(role: Option<&ServiceRole>) -> Self {
        role.map_or(Self::NotServing, |role| Self::from(role.to_string().as_str()))
    }
}

impl ServiceRole {
    /// Whether this release knows the role.
    pub fn is_known(&self) -> bool {
        !matches!(self, Self::Other(_))
    }
}

impl Kvm {
    /// Makes the value from the reason why no VM runs under KVM; `None`: VMs do.
    pub fn new(reason: Option<String>) -> Self {
        Self { works: reason.is_none(), reason }
    }
}
