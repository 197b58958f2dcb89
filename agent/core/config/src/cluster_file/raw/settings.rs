//! Settings of services as a person writes them.

use schemars::JsonSchema;
use serde::Deserialize;
use trilith_types::names::{
    Asn, ByteSize, Channel, Count, Endpoint, LabelKey, Period, SecretName, Sha256, Source,
    TimeOfDay,
};

use super::schemas::{Number, YesOrNo};
use super::{Address, List};
use crate::cluster_file::given::Given;
use crate::cluster_file::{Balance, LogProtocol, NetworkName, PoolClass, Weekday};

/// Placement of VMs.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Vms")]
pub(in crate::cluster_file) struct RawVms {
    /// Number of nodes whose VMs must have room on the others: 0 or 1. With 1, a new or larger VM is refused if some node
    /// could not be drained afterwards. Missing room is a problem in the status, unless the file has 0 here. Default: 0.
    #[schemars(with = "Number", extend("maximum" = 1))]
    pub(in crate::cluster_file) survive: Given<u8>,
    /// Moves of running VMs that repair rules and even out the nodes: `off`, `suggest` or `auto`. Default: suggest.
    pub(in crate::cluster_file) balance: Given<Balance>,
    /// Data that a node sends in a second to move a running VM, such as `500MiB`. Default: no limit.
    pub(in crate::cluster_file) move_bandwidth: Given<ByteSize>,
    /// Whether nodes without KVM get VMs, which then run ten times slower. Meant for tests. Default: false.
    pub(in crate::cluster_file) emulation: Given<bool>,
}

/// Ceph: networks, copies of data and memory.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Ceph")]
pub(in crate::cluster_file) struct RawCeph {
    /// Core network for clients and monitors. Default: storage.
    pub(in crate::cluster_file) public_network: Given<NetworkName>,
    /// Core network for replication between OSDs. Default: storage.
    pub(in crate::cluster_file) cluster_network: Given<NetworkName>,
    /// Unit that holds at most one copy of the data: `osd`, `host`, or a label of the nodes such as `rack`. Default: host.
    pub(in crate::cluster_file) failure_domain: Given<LabelKey>,
    /// Copies and disks of the Ceph pools.
    pub(in crate::cluster_file) pool: Given<RawPool>,
    /// A further pool with erasure coding, on the slowest device class that has a pool. It needs less space than copies,
    /// and is slower. Other numbers create another pool; no pool is ever removed. Default: none.
    pub(in crate::cluster_file) erasure: Given<RawErasure>,
    /// Whether free space leaves room to rebuild the worst loss of a disk or a node. With false, imports can fill the disks to
    /// 85 %, and data may lack a copy until a lost disk is replaced. Default: true.
    pub(in crate::cluster_file) rebuild_reserve: Given<bool>,
    /// Memory target of one OSD, at least 896MiB. Default: 4GiB, or 2GiB on a node whose services would otherwise use more
    /// than half of the memory.
    pub(in crate::cluster_file) osd_memory: Given<ByteSize>,
}

/// Copies and disks of the Ceph pools.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Pool")]
pub(in crate::cluster_file) struct RawPool {
    /// Number of copies. Default: 3.
    #[schemars(with = "Number")]
    pub(in crate::cluster_file) size: Given<u8>,
    /// Number of copies that must be available for writing. Default: 2, or 1 if `size` is 1 or 2.
    #[schemars(with = "Number")]
    pub(in crate::cluster_file) min_size: Given<u8>,
    /// Device class of the OSDs for the disks of VMs, or `any` for all OSDs. Every other class gets its own pool. An existing
    /// pool only moves to other disks when this key is set. Default: the fastest class that enough nodes have.
    pub(in crate::cluster_file) class: Given<PoolClass>,
}

/// A pool with erasure coding. Its name is `machines-ec-DATA-PARITY`.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Erasure", extend("required" = ["data", "parity"]))]
pub(in crate::cluster_file) struct RawErasure {
    /// Number of parts into which the data is divided, 2 to 16.
    pub(in crate::cluster_file) data: Given<Count>,
    /// Number of further parts, 2 to 16. So many failure domains can be lost without a loss of data, and one less without a
    /// pause of writes.
    pub(in crate::cluster_file) parity: Given<Count>,
}

/// Postgres and Patroni.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Postgres")]
pub(in crate::cluster_file) struct RawPostgres {
    /// TCP port. Default: 5432.
    pub(in crate::cluster_file) port: Given<Count>,
    /// Largest number of connections. Default: 100.
    pub(in crate::cluster_file) max_connections: Given<Count>,
    /// Memory for shared buffers. Default: 128MiB.
    pub(in crate::cluster_file) shared_buffers: Given<ByteSize>,
    /// Patroni, which chooses the Postgres leader.
    pub(in crate::cluster_file) patroni: Given<RawPatroni>,
}

/// Patroni, which chooses the Postgres leader.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Patroni")]
pub(in crate::cluster_file) struct RawPatroni {
    /// Time after which a leader that does not renew its lock loses it; at least `loop_wait` + 2 × `retry_timeout`. Default:
    /// 30s.
    pub(in crate::cluster_file) ttl: Given<Period>,
    /// Interval between two checks. Default: 10s.
    pub(in crate::cluster_file) loop_wait: Given<Period>,
    /// Time for which failed requests to ZooKeeper and Postgres are repeated. Default: 10s.
    pub(in crate::cluster_file) retry_timeout: Given<Period>,
    /// Largest lag with which a replica can become leader. Default: 1MiB.
    pub(in crate::cluster_file) max_lag: Given<ByteSize>,
    /// Whether a commit waits until a replica has it. Default: true.
    #[schemars(with = "YesOrNo")]
    pub(in crate::cluster_file) synchronous: Given<bool>,
}

/// ZooKeeper.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "ZooKeeper")]
pub(in crate::cluster_file) struct RawZooKeeper {
    /// Length of a tick, the unit of the limits below. Default: 500ms, or 2s if a limit is given.
    pub(in crate::cluster_file) tick: Given<Period>,
    /// Number of ticks in which a follower must connect and catch up. Default: 40, or 10 if `tick` or `sync_limit` is given.
    pub(in crate::cluster_file) init_limit: Given<Count>,
    /// Number of ticks that a follower can be behind the leader. Default: 6, or 5 if `tick` or `init_limit` is given.
    pub(in crate::cluster_file) sync_limit: Given<Count>,
    /// Largest number of connections from one client address. Default: 60.
    pub(in crate::cluster_file) max_connections: Given<Count>,
    /// Size of the Java heap. Default: 256MiB.
    pub(in crate::cluster_file) heap: Given<ByteSize>,
}

/// BGP sessions with upstream routers.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Frr", extend("required" = ["asn"]))]
pub(in crate::cluster_file) struct RawFrr {
    /// AS number of the cluster.
    pub(in crate::cluster_file) asn: Given<Asn>,
    /// Upstream routers. Default: none.
    pub(in crate::cluster_file) peers: List<RawFrrPeer>,
    /// Timers of BFD, for the peers that use it.
    pub(in crate::cluster_file) bfd: Given<RawBfd>,
}

/// An upstream router.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "FrrPeer", extend("required" = ["address"]))]
pub(in crate::cluster_file) struct RawFrrPeer {
    /// Address of the router. It is in a subnet of `upstream`, unless `multihop` is true.
    pub(in crate::cluster_file) address: Given<Address>,
    /// AS number of the router. Default: the AS number of the cluster.
    pub(in crate::cluster_file) asn: Given<Asn>,
    /// Name of the secret with the TCP MD5 password. `trilith cluster secrets set` stores it. Default: none.
    pub(in crate::cluster_file) secret: Given<SecretName>,
    /// Whether BFD monitors the session. Default: true.
    #[schemars(with = "YesOrNo")]
    pub(in crate::cluster_file) bfd: Given<bool>,
    /// Whether the router is more than one hop away. Default: false.
    #[schemars(with = "YesOrNo")]
    pub(in crate::cluster_file) multihop: Given<bool>,
}

/// Timers of BFD.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Bfd")]
pub(in crate::cluster_file) struct RawBfd {
    /// Number of lost packets after which a session is down. Default: 3.
    #[schemars(with = "Number")]
    pub(in crate::cluster_file) multiplier: Given<u8>,
    /// Smallest interval between received packets. Default: 300ms.
    pub(in crate::cluster_file) receive: Given<Period>,
    /// Smallest interval between sent packets. Default: 300ms.
    pub(in crate::cluster_file) transmit: Given<Period>,
}

/// Upgrades of the OS.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Update", extend("required" = ["source", "trust"]))]
pub(in crate::cluster_file) struct RawUpdate {
    /// Location of the releases: `cluster` if `trilith upgrade` sends them to the coordinators, the URL of a web server, or the
    /// absolute path of a folder on the nodes, such as `/run/media/trilith/releases` for a USB stick with the label `trilith`.
    pub(in crate::cluster_file) source: Given<Source>,
    /// SHA-256 of the first root of the keys that sign the releases. `trilith keys show` prints this line.
    pub(in crate::cluster_file) trust: Given<Sha256>,
    /// Release channel: `trilith upgrade latest` upgrades to its newest release. Default: stable.
    pub(in crate::cluster_file) channel: Given<Channel>,
    /// Maintenance window in which nodes can restart. Default: none, nodes can restart at any time.
    pub(in crate::cluster_file) window: Given<RawWindow>,
    /// Time in which an upgraded node must pass its health check. After that it reboots and tries again; after three tries
    /// it returns to the previous release. Default: 15m.
    pub(in crate::cluster_file) trial: Given<Period>,
}

/// Maintenance window in UTC. It can extend past midnight.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Window", extend("required" = ["from", "to"]))]
pub(in crate::cluster_file) struct RawWindow {
    /// Days on which the window begins. Default: every day.
    pub(in crate::cluster_file) days: List<Weekday>,
    /// Begin of the window, in UTC and in quotes.
    pub(in crate::cluster_file) from: Given<TimeOfDay>,
    /// End of the window, in UTC and in quotes.
    pub(in crate::cluster_file) to: Given<TimeOfDay>,
}

/// The journal of the nodes.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Logging")]
pub(in crate::cluster_file) struct RawLogging {
    /// Log server that also gets all messages. Default: none.
    pub(in crate::cluster_file) remote: Given<RawLogRemote>,
    /// Space for the journal in /var, at most a tenth of it. Default: 1GiB.
    pub(in crate::cluster_file) keep: Given<ByteSize>,
}

/// A log server.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "LogRemote", extend("required" = ["address"]))]
pub(in crate::cluster_file) struct RawLogRemote {
    /// Host and port of the log server.
    pub(in crate::cluster_file) address: Given<Endpoint>,
    /// Protocol of the log server. Default: syslog-tls.
    pub(in crate::cluster_file) protocol: Given<LogProtocol>,
}

/// Metrics for Prometheus.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Metrics")]
pub(in crate::cluster_file) struct RawMetrics {
    /// Core network on which the metrics are available. Default: none, only the local socket of the node.
    pub(in crate::cluster_file) network: Given<NetworkName>,
    /// TCP port. Default: 9555.
    pub(in crate::cluster_file) port: Given<Count>,
}
