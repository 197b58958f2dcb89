//! Settings of services, the same on every node.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use trilith_types::backups::Backups;
use trilith_types::names::{
    Asn, ByteSize, Channel, Endpoint, LabelKey, Period, SecretName, Sha256, Source, TimeOfDay,
};
use trilith_types::pvc::Pvc;

use super::api::Api;
use super::availability::Policy;
use super::declined::Declined;
use super::dns::Publish;
use super::monitoring::{Alerts, History, Polling};
use super::ups::Ups;
use super::{NetworkName, VmNetworks};

/// Settings of services.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Settings {
    /// The number of nodes whose VMs must have room on the others: 0 or 1.
    pub survive: u8,
    /// The protection that the cluster file does without.
    #[serde(skip_serializing_if = "trilith_types::vms::is_default")]
    pub declined: Declined,
    /// Whether the cluster moves VMs by itself.
    #[serde(skip_serializing_if = "trilith_types::vms::is_default")]
    pub balance: Balance,
    /// Whether and when silent nodes are fenced.
    #[serde(skip_serializing_if = "trilith_types::vms::is_default")]
    pub availability: Policy,
    /// The UPS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ups: Option<Ups>,
    /// The data that a node sends in a second to move a VM; `None`: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub move_bandwidth: Option<ByteSize>,
    /// Whether nodes without KVM get VMs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub emulation: bool,
    /// The links, numbers and addresses that the networks of VMs may use.
    pub vm_networks: VmNetworks,
    /// The names of VMs in the site's DNS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dns: Option<Publish>,
    /// Targets and schedules of backups.
    #[serde(skip_serializing_if = "trilith_types::vms::is_default")]
    pub backups: Backups,
    /// Ceph.
    pub ceph: Ceph,
    /// Postgres and Patroni.
    pub postgres: Postgres,
    /// ZooKeeper.
    pub zookeeper: ZooKeeper,
    /// FRR; `None`: no routing to networks outside of the cluster.
    pub frr: Option<Frr>,
    /// Updates; `None`: releases are installed only by hand.
    pub update: Option<Update>,
    /// Logging.
    pub logging: Logging,
    /// Metrics.
    pub metrics: Metrics,
    /// When and where alerts are sent.
    #[serde(skip_serializing_if = "trilith_types::vms::is_default")]
    pub alerts: Alerts,
    /// Polling by SNMP.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snmp: Option<Polling>,
    /// The limits of the history.
    #[serde(skip_serializing_if = "trilith_types::vms::is_default")]
    pub history: History,
    /// Clients and VMs of PVC.
    #[serde(skip_serializing_if = "trilith_types::vms::is_default")]
    pub pvc: Pvc,
    /// The name of the API, its certificate, and OIDC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api: Option<Api>,
}

/// Ceph.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Ceph {
    /// The network for clients and monitors.
    pub public_network: NetworkName,
    /// The network for replication between OSDs.
    pub cluster_network: NetworkName,
    /// The unit that holds at most one copy of the data.
    pub failure_domain: FailureDomain,
    /// The settings of new pools.
    pub pool: Pool,
    /// The further pool with erasure coding.
    pub erasure: Option<Erasure>,
    /// Whether free space leaves room for a rebuild.
    pub rebuild_reserve: bool,
    /// The memory target of an OSD (`osd_memory_target`); `None`: it depends on the size of each node
    /// ([`Reserve`](super::Reserve)).
    pub osd_memory: Option<ByteSize>,
}

impl Ceph {
    /// The values for keys that the cluster file does not have.
    pub const DEFAULT: Self = Self {
        public_network: NetworkName::Storage,
        cluster_network: NetworkName::Storage,
        failure_domain: FailureDomain::Host,
        pool: Pool::DEFAULT,
        erasure: None,
        rebuild_reserve: true,
        osd_memory: None,
    };
}

/// The unit that holds at most one copy of the data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FailureDomain {
    /// A disk. This is for a cluster with one node.
    Osd,
    /// A node.
    Host,
    /// All nodes with the same value of this label.
    Label(LabelKey),
}

impl fmt::Display for FailureDomain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Osd => f.write_str("osd"),
            Self::Host => f.write_str("host"),
            Self::Label(key) => key.fmt(f),
        }
    }
}

/// The number of copies of a pool, and its OSDs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Pool {
    /// The number of copies.
    pub size: u8,
    /// The smallest number of copies with which the pool still accepts writes, at most `size`.
    pub min_size: u8,
    /// The OSDs that the pool uses; `None`: the cluster file does not say.
    pub class: Option<PoolClass>,
}

/// The erasure code of a pool. Each part of an object is in another failure domain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Erasure {
    /// The number of parts with data (`k`).
    pub data: u16,
    /// The number of parts that can be lost (`m`).
    pub parity: u16,
}

impl Erasure {
    /// The name of the pool beside this replicated one. It has both numbers, because Ceph cannot change them.
    pub fn name(self, beside: &str) -> String {
        format!("{beside}-ec-{}-{}", self.data, self.parity)
    }
}

/// The OSDs for the pool of VM disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum PoolClass {
    /// All OSDs.
    Any,
    /// OSDs of the class `nvme`, which only a rule in `osds` can set.
    Nvme,
    /// OSDs of the class `ssd`: any flash, unless the rule sets a class.
    Ssd,
    /// OSDs of the class `hdd`.
    Hdd,
}

impl Pool {
    /// The values for keys that the cluster file does not have. They are also Ceph's own (`osd_pool_default_size`,
    /// `osd_pool_default_min_size`).
    pub const DEFAULT: Self = Self { size: 3, min_size: 2, class: None };

    /// The default of `min_size`, which is also Ceph's own. For a pool with two copies it is 1. With 2, each restart of
    /// a node would stop the disks of all VMs, Ceph would not allow any node to restart, and no upgrade would ever
    /// begin.
    pub const fn min_size(size: u8) -> u8 {
        if size > 2 { 2 } else { 1 }
    }
}

/// Postgres.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Postgres {
    /// The TCP port.
    pub port: u16,
    /// `max_connections`.
    pub max_connections: u16,
    /// `shared_buffers`.
    pub shared_buffers: ByteSize,
    /// Patroni, which makes sure that there is one leader.
    pub patroni: Patroni,
}

impl Postgres {
    /// The values for keys that the cluster file does not have. They are also Postgres' own.
    pub const DEFAULT: Self = Self {
        port: 5432,
        max_connections: 100,
        shared_buffers: ByteSize::mib(128),
        patroni: Patroni::DEFAULT,
    };
}

/// The timing of Patroni. `loop_wait + 2 * retry_timeout <= ttl` always holds, so that a slow answer does not end the
/// leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Patroni {
    /// The time after which a leader that does not renew its lock is replaced.
    pub ttl: Period,
    /// The interval of Patroni's checks.
    pub loop_wait: Period,
    /// The time for which Patroni repeats a request to ZooKeeper or Postgres.
    pub retry_timeout: Period,
    /// The largest lag with which a replica may become leader.
    pub max_lag: ByteSize,
    /// Whether a commit waits for a replica.
    pub synchronous: bool,
}

impl Patroni {
    /// The values for keys that the cluster file does not have. They are Patroni's own, but commits are synchronous, so
    /// that none is lost with the leader.
    pub const DEFAULT: Self = Self {
        ttl: Period::seconds(30),
        loop_wait: Period::seconds(10),
        retry_timeout: Period::seconds(10),
        max_lag: ByteSize::mib(1),
        synchronous: true,
    };
}

/// ZooKeeper.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct ZooKeeper {
    /// The unit of ZooKeeper's timeouts (`tickTime`).
    pub tick: Period,
    /// The number of ticks in which a follower must connect and synchronise (`initLimit`).
    pub init_limit: u16,
    /// The number of ticks that a follower may be behind (`syncLimit`).
    pub sync_limit: u16,
    /// The largest number of connections from one client address (`maxClientCnxns`).
    pub max_connections: u16,
    /// The size of the Java heap.
    pub heap: ByteSize,
}

impl ZooKeeper {
    /// The values for keys that the cluster file does not have. The failure of a leader is detected after 3 s. With the
    /// times of ZooKeeper's administrator's guide ([`ZooKeeper::CALM`]) it would be 10 s, in which nothing can be
    /// committed. The heap is large enough for a tree without bulk data.
    pub const DEFAULT: Self = Self {
        tick: Period::millis(500),
        init_limit: 40,
        sync_limit: 6,
        max_connections: 60,
        heap: ByteSize::mib(256),
    };

    /// The values for the tick and its limits if the cluster file gives at least one of the three. The limits count
    /// ticks, so only all three together have a meaning. These values were the default when cluster files with such
    /// keys were first written.
    pub const CALM: Self =
        Self { tick: Period::seconds(2), init_limit: 10, sync_limit: 5, ..Self::DEFAULT };
}

/// FRR: BGP to the upstream routers, and within the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Frr {
    /// The AS number of the cluster.
    pub asn: Asn,
    /// The upstream routers.
    pub peers: Vec<FrrPeer>,
    /// Timers of BFD, for peers with `bfd`.
    pub bfd: Bfd,
}

/// An upstream router.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FrrPeer {
    /// The address of the router. It is inside an upstream subnet, except with `multihop`.
    pub address: IpAddr,
    /// The AS number of the router.
    pub asn: Asn,
    /// The name of the TCP MD5 password in the secrets file.
    pub secret: Option<SecretName>,
    /// Whether BFD monitors the connection.
    pub bfd: bool,
    /// Whether the router is more than one hop away.
    pub multihop: bool,
}

/// Timers of BFD (RFC 5880).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Bfd {
    /// The number of lost packets after which the peer counts as down.
    pub multiplier: u8,
    /// The shortest interval between received packets.
    pub receive: Period,
    /// The shortest interval between sent packets.
    pub transmit: Period,
}

impl Bfd {
    /// The values for keys that the cluster file does not have. They are also FRR's own (bfdd(8)).
    pub const DEFAULT: Self =
        Self { multiplier: 3, receive: Period::millis(300), transmit: Period::millis(300) };
}

/// Updates: the source of the releases, and the rules for their installation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Update {
    /// The place of the published releases.
    pub source: Source,
    /// The SHA-256 of the first TUF root, which contains the keys that sign the releases.
    pub trust: Sha256,
    /// The release channel.
    pub channel: Channel,
    /// The maintenance window in which nodes may restart; `None`: at any time.
    pub window: Option<Window>,
    /// The time limit for the health check of a new release.
    pub trial: Period,
}

impl Update {
    /// The default time limit for the health check.
    pub const TRIAL: Period = Period::seconds(15 * 60);
}

/// The maintenance window: a weekly time in which nodes may restart. It may pass midnight.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// The days on which it begins; never empty.
    pub days: BTreeSet<Weekday>,
    /// The time at which it begins, in UTC.
    pub from: TimeOfDay,
    /// The time at which it ends, in UTC. If this is not after `from`, it ends on the next day.
    pub to: TimeOfDay,
}

/// A day of the week.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the names of the days need no description")]
pub enum Weekday {
    Mon,
    Tue,
    Wed,
    Thu,
    Fri,
    Sat,
    Sun,
}

impl Weekday {
    /// The whole week, Monday first (ISO 8601).
    pub const ALL: [Self; 7] =
        [Self::Mon, Self::Tue, Self::Wed, Self::Thu, Self::Fri, Self::Sat, Self::Sun];
}

/// Logging.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Logging {
    /// The server that receives the journal; `None`: it is kept only on the node.
    pub remote: Option<LogRemote>,
    /// The largest size of the journal in `/var`.
    pub keep: ByteSize,
}

impl Logging {
    /// The values for keys that the cluster file does not have.
    pub const DEFAULT: Self = Self { remote: None, keep: ByteSize::mib(1024) };
}

/// A remote log server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LogRemote {
    /// The address of the server.
    pub address: Endpoint,
    /// The protocol.
    pub protocol: LogProtocol,
}

/// The mode of balancing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Balance {
    /// No moves are suggested.
    Off,
    /// Moves are only suggested.
    #[default]
    Suggest,
    /// The cluster carries them out.
    Auto,
}

impl fmt::Display for Balance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// The protocol of a log server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum LogProtocol {
    /// Syslog over TLS (RFC 5425).
    SyslogTls,
    /// Syslog over TCP (RFC 6587).
    SyslogTcp,
    /// Syslog over UDP (RFC 5426).
    SyslogUdp,
}

/// Metrics in the Prometheus text format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Metrics {
    /// The network on which the metrics are available; `None`: only on the local socket.
    pub network: Option<NetworkName>,
    /// The TCP port.
    pub port: u16,
}

impl Metrics {
    /// The values for keys that the cluster file does not have.
    pub const DEFAULT: Self = Self { network: None, port: 9555 };
}
