//! Settings of the rollout controller, which the agent derives from the cluster file.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::availability::Policy;
use trilith_config::cluster_file::dns::Publish;
use trilith_config::cluster_file::{Balance, BmcProtocol, PduAgent, Window};
use trilith_config::secrets::Secret;
use trilith_types::names::{
    DomainName, Fingerprint, Host, LabelKey, LabelValue, NodeId, NodeName, NutName, Period,
    SecretName, Sha256, Source,
};
use trilith_types::vms::is_default;

use crate::render::records::Accounts;

/// Name of the settings file, in JSON.
pub const SETTINGS: &str = "settings.json";
/// Socket of the controller's HTTP API: `GET` and `POST` of [`PATH`].
pub const SOCKET: &str = "/run/trilith-controller/controller.sock";
/// Path of the API for rollouts.
pub const PATH: &str = "/v1/upgrade";
/// The agents' account in ZooKeeper.
pub const ACCOUNT: &str = "trilith";
/// The name of the files with Patroni's certificate for ZooKeeper and its key, before `.pem` and `.key`.
pub const PATRONI: &str = "patroni";
/// Root of the controller's tree in ZooKeeper.
pub const TREE: &str = "/trilith/upgrade";

/// All settings of the rollout controller.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// This node.
    pub node: NodeId,
    /// Every node of the cluster.
    pub nodes: BTreeMap<NodeId, NodeEntry>,
    /// The cluster's domain.
    pub domain: DomainName,
    /// ZooKeeper's servers, `ADDRESS:PORT`.
    #[serde(rename = "keepers")]
    pub zookeeper: Vec<String>,
    /// The password of the agents' account in ZooKeeper.
    pub password: String,
    /// The previous password, while nodes may still use it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former: Option<String>,
    /// The accounts for the records of VMs; `None`: the node's bundle is from an older release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records: Option<Accounts>,
    /// Whether this node needs a coordinator to migrate its VMs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub relays: bool,
    /// Whether the cluster moves VMs by itself.
    #[serde(default, skip_serializing_if = "is_default")]
    pub balance: Balance,
    /// The number of nodes whose VMs must have room on the others.
    #[serde(default, skip_serializing_if = "is_default")]
    pub survive: u8,
    /// The highest speed of a migration, in MiB per second; `None`: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub move_bandwidth: Option<u64>,
    /// Patroni's REST API on this node; `None` on a node without Patroni.
    pub patroni: Option<SocketAddr>,
    /// Patroni's folder in ZooKeeper; `None` on a node without Patroni.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database: Option<String>,
    /// Patroni's replication settings.
    pub commits: Commits,
    /// Whether and when silent nodes are fenced.
    #[serde(default, skip_serializing_if = "is_default")]
    pub availability: Policy,
    /// The gateway by which this node notices a loss of the upstream network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<IpAddr>,
    /// The UPS; `None`: this node does not watch one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ups: Option<UpsEntry>,
    /// The names of VMs in the site's DNS, with the secret of the key; `None`: this node publishes none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns: Option<(Publish, Secret)>,
    /// Time window in which nodes may restart; `None`: at any time.
    pub window: Option<Window>,
    /// Source of releases; `None`: the controller cannot download releases.
    pub fetch: Option<Fetch>,
}

/// A node of the cluster file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeEntry {
    /// Its short name.
    pub name: NodeName,
    /// Whether it is a coordinator.
    pub coordinator: bool,
    /// Whether it is a witness.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub witness: bool,
    /// Its addresses on all core networks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<IpAddr>,
    /// Whether the cluster file keeps VMs off it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub without_vms: bool,
    /// The names of its devices for VMs.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub devices: BTreeSet<LabelKey>,
    /// Its labels, for the placement of VMs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<LabelKey, LabelValue>,
    /// Its management controller. Only coordinators know it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bmc: Option<BmcEntry>,
    /// The outlets of its power supplies. Only coordinators know them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outlets: Vec<OutletEntry>,
}

impl NodeEntry {
    /// Whether a management controller or PDUs can switch it off.
    pub fn is_switchable(&self) -> bool {
        self.bmc.is_some() || !self.outlets.is_empty()
    }
}

/// A management controller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BmcEntry {
    /// The account.
    pub login: Login,
    /// Its protocol.
    pub protocol: BmcProtocol,
    /// The fingerprint of its certificate, for Redfish.
    pub fingerprint: Option<Fingerprint>,
}

/// An outlet of a PDU.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OutletEntry {
    /// The account.
    pub login: Login,
    /// The program that switches it.
    pub agent: PduAgent,
    /// Its number.
    pub number: u32,
}

/// The account on a management controller or a PDU.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Login {
    /// The address of the device.
    pub address: Host,
    /// The user name.
    pub user: String,
    /// The name of the password in the secrets file.
    pub secret: SecretName,
    /// The password; `None`: the node bundle does not have it.
    pub password: Option<Secret>,
}

/// The UPS of the site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UpsEntry {
    /// The way to it.
    pub source: UpsSource,
    /// The command that switches its output off and on.
    pub command: String,
    /// The longest time on battery.
    pub after: Option<Period>,
    /// The charge from which VMs start again, in per cent.
    pub min_charge: u8,
}

/// The way to a UPS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "lowercase")]
pub enum UpsSource {
    /// A NUT server.
    Server {
        /// Its address.
        address: Host,
        /// Its TCP port.
        port: u16,
        /// The name of the UPS there.
        name: NutName,
        /// The user that may send commands, with its password.
        login: Option<(NutName, Secret)>,
    },
    /// A driver on this node.
    Driver {
        /// The path of its socket.
        socket: String,
    },
}

/// Settings that the updater needs besides the version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fetch {
    /// Location of the releases.
    pub source: Source,
    /// SHA-256 of the first root of the keys that sign the releases.
    pub trust: Sha256,
    /// Time limit for the health check of a new release, in seconds.
    pub trial: u64,
}

/// Patroni's replication settings in the cluster file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Commits {
    /// Whether a commit waits for a replica.
    pub synchronous: bool,
    /// Maximum lag in bytes with which a replica can become the leader.
    pub max_lag: u64,
}

impl Settings {
    /// The subject of a node's general certificate.
    pub fn certificate_subject(&self, node: &NodeEntry) -> String {
        crate::render::tls::subject(&format!("{}.{}", node.name, self.domain))
    }
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            node,
            nodes,
            domain: _, /* the same on all nodes */
            zookeeper: keepers,
            password: _, /* a secret */
            former: _,   /* as well */
            records,
            relays,
            balance,
            survive,
            move_bandwidth,
            patroni,
            database,
            commits,
            availability,
            gateway,
            ups,
            dns,
            window,
            fetch,
        } = self;
        let mut all = f.debug_struct("Settings");
        all.field("node", node).field("nodes", nodes).field("keepers", keepers);
        all.field("records", records).field("relays", relays).field("availability", availability);
        all.field("balance", balance).field("survive", survive);
        all.field("move_bandwidth", move_bandwidth).field("gateway", gateway).field("ups", ups);
        all.field("patroni", patroni).field("database", database).field("commits", commits);
        all.field("window", window).field("fetch", fetch).field("dns", dns).finish_non_exhaustive()
    }
}
