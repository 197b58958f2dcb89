//! The secrets that a node needs. The operator's tool puts exactly these into a bundle, and the agent checks the bundle
//! against the same list.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use trilith_types::names::SecretName;

use super::Secret;
use crate::cluster_file::api::Api;
use crate::cluster_file::ups::Ups;
use crate::cluster_file::{Config, Node, Role};

/// The Ceph entities whose keys every node has.
pub const CEPH_EVERYWHERE: [&str; 2] = ["client.libvirt", "client.trilith"];

/// The secrets that one node needs. It gets no others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Needs {
    /// The names that its certificate must have.
    pub names: CertificateNames,
    /// Whether the node is a coordinator and so needs the accounts of Patroni and Postgres.
    pub coordinator: bool,
    /// The Ceph entities whose keys it needs.
    pub ceph: BTreeSet<String>,
    /// The secrets that the cluster file refers to and this node uses.
    pub named: BTreeSet<SecretName>,
}

/// The subject, names and addresses of a certificate.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CertificateNames {
    /// The common name, which is the whole subject. The access lists of ZooKeeper and libvirt identify nodes by it, and
    /// all TLS libraries write a subject with a single name in the same way.
    pub common: String,
    /// DNS names.
    pub dns: BTreeSet<String>,
    /// IP addresses.
    pub addresses: BTreeSet<IpAddr>,
}

impl Needs {
    /// The secrets that `node` needs.
    pub fn of(config: &Config, node: &Node) -> Self {
        let coordinator = node.role == Role::Coordinator;
        Self {
            names: CertificateNames::of(config, node),
            coordinator,
            ceph: ceph_entities(config, node),
            named: if coordinator { required(config) } else { BTreeSet::new() },
        }
    }
}

impl CertificateNames {
    /// The names for a node's certificate: the node's name, with and without the cluster's domain, and its core
    /// addresses. Coordinators also have the floating addresses, because each of them can become their holder.
    pub fn of(config: &Config, node: &Node) -> Self {
        let name = node.name.as_str();
        let common = format!("{name}.{}", config.domain);
        let own = node.networks.iter().flat_map(|network| &network.addresses);
        let mut addresses: BTreeSet<IpAddr> = own.map(|address| address.address.addr()).collect();
        if node.role == Role::Coordinator {
            let subnets = config.networks.distinct.iter().flat_map(|network| &network.subnets);
            addresses.extend(subnets.filter_map(|subnet| subnet.floating));
        }
        Self { dns: BTreeSet::from([name.to_owned(), common.clone()]), common, addresses }
    }

    /// The names for a person's certificate, which needs only a subject.
    pub fn person(name: &str) -> Self {
        Self { common: name.to_owned(), ..Self::default() }
    }
}

/// The entities of Ceph's managers, one on each coordinator and named after its node.
pub fn ceph_managers(config: &Config) -> impl Iterator<Item = String> {
    config.coordinator_nodes().map(|node| format!("mgr.{}", node.name))
}

/// All Ceph entities of the cluster. The monitors get them when they found the cluster.
pub fn ceph_cluster(config: &Config) -> BTreeSet<String> {
    let fixed = ["mon.", "client.admin", "client.bootstrap-osd"];
    let fixed = fixed.into_iter().chain(CEPH_EVERYWHERE).map(str::to_owned);
    fixed.chain(ceph_managers(config)).collect()
}

fn ceph_entities(config: &Config, node: &Node) -> BTreeSet<String> {
    if node.role == Role::Coordinator {
        return ceph_cluster(config);
    }
    let disks = (!node.osds.is_empty()).then_some("client.bootstrap-osd");
    CEPH_EVERYWHERE.into_iter().chain(disks).map(str::to_owned).collect()
}

/// All secrets that the cluster file refers to: the passwords of upstream routers, management controllers, PDUs and
/// backup targets. Coordinators get those that are set.
pub fn all_named(config: &Config) -> BTreeSet<SecretName> {
    let controllers = config.nodes.values().filter_map(|node| node.bmc.as_ref());
    let outlets = config.nodes.values().flat_map(|node| &node.outlets).map(|it| it.secret.clone());
    controllers.map(|bmc| bmc.secret.clone()).chain(outlets).chain(required(config)).collect()
}

/// The passwords of the upstream routers, to which the coordinators connect, and the secrets of backups, alerts, DNS,
/// the API and the UPS.
fn required(config: &Config) -> BTreeSet<SecretName> {
    let routers = config.settings.frr.iter().flat_map(|frr| &frr.peers);
    routers
        .filter_map(|peer| peer.secret.clone())
        .chain(config.settings.backups.secrets().cloned())
        .chain(config.settings.alerts.secrets().cloned())
        .chain(config.settings.snmp.iter().map(|it| it.secret.clone()))
        .chain(config.settings.dns.iter().map(|it| it.server.secret.clone()))
        .chain(config.settings.api.iter().filter_map(Api::tsig_secret).cloned())
        .chain(config.settings.api.iter().filter_map(Api::oidc_secret).cloned())
        .chain(config.settings.ups.iter().filter_map(Ups::secret).cloned())
        .collect()
}

/// The text in a node bundle in place of the password of a management controller. Earlier releases wrote it always.
const WITHHELD: &str = "withheld: no program on this node uses this secret";

/// Gives a fixed text to the passwords of management controllers that are not set. Agents of older releases refuse the
/// bundle of a coordinator without these entries.
pub(crate) fn fill_in(config: &Config, node: &Node, named: &mut BTreeMap<SecretName, Secret>) {
    for name in all_named(config).into_iter().filter(|_| node.role == Role::Coordinator) {
        named.entry(name).or_insert_with(|| Secret::from(WITHHELD.to_owned()));
    }
}

/// The password of a management controller in a node bundle; `None`: the bundle does not have it.
pub fn bmc_password<'a>(
    named: &'a BTreeMap<SecretName, Secret>,
    name: &SecretName,
) -> Option<&'a Secret> {
    named.get(name).filter(|secret| secret.reveal() != WITHHELD)
}

/// The longest password of a BGP session, in bytes: the limit of the kernel (`TCP_MD5SIG_MAXKEYLEN`) and of FRR. With a
/// longer one, the session is never established.
const LONGEST_BGP_PASSWORD: usize = 80;

/// Why a secret cannot be used for its purpose in the cluster file; `None`: it can. Only new secrets and new bundles
/// are checked, because a node must start with the bundle that it has.
pub fn unfit(config: &Config, name: &SecretName, secret: &Secret) -> Option<String> {
    if let Some(reason) = config.settings.alerts.unfit(name, secret.reveal()) {
        return Some(reason.into());
    }
    let polling = config.settings.snmp.as_ref();
    if let Some(reason) = polling.and_then(|it| it.unfit(name, secret.reveal())) {
        return Some(reason.into());
    }
    let is_tsig = config.settings.dns.as_ref().is_some_and(|it| it.server.secret == *name)
        || config.settings.api.as_ref().and_then(Api::tsig_secret) == Some(name);
    if is_tsig && BASE64_STANDARD.decode(secret.reveal().trim()).is_err() {
        return Some("a TSIG key is in base64, without its name, its algorithm or quotes".into());
    }
    let mut targets = config.settings.backups.targets.values();
    if targets.any(|it| it.location.secret() == Some(name)) && !secret.reveal().contains(':') {
        return Some(
            "the secret of an S3 store is ACCESS_KEY:SECRET_KEY, and this one has no colon".into(),
        );
    }
    let mut routers = config.settings.frr.iter().flat_map(|frr| &frr.peers);
    let bgp = routers.any(|peer| peer.secret.as_ref() == Some(name));
    let length = secret.reveal().len();
    (bgp && length > LONGEST_BGP_PASSWORD).then(|| {
        format!("a router's password has at most {LONGEST_BGP_PASSWORD} bytes, and this one has {length}")
    })
}
