//! The records of networks as entries. They are written as a [`Value`], so their fields are in alphabetical order.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};
use trilith_types::names::VmId;
use trilith_types::networks::{Named, Port, Records};

use super::transaction::data;
use super::{Kind, Location, Snapshot, Transaction};

const COUNTER: Location = Location { kind: Kind::Counter, name: String::new() };

impl Snapshot {
    /// Replaces the records of networks by new ones. If any entry differs, the counter changes too. The transaction
    /// fails if it would overwrite an entry that cannot be parsed, or take an address of such a port.
    pub fn put_networks(&self, networks: &Records) -> Transaction {
        let (old, new) = (entries(&self.networks), entries(networks));
        let removed = old.keys().filter(|at| !new.contains_key(*at)).map(|at| self.delete(at));
        let written = new.iter().filter(|(at, value)| old.get(*at) != Some(*value));
        let version = |at: &Location| self.version(at).filter(|_| old.contains_key(at));
        let written = written.map(|(at, value)| at.write(data(value), version(at)));
        let changes: Transaction = removed.chain(written).collect();
        if old == new {
            return changes;
        }
        let counter = data(&self.networks.counter.wrapping_add(1));
        changes.and(COUNTER.write(counter, self.version(&COUNTER)))
    }

    /// Writes the counter of networks again, so that this transaction conflicts with any other change of networks.
    pub fn touch_networks(&self) -> Transaction {
        let write = |version| COUNTER.write(data(&self.networks.counter), Some(version));
        self.version(&COUNTER).map_or_default(write)
    }

    /// Removes the ports of a VM, with their addresses.
    pub fn delete_ports(&self, vm: &VmId) -> Transaction {
        let ports = self.networks.ports.values().filter(|port| port.vm == *vm);
        ports.flat_map(port_entries).map(|(at, _)| self.delete(&at)).collect()
    }
}

fn entries(records: &Records) -> BTreeMap<Location, Value> {
    fn named<T: Serialize>(kind: Kind, all: &Named<T>) -> impl Iterator<Item = (Location, Value)> {
        all.iter().map(move |(name, it)| (Location { kind, name: name.to_string() }, json!(it)))
    }
    let mut all: BTreeMap<_, _> = records.ports.values().flat_map(port_entries).collect();
    all.extend(named(Kind::Tenant, &records.tenants));
    all.extend(named(Kind::Network, &records.networks));
    all.extend(named(Kind::Group, &records.groups));
    all.extend(named(Kind::Public, &records.publics));
    all
}

fn port_entries(port: &Port) -> impl Iterator<Item = (Location, Value)> {
    let addresses = port.addresses.iter().map(|address| {
        let name = format!("{},{address}", port.network);
        (Location { kind: Kind::Address, name }, json!(port.mac))
    });
    addresses.chain([(Location { kind: Kind::Port, name: port.mac.to_string() }, json!(port))])
}
