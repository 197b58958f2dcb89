//! The cluster file, read in three steps: YAML text → raw values → values merged with their defaults → valid
//! configuration. Only the valid [`Config`] leaves this module.

pub mod api; // the name of the API, its certificate, and OIDC
pub mod availability; // when silent nodes are fenced
pub mod changes; // the keys in which two files differ
pub mod check; // merged -> valid: checks all values against each other
pub mod declined; // the protection that the file does without
pub mod device_classes; // the pool for the OSDs of each device class
pub mod dns; // the names of VMs in the site's DNS
mod document; // text -> one tree of values with their positions
mod given; // values with their positions
mod known_requests; // advice for requests that the file cannot express
mod limits; // limits for the size of the file's lists
mod links; // Link, Nic, Bond, …: valid
mod merge; // raw -> merged: each node with the cluster's defaults
pub mod monitoring; // alerts and the history
mod networks; // Network, NodeNetwork, Subnet: valid
mod nodes; // Node, DiskRule, OsdRule, …: valid
mod power; // management controllers and switched outlets
mod problem; // a problem: its position, reason and advice
mod raw; // the file as an operator writes it
mod read; // tree -> raw types; reports every wrong value
mod reserve; // CPUs and memory that are reserved for services
mod settings; // Ceph, Postgres, ZooKeeper, Frr, Update, …: valid
pub mod sheet; // the same reader for other files
mod spots; // the position of every value
mod tidy; // checks that hold for every map and list
pub mod ups; // the UPS of the site
mod vm_networks; // VmNetworks, Trunk: valid

pub use document::{NotText, decode, decode_as};
pub use links::{BalanceHash, Bond, BondMode, Card, Fec, LacpRate, Link, LinkKind, NicChoice};
pub use networks::{
    AddressFrom, MtuFrom, Network, NetworkName, Networks, NodeAddress, NodeNetwork,
};
pub use networks::{RingLink, StaticRoute, Subnet};
pub use nodes::{DiskKind, DiskSelector, Match, Node, Osd, OsdDb, Role, Transport};
pub use power::{Bmc, BmcProtocol, Outlet, PduAgent};
pub use problem::{Position, Problem, Severity};
pub use reserve::{LEAST_OSD_MEMORY, OsdCounts, Reserve};
pub use settings::{
    Balance, Bfd, Ceph, Erasure, FailureDomain, Frr, FrrPeer, LogProtocol, LogRemote, Logging,
    Metrics, Patroni, Pool, PoolClass, Postgres, Settings, Update, Weekday, Window, ZooKeeper,
};
pub use vm_networks::{Trunk, VmNetworks};

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::Serialize;
use trilith_types::names::{ClusterName, DomainName, Host, NodeId, SshKey};

use check::{Check, Origin};
use document::{Kind, Node as Tree};
use problem::{Problems, error};
use raw::RawFile;
use spots::{Refusal, Spots};

/// The valid configuration of a whole cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Config {
    /// The cluster's name.
    pub name: ClusterName,
    /// The DNS domain of the cluster; a node is reached as `NAME.DOMAIN`.
    pub domain: DomainName,
    /// The coordinators: an odd number of nodes, or an even one in a node bundle while `trilith apply` changes them.
    pub coordinators: BTreeSet<NodeId>,
    /// NTP servers, in the order of preference. Empty: the coordinators serve each other.
    pub time_servers: Vec<Host>,
    /// DNS resolvers, in the order of preference.
    pub dns_servers: Vec<IpAddr>,
    /// The core networks, the same on every node.
    pub networks: Networks,
    /// Every node with the cluster's defaults merged in.
    pub nodes: BTreeMap<NodeId, Node>,
    /// Settings of services, the same on every node.
    pub settings: Settings,
    /// Public SSH keys for the login as root. Empty: no login by SSH.
    pub ssh_keys: Vec<SshKey>,
}

impl Config {
    /// The number of coordinators beyond a majority, without these nodes; `None`: there is no majority.
    pub fn spare_coordinators(&self, without: &BTreeSet<NodeId>) -> Option<usize> {
        self.coordinators.difference(without).count().checked_sub(self.coordinators.len() / 2 + 1)
    }

    /// The node with this ID, defaults merged in; `None` if the cluster has no such node.
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.get(&id)
    }

    /// The coordinators' nodes, by ID.
    pub fn coordinator_nodes(&self) -> impl Iterator<Item = &Node> {
        self.coordinators.iter().filter_map(|id| self.nodes.get(id))
    }

    /// The coordinators without the witness, by ID.
    pub fn full_coordinators(&self) -> impl Iterator<Item = &Node> {
        self.coordinator_nodes().filter(|node| !node.witness)
    }

    /// Whether the OSDs are lost with the `/var` of this node: it has the only store of a monitor, and cannot rebuild that from
    /// its own OSDs, because some are encrypted or on other nodes.
    pub fn has_irreplaceable_var(&self, id: NodeId) -> bool {
        let needs_store = |node: &Node| node.osds.iter().any(|osd| osd.encrypted || node.id != id);
        self.coordinators.iter().eq([&id]) && self.nodes.values().any(needs_store)
    }

    /// Whether this node is a witness.
    pub fn is_witness(&self, id: NodeId) -> bool {
        self.node(id).is_some_and(|node| node.witness)
    }

    /// The two servers among the coordinators, if the third one is a witness.
    pub fn pair(&self) -> Option<[&Node; 2]> {
        let servers = self.full_coordinators().collect::<Vec<_>>().try_into().ok();
        servers.filter(|_| self.coordinators.len() == 3)
    }

    /// Whether Ceph keeps four copies on different OSDs of several servers, and writes with two. No node may then have more than
    /// two OSDs, so two copies remain without any one node.
    pub fn keeps_four_copies(&self) -> bool {
        let Ceph { failure_domain, pool, .. } = &self.settings.ceph;
        *failure_domain == FailureDomain::Osd
            && (pool.size, pool.min_size) == (4, 2)
            && self.coordinators.len() > 1
    }
}

/// The result of a check of the cluster file.
#[derive(Debug)]
pub struct Checked {
    /// The configuration; `None` if there are errors.
    pub config: Option<Config>,
    /// All errors and warnings, in the order of the file.
    pub problems: Vec<Problem>,
}

/// The only supported version of the format.
const VERSION: i128 = 1;

/// Checks a cluster file, and reports all problems at once, warnings included.
pub fn check(text: &str) -> Checked {
    check_from(Origin::Operator, text)
}

fn check_from(origin: Origin, text: &str) -> Checked {
    let mut checked = match document::parse(text) {
        Ok((tree, spots)) => check_tree(tree, spots, origin),
        Err(refusal) => Checked { config: None, problems: vec![unreadable(&refusal)] },
    };
    if origin == Origin::Operator {
        document::report_lookalikes(text, &mut checked);
    }
    checked
}

/// Reads a cluster file. If it has errors, all problems are returned, warnings included.
pub fn load(text: &str) -> Result<Config, Vec<Problem>> {
    let Checked { config, problems } = check(text);
    config.ok_or(problems)
}

/// Reads the cluster file in a node bundle. Values that older releases accepted are accepted there.
pub fn load_bundled(text: &str) -> Result<Config, Vec<Problem>> {
    let Checked { config, problems } = check_from(Origin::Bundle, text);
    config.ok_or(problems)
}

/// The JSON Schema of the cluster file, for editors.
pub fn schema() -> schemars::Schema {
    schemars::schema_for!(RawFile)
}

fn unreadable(refusal: &Refusal) -> Problem {
    Problem {
        severity: Severity::Error,
        position: refusal.position,
        path: String::new(),
        reason: refusal.reason.to_string(),
        value: None,
        help: refusal.help.map(str::to_owned),
        secret: false,
    }
}

fn check_tree(mut tree: Tree, mut spots: Spots, origin: Origin) -> Checked {
    let mut problems = Problems::default();
    tidy::tidy(&mut tree, &mut spots, &mut problems);
    if let Some(draft) = wrong_shape(&tree, &spots) {
        problems.push(draft);
        return Checked { config: None, problems: problems.finish(&spots, 0) };
    }
    let problems = RefCell::new(problems);
    let raw: Option<RawFile> = read::read(&tree, &spots, &problems);
    let check = Check { spots: &spots, problems: &problems, origin };
    let config = raw.as_ref().and_then(|raw| check::check(check, raw));
    if config.is_none() && !problems.borrow().has_errors() {
        problems
            .borrow_mut()
            .push(error(tree.spot, UNEXPLAINED).help("please report it with the file"));
    }
    let all_nodes = raw.as_ref().and_then(|raw| raw.nodes.get()).map_or(0, Vec::len);
    Checked { config, problems: problems.into_inner().finish(&spots, all_nodes) }
}

/// A file without a configuration and without an error is a bug. This message makes sure that a reason is always
/// reported.
const UNEXPLAINED: &str =
    "the file cannot be used, and Trilith has found no reason: this is a bug in Trilith";

/// Problems that would make all further messages useless.
fn wrong_shape(tree: &Tree, spots: &Spots) -> Option<problem::Draft> {
    let entries = match &tree.kind {
        Kind::Null => {
            let help = "`trilith cluster init` writes an example, and `trilith config schema` describes all keys";
            return Some(error(tree.spot, "the file is empty").help(help));
        }
        Kind::Map(entries) => entries,
        _ => {
            let reason = "a cluster file must be a map of keys and values";
            return Some(error(tree.spot, reason).help("begin with `version: 1`"));
        }
    };
    let (_, version) = entries.iter().find(|(key, _)| key == "version")?;
    match read::whole_number(&version.kind, spots.scalar(version.spot).unwrap_or_default()) {
        Ok(number) if number != VERSION => {
            let reason =
                format!("this program reads version {VERSION} of the cluster file, not {number}");
            let help = format!("write `version: {VERSION}`, or use a newer release of Trilith");
            Some(error(version.spot, reason).help(help))
        }
        _ => None,
    }
}
