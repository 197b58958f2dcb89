//! The cluster file as a person writes it: everything may be absent, unknown keys are errors. The doc
//! comments here are the descriptions in the JSON Schema, so they speak to the person who writes YAML.

mod addresses; // subnets and addresses of one family
mod api;
mod availability;
mod backups;
mod disks; // names and sizes of disks in the forms of other programs
mod dns;
mod links;
mod monitoring;
mod networks;
mod nodes;
mod pvc;
mod schemas; // the JSON Schema of plain values
mod settings;
#[cfg(test)]
mod tests;
mod ups;
mod vm_networks;

pub(super) use addresses::{Address, AddressV4, AddressV6, Prefix, SubnetV4, SubnetV6};
pub(super) use api::{RawAcme, RawApi, RawOidc};
pub(super) use backups::{RawBackups, RawSchedule, RawTarget};
pub(super) use dns::RawPublish;
pub(super) use links::{RawBond, RawBondMode, RawBridge, RawLink, RawNic, RawVlan};
pub(super) use monitoring::{RawAlerts, RawHeartbeat, RawHistory, RawHook, RawMail, RawReceiver};
pub(super) use networks::{RawFamily, RawNetwork, RawNetworks, RawRoute};
pub(super) use nodes::{
    RawBmc, RawDisk, RawMatch, RawNode, RawNodeDefaults, RawNodeFamily, RawNodeNetwork, RawOsd,
    RawOsdDb, RawOutlet, RawReserve,
};
pub(super) use settings::{
    RawBfd, RawCeph, RawErasure, RawFrr, RawFrrPeer, RawLogRemote, RawLogging, RawMetrics,
    RawPatroni, RawPool, RawPostgres, RawUpdate, RawVms, RawWindow, RawZooKeeper,
};
pub(super) use ups::{RawAttachedUps, RawUpsServer};
pub(super) use vm_networks::{RawTrunk, RawVmNetworks};

use schemars::JsonSchema;
use serde::Deserialize;
use trilith_types::names::{ClusterName, DomainName, Host, IfName, NodeId, SshKey};

use super::given::{Given, Table};

/// A list, each of whose items may be wrong on its own.
pub(super) type List<T> = Given<Vec<Given<T>>>;

/// The cluster file describes a whole cluster. It contains no secrets, only their names.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(title = "Trilith cluster file", rename = "ClusterFile")]
#[schemars(extend("required" = ["version", "cluster", "coordinators", "networks", "nodes"]))]
pub(super) struct RawFile {
    /// Version of the file format, always 1.
    #[schemars(with = "schemas::Number", extend("minimum" = 1, "maximum" = 1))]
    pub(super) version: Given<u32>,
    /// Name and DNS domain of the cluster.
    pub(super) cluster: Given<RawCluster>,
    /// IDs of the coordinators, the nodes that run ZooKeeper, the Ceph monitors and Patroni: 1, 3, 5 or 7.
    pub(super) coordinators: List<NodeId>,
    /// Time servers.
    pub(super) time: Given<RawTime>,
    /// DNS resolvers, and the names of VMs in the site's DNS.
    pub(super) dns: Given<RawDns>,
    /// Network links that every node has, by name. The `links` of a node override them key by key.
    pub(super) links: Given<Table<IfName, RawLink>>,
    /// The three core networks. Each of them can be the same network as another one.
    pub(super) networks: Given<RawNetworks>,
    /// Settings that all nodes share. The same keys of a node override them.
    pub(super) node_defaults: Given<RawNodeDefaults>,
    /// All nodes of the cluster.
    pub(super) nodes: List<RawNode>,
    /// Placement of VMs.
    pub(super) vms: Given<RawVms>,
    /// Whether and when silent nodes are fenced and restarted.
    pub(super) availability: Given<availability::RawAvailability>,
    /// The UPS that shuts the cluster down when the power fails. Default: none.
    pub(super) ups: Given<ups::RawUps>,
    /// Links, numbers and addresses for the networks of VMs, which `trilith network create` makes.
    pub(super) vm_networks: Given<RawVmNetworks>,
    /// Targets and schedules of backups.
    pub(super) backups: Given<RawBackups>,
    /// Ceph: networks, copies of data and memory.
    pub(super) ceph: Given<RawCeph>,
    /// Postgres, which runs on the coordinators, and Patroni, which manages it.
    pub(super) postgres: Given<RawPostgres>,
    /// ZooKeeper, which runs on the coordinators.
    pub(super) zookeeper: Given<RawZooKeeper>,
    /// BGP sessions with upstream routers. Default: none.
    pub(super) frr: Given<RawFrr>,
    /// Upgrades of the OS. Default: none, releases are installed by hand.
    pub(super) update: Given<RawUpdate>,
    /// The journal of the nodes.
    pub(super) logging: Given<RawLogging>,
    /// Metrics for Prometheus.
    pub(super) metrics: Given<RawMetrics>,
    /// When and where alerts are sent.
    pub(super) alerts: Given<RawAlerts>,
    /// Polling by SNMP. Default: none, the port is closed.
    pub(super) snmp: Given<monitoring::RawPolling>,
    /// Limits of the history.
    pub(super) history: Given<RawHistory>,
    /// PVC's API, and PVC's names for networks and pools.
    pub(super) pvc: Given<pvc::RawPvc>,
    /// A name and a trusted certificate for the API and the web page, and the provider that signs people in. Default: none.
    pub(super) api: Given<RawApi>,
    /// SSH access to the nodes.
    pub(super) ssh: Given<RawSsh>,
}

/// Name and DNS domain of the cluster.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Cluster", extend("required" = ["name", "domain"]))]
pub(super) struct RawCluster {
    /// Name of the cluster: one DNS label in lower case.
    pub(super) name: Given<ClusterName>,
    /// DNS domain of the cluster. The host name of a node is NAME.DOMAIN.
    pub(super) domain: Given<DomainName>,
}

/// Time servers.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Time")]
pub(super) struct RawTime {
    /// NTP servers, the preferred one first. Default: none, the coordinators agree on a time among themselves.
    pub(super) servers: List<Host>,
}

/// DNS resolvers, and the names of VMs in the site's DNS.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Dns")]
pub(super) struct RawDns {
    /// Addresses of DNS resolvers, the preferred one first. Default: none.
    pub(super) servers: List<Address>,
    /// The DNS server that gets the names of VMs by RFC 2136. Default: none.
    pub(super) publish: Given<RawPublish>,
}

/// SSH access to the nodes.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Ssh")]
pub(super) struct RawSsh {
    /// Public keys that can log in as root, written as in `authorized_keys`. There is no password. Default: none, SSH is off.
    pub(super) keys: List<SshKey>,
}
