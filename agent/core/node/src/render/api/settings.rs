//! Settings of the API for VMs, which the agent derives from the cluster file.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::Balance;
use trilith_config::cluster_file::api::{Acme, Api, Oidc};
use trilith_config::cluster_file::declined::Declined;
use trilith_config::secrets::Secret;
use trilith_config::secrets::sealing::Sealer;
use trilith_types::backups::Backups;
use trilith_types::names::{
    ClusterName, DomainName, LabelKey, LabelValue, MacAddr, NodeId, NodeName,
};
use trilith_types::networks::Site;
use trilith_types::pvc::Pvc;
use trilith_types::vms::is_default;

use crate::render::records::Accounts;

/// Name of the settings file, in JSON.
pub const SETTINGS: &str = "settings.json";
/// Name of the file with the certificates of the authorities that sign for operators.
pub const OPERATORS: &str = "operators.pem";

/// All settings of the API.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// The cluster's name.
    pub cluster: ClusterName,
    /// This node.
    pub node: NodeId,
    /// Every node of the cluster.
    pub nodes: BTreeMap<NodeId, NodeEntry>,
    /// The Ethernet addresses of nodes that the cluster file names. No VM may have them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub macs: BTreeMap<MacAddr, NodeName>,
    /// The floating addresses at which this node answers while it is the primary.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub floating: Vec<IpAddr>,
    /// The number of nodes whose VMs must have room on the others.
    #[serde(default, skip_serializing_if = "is_default")]
    pub survive: u8,
    /// The protection that the cluster file does without.
    #[serde(default, skip_serializing_if = "is_default")]
    pub declined: Declined,
    /// Whether alerts have a receiver.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_receiver: bool,
    /// Whether the cluster calls a dead man's switch.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_heartbeat: bool,
    /// Whether the cluster moves VMs by itself.
    #[serde(default, skip_serializing_if = "is_default")]
    pub balance: Balance,
    /// What the networks of VMs may use.
    #[serde(default)]
    pub site: Site,
    /// The targets and schedules of backups.
    #[serde(default, skip_serializing_if = "is_default")]
    pub backups: Backups,
    /// ZooKeeper's servers, `ADDRESS:PORT`.
    pub zookeeper: Vec<String>,
    /// The accounts for the records of VMs; `None`: the node's bundle is from an older release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accounts: Option<Accounts>,
    /// The secret for connections with peer clusters; `None`: this is no coordinator, or its bundle is from an older release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_key: Option<Secret>,
    /// Clients and VMs of PVC.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pvc: Pvc,
    /// The section `api` of the cluster file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api: Option<Api>,
    /// The key and then the chain of `api.certificate` in PEM, on coordinators only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site_certificate: Option<Secret>,
    /// The TSIG key for DNS-01 in base64, on coordinators only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acme_tsig: Option<Secret>,
    /// The client secret for OIDC, on coordinators only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oidc_secret: Option<Secret>,
    /// The keys for secrets in records. A node has them if it has `peer_key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sealer: Option<Sealer>,
}

impl Settings {
    /// The name under which people reach the cluster.
    pub fn name(&self) -> Option<&DomainName> {
        self.api.as_ref().map(|it| &it.name)
    }

    /// The authority from which the cluster orders the certificate for this name.
    pub fn acme(&self) -> Option<&Acme> {
        self.api.as_ref()?.acme.as_ref()
    }

    /// The provider that signs people in.
    pub fn oidc(&self) -> Option<&Oidc> {
        self.api.as_ref()?.oidc.as_ref()
    }

    /// The number of coordinators.
    pub fn coordinators(&self) -> usize {
        self.nodes.values().filter(|it| it.coordinator).count()
    }
}

/// A node of the cluster file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeEntry {
    /// Its short name.
    pub name: NodeName,
    /// Whether it is a coordinator, which can change records.
    pub coordinator: bool,
    /// Whether it is a witness.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub witness: bool,
    /// Whether the cluster file keeps VMs off it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub without_vms: bool,
    /// The addresses of its API.
    pub addresses: Vec<IpAddr>,
    /// The names of its devices for VMs.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub devices: BTreeSet<LabelKey>,
    /// Its labels, for the placement of VMs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<LabelKey, LabelValue>,
}
