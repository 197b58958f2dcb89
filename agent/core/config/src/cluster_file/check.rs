//! The last step of reading a cluster file: checks the merged values against each other. All problems are reported, and
//! only a file without errors becomes a [`Config`].

mod addresses; // no two hosts have the same address
mod api; // the name of the API, its certificate, and OIDC
mod availability; // when silent nodes are fenced
mod backups; // targets and schedules
mod disks; // disk rules and OSDs
mod dns; // the names of VMs in the site's DNS
mod kinds; // the kind of each link
mod links; // how the links of one node depend on each other
mod marks; // the values that recognise each node's server
mod monitoring; // alerts and the history
mod mtus; // no MTU is larger than that of the link below
mod networks; // the core networks
mod nodes; // the nodes, alone and compared with each other
mod pools; // Ceph's pools
mod power; // management controllers and switched outlets
mod pvc; // PVC's clients and names
mod reserve; // CPUs and memory that are reserved for services
mod rings; // networks without a switch
mod routes; // static routes
mod routing; // FRR
mod services; // Ceph, Postgres, ZooKeeper, updates, logs
mod snmp; // polling by SNMP
mod subnets; // the subnets of a network, of its racks and of single nodes
mod template; // values that are still those of `trilith cluster init`
mod ups; // the UPS
mod vm_networks; // trunks, VNIs and routed prefixes
mod witness; // the small third coordinator of two servers

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt::Display;
use std::hash::Hash;
use std::net::IpAddr;

use trilith_types::names::{Host, NodeId};

use super::given::Given;
use super::merge::{MergedNode, merge};
use super::problem::{Draft, Problems, error, warning};
use super::raw::{List, RawCluster, RawFile};
use super::spots::{Spot, Spots};
use super::{Config, Networks, Settings, limits};

/// An error that has already been reported.
#[derive(Debug, Clone, Copy)]
struct Told;

/// The origin of a cluster file's text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// An operator's file in its present form.
    Operator,
    /// A node bundle, which may come from an older release.
    Bundle,
}

/// The context of every check: the positions of all values, and the list of problems.
#[derive(Clone, Copy)]
pub(super) struct Check<'a> {
    pub(super) spots: &'a Spots,
    pub(super) problems: &'a RefCell<Problems>,
    pub(super) origin: Origin,
}

impl Check<'_> {
    pub(super) fn tell(self, draft: Draft) {
        self.problems.borrow_mut().push(draft);
    }

    /// Reports an error that earlier releases did not detect. In a node bundle it is only a warning, because a node
    /// must start with the bundle that it has.
    fn tell_new(self, draft: Draft) {
        self.tell(if self.origin == Origin::Bundle { draft.into_warning() } else { draft });
    }

    /// Reports a problem of a node, whose cause may be in the cluster's defaults.
    fn tell_on(self, node: &MergedNode, draft: Draft) {
        self.tell(draft.seen_on(node.spot, &node.label, self.spots));
    }

    /// Returns the value of a required key. If the key is missing, reports this at the position of `parent`.
    fn need<T: Clone>(self, given: &Given<T>, parent: Spot, key: &str, help: &str) -> Option<T> {
        if given.is_absent() {
            self.tell(error(parent, format!("the key `{key}` is missing")).help(help));
        }
        given.get().cloned()
    }

    /// Returns the valid items of a list with their positions, and reports items that are listed twice.
    fn distinct<T: Clone + Eq + Hash + Display>(
        self,
        list: &List<T>,
        what: &str,
    ) -> Vec<(T, Spot)> {
        let mut seen = HashSet::new();
        let mut distinct = Vec::new();
        for (item, spot) in items(list) {
            if seen.insert(item) {
                distinct.push((item.clone(), spot));
            } else {
                let reason = format!("{what} {item} is listed twice");
                self.tell(error(spot, reason).help("remove one of the two"));
            }
        }
        distinct
    }
}

/// Joins the first items into a text for the advice.
fn some<T: Display>(words: impl IntoIterator<Item = T>) -> String {
    const MOST: usize = 12;
    let mut words = words.into_iter();
    let first: Vec<String> = words.by_ref().take(MOST).map(|word| word.to_string()).collect();
    let more = if words.next().is_some() { ", …" } else { "" };
    first.join(", ") + more
}

/// The valid items of a list with their positions.
fn items<T>(list: &List<T>) -> impl Iterator<Item = (&T, Spot)> {
    list.get().into_iter().flatten().filter_map(Given::at)
}

/// Returns the value, or the default if it is absent or wrong. A wrong value has been reported, so the file is refused
/// anyway.
fn given_or<T: Clone>(given: &Given<T>, default: T) -> T {
    given.get().cloned().unwrap_or(default)
}

/// Checks the whole file. Returns `None` after reporting an error.
pub(super) fn check(check: Check<'_>, file: &RawFile) -> Option<Config> {
    check_version(check, file);
    if !limits::within(check, file) {
        return None;
    }
    let merged = merge(file);
    let networks = networks::networks(check, file, &merged);
    let coordinators = coordinators(check, file, &merged, &networks);
    let nodes = nodes::nodes(check, file, &merged, &networks, &coordinators);
    witness::witness(check, &merged, &coordinators);
    addresses::addresses(check, file, &merged, &networks);
    template::template(check, file, &merged, &networks);
    let settings = settings(check, file, &merged, &networks);
    let cluster = cluster(check, file);
    let time_servers =
        check.distinct(&file.time.get().cloned().unwrap_or_default().servers, "time server");
    let dns_servers = dns_servers(check, file);
    warn_of_names(check, &time_servers, &dns_servers);
    let ssh_keys = check.distinct(&file.ssh.get().cloned().unwrap_or_default().keys, "the key");
    // A node that falls back to an older release could not read its bundle.
    for (_, spot) in ssh_keys.iter().filter(|(key, _)| key.is_ecdsa()) {
        check.tell(error(*spot, "nodes take no ECDSA keys").help("use ssh-ed25519"));
    }
    if check.problems.borrow().has_errors() {
        return None;
    }
    let (name, domain) = cluster?;
    let config = Config {
        name,
        domain,
        coordinators: coordinators.into_keys().collect(),
        time_servers: values(time_servers),
        dns_servers,
        networks: Networks { distinct: networks.iter().map(networks::Core::valid).collect() },
        nodes: nodes?,
        settings: settings?,
        ssh_keys: values(ssh_keys),
    };
    pools::warn_of_division(check, &merged, &config);
    pools::four_copies_fit(check, file, &config);
    subnets::compare(check, &networks, &config);
    rings::compare(check, &networks, &config);
    rings::asn(check, file, &config);
    api::compare(check, file, &config);
    backups::compare(check, file, &config);
    vm_networks::compare(check, file, &config);
    (pools::erasure_fits(check, file, &config) && !check.problems.borrow().has_errors())
        .then_some(config)
}

fn carries_osds(node: &MergedNode) -> bool {
    node.osds.get().is_some_and(|osds| !osds.is_empty())
}

fn values<T>(items: Vec<(T, Spot)>) -> Vec<T> {
    items.into_iter().map(|(item, _)| item).collect()
}

fn check_version(check: Check<'_>, file: &RawFile) {
    check.need(&file.version, Spot::ROOT, "version", "write `version: 1` as the first line");
}

fn cluster(
    check: Check<'_>,
    file: &RawFile,
) -> Option<(trilith_types::names::ClusterName, trilith_types::names::DomainName)> {
    let help = "write\ncluster:\n  name: home\n  domain: lab.example.net";
    let RawCluster { name, domain } = check.need(&file.cluster, Spot::ROOT, "cluster", help)?;
    let spot = file.cluster.at().map_or(Spot::ROOT, |(_, spot)| spot);
    let name = check.need(&name, spot, "name", "write `name: home`: one DNS label");
    let domain = check.need(&domain, spot, "domain", "write `domain: lab.example.net`");
    Some((name?, domain?))
}

/// The highest server number of ZooKeeper (`myid` in its administrator's guide). The number is the node ID.
const HIGHEST_SERVER_NUMBER: u16 = 255;

/// Checks the coordinators, and returns them by ID.
fn coordinators(
    check: Check<'_>,
    file: &RawFile,
    merged: &[MergedNode],
    cores: &[networks::Core],
) -> BTreeMap<NodeId, Spot> {
    let help = "write `coordinators: [1, 2, 3]`: the IDs of 1, 3, 5 or 7 nodes";
    check.need(&file.coordinators, Spot::ROOT, "coordinators", help);
    let Some((list, spot)) = file.coordinators.at() else { return BTreeMap::new() };
    let listed = check.distinct(&file.coordinators, "coordinator");
    if listed.len() == list.len() {
        check_count(check, listed.len(), spot);
    }
    let nodes = known_ids(file);
    for (id, spot) in &listed {
        if u16::from(*id) > HIGHEST_SERVER_NUMBER {
            let node = merged.iter().find(|node| node.id.get() == Some(id));
            refuse_high_id(check, *spot, node, cores);
        }
        if let Some(nodes) = nodes.as_ref().filter(|nodes| !nodes.contains(id)) {
            let reason = format!("coordinator {id} is not a node");
            let help = format!("the nodes' IDs are {}; list some of them", some(nodes));
            check.tell(error(*spot, reason).help(help));
        }
    }
    listed.into_iter().collect()
}

fn check_count(check: Check<'_>, count: usize, spot: Spot) {
    let draft = match count {
        0 => error(spot, "there is no coordinator").help("list 3 node IDs, or 1 for a lab"),
        1 => warning(spot, "with a single coordinator, its failure stops the cluster").help(
            "for a lab this is fine; otherwise list 3 node IDs; `trilith apply` also adds them to a \
             running cluster",
        ),
        3 | 5 | 7 => return,
        // `trilith apply` changes the coordinators one at a time.
        2 | 4 | 6 | 8 if check.origin == Origin::Bundle => return,
        2 | 4 | 6 => {
            let reason = format!(
                "{count} coordinators survive no more failures than {}: the number must be odd",
                count - 1
            );
            error(spot, reason).help(format!("list {} or {} node IDs", count - 1, count + 1))
        }
        _ => error(
            spot,
            format!("{count} coordinators are too many: each write waits for a majority"),
        )
        .help("list 3, 5 or 7 node IDs; the other nodes are hypervisors"),
    };
    check.tell(draft);
}

/// The IDs of all nodes; `None` if one of them is missing or wrong, which is reported elsewhere.
fn known_ids(file: &RawFile) -> Option<BTreeSet<NodeId>> {
    let nodes = file.nodes.get().filter(|nodes| !nodes.is_empty())?;
    nodes.iter().map(|node| node.get()?.id.get().copied()).collect()
}

/// Refuses a coordinator whose ID is above the highest server number. With a lower ID, the node
/// would get other addresses, so the advice names the keys that keep its present ones.
fn refuse_high_id(
    check: Check<'_>,
    spot: Spot,
    node: Option<&MergedNode>,
    cores: &[networks::Core],
) {
    let reason = format!(
        "a coordinator's ID is its ZooKeeper server number, which is at most {HIGHEST_SERVER_NUMBER}"
    );
    let kept = node.map_or_default(|node| addresses::kept(node, cores));
    let kept = if kept.is_empty() {
        String::new()
    } else {
        format!("; to keep its address, give the node {}", some(kept))
    };
    let help = format!("give the coordinator an ID from 1 to {HIGHEST_SERVER_NUMBER}{kept}");
    check.tell(error(spot, reason).help(help));
}

fn dns_servers(check: Check<'_>, file: &RawFile) -> Vec<IpAddr> {
    let mut seen = BTreeSet::new();
    let dns = file.dns.get().cloned().unwrap_or_default();
    let mut servers = Vec::new();
    for (address, spot) in items(&dns.servers) {
        if seen.insert(address.0) {
            servers.push(address.0);
        } else {
            let reason = format!("DNS server {} is listed twice", address.0);
            check.tell(error(spot, reason).help("remove one of the two"));
        }
    }
    servers
}

fn warn_of_names(check: Check<'_>, hosts: &[(Host, Spot)], dns_servers: &[IpAddr]) {
    if !dns_servers.is_empty() {
        return;
    }
    for (host, spot) in hosts {
        if let Host::Name(name) = host {
            let reason = format!("`{name}` is a DNS name, and there are no DNS servers");
            check.tell(
                warning(*spot, reason).help("give `dns: {servers: […]}`, or an address here"),
            );
        }
    }
}

fn settings(
    check: Check<'_>,
    file: &RawFile,
    nodes: &[MergedNode],
    networks: &[networks::Core],
) -> Option<Settings> {
    let ceph = services::ceph(check, file, nodes);
    let postgres = services::postgres(check, file);
    let zookeeper = services::zookeeper(check, file);
    let frr = routing::frr(check, file, networks);
    let update = services::update(check, file);
    let logging = services::logging(check, file);
    let metrics = services::metrics(check, file);
    Some(Settings {
        api: api::values(check, file),
        dns: dns::values(check, file),
        ups: ups::values(check, file),
        survive: services::survive(check, file, nodes),
        declined: super::declined::Declined::of(file),
        balance: file.vms.get().and_then(|vms| vms.balance.get()).copied().unwrap_or_default(),
        move_bandwidth: services::move_bandwidth(check, file),
        emulation: file.vms.get().and_then(|vms| vms.emulation.get()) == Some(&true),
        backups: backups::values(check, file),
        vm_networks: vm_networks::values(check, file),
        ceph: ceph?,
        postgres,
        zookeeper: zookeeper?,
        frr: frr.ok()?,
        update: update.ok()?,
        logging: logging?,
        metrics,
        availability: availability::policy(check, file),
        alerts: monitoring::alerts(check, file),
        history: monitoring::history(check, file),
        snmp: snmp::values(check, file),
        pvc: pvc::values(check, file),
    })
}
