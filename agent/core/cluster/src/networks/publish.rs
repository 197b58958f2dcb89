//! Decides the records for VMs in the site's DNS.
//!
//! Each published record has a mark: a TXT record at `_trilith.NAME` with the ID of the installation and the record's value.
//! One update writes or removes both. So the zone itself shows which records this cluster may change, and a successor of the
//! controller needs no memory. The name of the cluster would not do: a second installation, as for a drill, has the same.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use trilith_config::cluster_file::dns::Publish;
use trilith_types::dns::{
    A, AAAA, CNAME, DNAME, Data, NS, PTR, TXT, Update, Zone, domains, lookup, reverse, zone_of,
};
use trilith_types::names::{DomainName, InstallationId, NetName};

pub use crate::records::stored::networks::Published;
use crate::records::{Kind, Snapshot};

#[cfg(test)]
mod tests;

/// The beginning of the name of a mark.
const MARK: &str = "_trilith.";

/// The desired state of one zone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Desired {
    /// The ID of this installation.
    owner: String,
    inherit: BTreeSet<InstallationId>,
    /// The records, without their marks.
    records: Zone,
    /// Whether records may be missing, because a VM or a port cannot be parsed. Then none is removed.
    is_partial: bool,
}

/// The changes of one zone.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// An update for each name that differs.
    pub updates: Vec<(String, Update)>,
    /// The names that cannot be published, with the reasons.
    pub problems: Vec<String>,
}

/// The problems of the chosen networks.
pub fn unusable(publish: &Publish, records: &Snapshot) -> Vec<String> {
    let problem = |name: &NetName| match records.networks.networks.get(name) {
        None => Some(format!("there is no network {name}: create it, or remove it there")),
        Some(network) if network.subnets.is_empty() => {
            Some(format!("the network {name} has no subnet, so its addresses are unknown"))
        }
        Some(_) => None,
    };
    publish.networks.keys().filter_map(problem).collect()
}

/// The desired state of the zones of the cluster file, and of former ones that are still on record.
pub fn desired(
    publish: &Publish,
    records: &Snapshot,
    owner: &str,
) -> BTreeMap<DomainName, Desired> {
    let is_partial = records.names_of(Kind::Vm).len() > records.vms.len() + records.trash.len()
        || records.names_of(Kind::Port).len() > records.networks.ports.len();
    let (owner, inherit) = (owner.to_owned(), publish.inherit.clone());
    let empty = Desired { owner, inherit, records: Zone::new(), is_partial };
    let zones = publish.zones.iter().chain(records.dns.zones.keys());
    let mut all: BTreeMap<DomainName, Desired> =
        zones.map(|zone| (zone.clone(), empty.clone())).collect();
    let mut add = |name: String, data: Data| {
        if let Some(zone) = zone_of(&publish.zones, &name).and_then(|zone| all.get_mut(zone)) {
            zone.records.entry(name).or_default().insert(data);
        }
    };
    for port in records.networks.ports.values() {
        let Some(domain) = publish.networks.get(&port.network) else { continue };
        let vm = records.vms.get(&port.vm).filter(|it| it.value.kept_until.is_none());
        let Some(vm) = vm else { continue };
        let name = format!("{}.{domain}", vm.value.name);
        for address in &port.addresses {
            add(name.clone(), Data::Address(*address));
            add(reverse(*address), Data::Pointer(name.clone()));
        }
    }
    all
}

impl Desired {
    /// Whether a zone that matches it has no record of this cluster.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty() && !self.is_partial
    }

    /// Whether [`Self::plan`] needs a record of the zone. The mark of an outdated record suffices to remove both.
    pub fn needs(&self, name: &str, data: &Data) -> bool {
        self.is_partial
            || self.records.contains_key(name)
            || name.starts_with(MARK)
            || matches!(data, Data::Redirect(NS | DNAME))
    }

    /// Compares it with the content of the zone `apex`.
    pub fn plan(&self, apex: &str, zone: &Zone) -> Plan {
        let marked = zone.keys().filter_map(|name| name.strip_prefix(MARK));
        let names: BTreeSet<&str> = self.records.keys().map(String::as_str).chain(marked).collect();
        let mut plan = Plan::default();
        for name in names {
            let (update, problem) = self.plan_name(apex, zone, name);
            plan.updates.extend(update.map(|it| (name.to_owned(), it)));
            plan.problems.extend(problem.map(|why| format!("{name} {why}")));
        }
        plan
    }

    fn plan_name(&self, apex: &str, zone: &Zone, name: &str) -> (Option<Update>, Option<String>) {
        let at = format!("{MARK}{name}");
        let marks = lookup(zone, &at, TXT);
        let (own, others): (Vec<Mark>, Vec<Mark>) =
            marks.iter().filter_map(Mark::parse).partition(|it| self.owns(&it.owner));
        let owned: BTreeSet<Data> = own.iter().map(|it| it.data.clone()).collect();
        let kinds = [A, AAAA, PTR, CNAME];
        let present: BTreeSet<Data> =
            kinds.iter().flat_map(|kind| lookup(zone, name, *kind)).collect();
        let mut wanted = self.records.get(name).cloned().unwrap_or_default();
        let mut problem = obstacle(apex, zone, name, others.first()).filter(|_| !wanted.is_empty());
        if problem.is_some() || !present.is_subset(&owned) {
            // A person may have entered exactly the right records.
            if problem.is_none() && !wanted.is_empty() && wanted != present {
                problem = Some("has a foreign record: remove that on the server".to_owned());
            }
            wanted.retain(|it| owned.contains(it) && present.contains(it));
        }
        if self.is_partial {
            wanted.extend(&owned & &present);
        }
        let mark = |data: &Data| Mark { owner: self.owner.clone(), data: data.clone() }.record();
        let old: BTreeSet<Data> = own.iter().filter_map(Mark::record).collect();
        let new: BTreeSet<Data> = wanted.iter().filter_map(mark).collect();
        let remove = [named(name, &owned - &wanted), named(&at, &old - &new)].concat();
        let add = [named(name, &wanted - &present), named(&at, &new - &old)].concat();
        // Another cluster or a person may change the name after the transfer.
        let mut expected = vec![(at, TXT, marks)];
        if !wanted.is_subset(&present) {
            expected.extend(kinds.map(|kind| (name.to_owned(), kind, lookup(zone, name, kind))));
        }
        let differs = !remove.is_empty() || !add.is_empty();
        (differs.then_some(Update { expected, remove, add }), problem)
    }

    fn owns(&self, owner: &str) -> bool {
        owner == self.owner || self.inherit.iter().any(|it| it.as_str() == owner)
    }
}

fn named(name: &str, all: BTreeSet<Data>) -> Vec<(String, Data)> {
    all.into_iter().map(|data| (name.to_owned(), data)).collect()
}

/// The reason why a name is not available to this cluster, whatever its addresses are. `other`: a foreign mark.
fn obstacle(apex: &str, zone: &Zone, name: &str, other: Option<&Mark>) -> Option<String> {
    if let Some(Mark { owner, .. }) = other {
        return Some(format!(
            "is published by the installation {owner}: if that is gone for good, add it to `dns.publish.inherit`"
        ));
    }
    if name == apex {
        return Some("is the name of the zone itself: rename the VM".to_owned());
    }
    let has = |domain: &str, kind: u16| !lookup(zone, domain, kind).is_empty();
    let cut = domains(name).find(|&it| has(it, DNAME) || (it != apex && has(it, NS)))?;
    Some(format!("is in {cut}, which leads to another zone: correct `dns.publish.zones`"))
}

/// The proof that an installation has written a record.
struct Mark {
    owner: String,
    data: Data,
}

impl Mark {
    fn parse(record: &Data) -> Option<Self> {
        let Data::Text(text) = record else { return None };
        let (owner, value) = text.split_once(' ')?;
        let data =
            value.parse::<IpAddr>().map_or_else(|_| Data::Pointer(value.to_owned()), Data::Address);
        Some(Self { owner: owner.to_owned(), data })
    }

    fn record(&self) -> Option<Data> {
        match &self.data {
            Data::Address(address) => Some(Data::Text(format!("{} {address}", self.owner))),
            Data::Pointer(name) => Some(Data::Text(format!("{} {name}", self.owner))),
            Data::Text(_) | Data::Redirect(_) => None,
        }
    }
}
