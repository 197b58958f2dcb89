//! The records of networks as entries in ZooKeeper below [`TREE`].
//!
//! | path | content |
//! |---|---|
//! | `tenants/NAME` | [`Tenant`] |
//! | `networks/NAME` | [`Network`] |
//! | `groups/NAME` | [`Group`] |
//! | `publics/NAME` | [`Public`] |
//! | `ports/MAC` | [`Port`] |
//! | `addresses/NETWORK,ADDRESS` | the Ethernet address of the port. Creating the entry reserves the address |
//! | `counters/networks` | the number of changes. Each change but the removal of a VM's ports replaces it |

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::cluster::vms::TREE;
use crate::types::names::VmId;
use crate::types::networks::{Group, Named, Network, Port, Public, Records, Tenant};

/// The folders below [`TREE`].
pub const FOLDERS: [&str; 7] =
    ["tenants", "networks", "groups", "publics", "ports", "addresses", "counters"];
/// The path of [`Records::counter`].
pub const COUNTER: &str = "/trilith/vms/counters/networks";

impl Records {
    /// Parses the entries that `folder` returns for a path. Those that this release cannot parse are left out.
    pub fn read(folder: impl Fn(&str) -> Vec<Value>) -> Self {
        fn all<T: DeserializeOwned, K: Ord>(
            values: Vec<Value>,
            key: fn(&T) -> K,
        ) -> BTreeMap<K, T> {
            let all = values.into_iter().filter_map(|value| serde_json::from_value(value).ok());
            all.map(|record| (key(&record), record)).collect()
        }
        let of = |name: &str| folder(&format!("{TREE}/{name}"));
        Self {
            tenants: all(of("tenants"), |it: &Tenant| it.name.clone()),
            networks: all(of("networks"), |it: &Network| it.name.clone()),
            groups: all(of("groups"), |it: &Group| it.name.clone()),
            publics: all(of("publics"), |it: &Public| it.name.clone()),
            ports: all(of("ports"), |it: &Port| it.mac),
            counter: all(of("counters"), |it: &u32| *it).into_keys().next().unwrap_or_default(),
        }
    }

    /// The entries that differ from those of earlier records, by their paths; `None` removes one. If there are any, the
    /// counter is among them.
    pub fn changes_since(&self, before: &Self) -> BTreeMap<String, Option<Value>> {
        let (old, new) = (before.entries(), self.entries());
        let removed =
            old.keys().filter(|path| !new.contains_key(*path)).map(|path| (path.clone(), None));
        let written = new.iter().filter(|(path, value)| old.get(*path) != Some(value));
        let written = written.map(|(path, value)| (path.clone(), Some(value.clone())));
        let mut changes: BTreeMap<_, _> = removed.chain(written).collect();
        if !changes.is_empty() {
            changes.insert(COUNTER.to_owned(), Some(before.counter.wrapping_add(1).into()));
        }
        changes
    }

    /// The paths of the ports of a VM, and of their addresses.
    pub fn paths_of(&self, vm: &VmId) -> Vec<String> {
        let ports = self.ports.values().filter(|port| port.vm == *vm);
        ports.flat_map(port_entries).map(|(path, _)| path).collect()
    }

    fn entries(&self) -> BTreeMap<String, Value> {
        fn named<'a, T: Serialize>(
            folder: &'a str,
            all: &'a Named<T>,
        ) -> impl Iterator<Item = (String, Value)> + 'a {
            all.iter().map(move |(name, it)| (format!("{TREE}/{folder}/{name}"), json!(it)))
        }
        let mut all: BTreeMap<_, _> = self.ports.values().flat_map(port_entries).collect();
        all.extend(named("tenants", &self.tenants).chain(named("networks", &self.networks)));
        all.extend(named("groups", &self.groups).chain(named("publics", &self.publics)));
        all
    }

    /// A number from 1 to `last` that is not in `used`.
    pub(super) fn free_number(&self, last: u16, used: &BTreeSet<u16>) -> Option<u16> {
        let begin = u16::try_from(self.counter % u32::from(last)).ok()? + 1;
        (begin..=last).chain(1..begin).find(|number| !used.contains(number))
    }
}

fn port_entries(port: &Port) -> impl Iterator<Item = (String, Value)> {
    let addresses = port.addresses.iter();
    let addresses =
        addresses.map(|it| (format!("{TREE}/addresses/{},{it}", port.network), json!(port.mac)));
    addresses.chain([(format!("{TREE}/ports/{}", port.mac), json!(port))])
}
