//! Finds the entries that [`Records`] lacks because they cannot be parsed.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use trilith_core::cluster::backups::inventory::{Inventory, PREFIX};
use trilith_core::cluster::fencing::{HANDOVER, HOLD};
use trilith_core::cluster::vms::{DRAINED, TREE, Vm};
use trilith_pvc::objects;
use trilith_zookeeper::{Cache, Versioned};

use super::{Records, path, places_path};

/// The records of the targets of backups, by the names of the targets.
pub(super) fn inventories(cache: &Cache) -> BTreeMap<String, Versioned<Inventory>> {
    let read = |name: &str| {
        Some((name.strip_prefix(PREFIX)?.to_owned(), cache.get(&format!("{TREE}/{name}")).ok()??))
    };
    cache.names(TREE).filter_map(read).collect()
}

impl Records {
    /// Fills in [`Self::unreadable`].
    pub(super) fn checked(self, cache: &Cache) -> Self {
        let mut check = Check { cache, found: BTreeSet::new() };
        check.folder::<Vm>("records", self.vms.len() + self.trash.len());
        check.versioned("tasks", &self.tasks);
        check.versioned("jobs", &self.jobs);
        check.versioned("peers", &self.peers);
        check.versioned("replicas", &self.replicas);
        check.versioned("templates", &self.templates);
        check.versioned("images", &self.images);
        check.versioned("volumes", &self.volumes);
        check.versioned("imports", &self.imports);
        check.versioned(objects::FOLDER, &self.pvc);
        check.versioned("tokens", &self.tokens);
        check.versioned("revoked", &self.revoked);
        check.versioned("fences", &self.fences);
        check.plain("nodes", &self.nodes);
        check.plain("tenants", &self.networks.tenants);
        check.plain("networks", &self.networks.networks);
        check.plain("groups", &self.networks.groups);
        check.plain("publics", &self.networks.publics);
        check.plain("ports", &self.networks.ports);
        let single = [
            (places_path(), self.places.is_some()),
            (DRAINED.into(), self.drained.is_some()),
            (HOLD.into(), self.hold.is_some()),
            (HANDOVER.into(), self.handover.is_some()),
        ];
        let single = single.into_iter().filter(|(path, is_read)| !is_read && cache.contains(path));
        check.found.extend(single.map(|(path, _)| path));
        Self { unreadable: check.found, ..self }
    }
}

struct Check<'a> {
    cache: &'a Cache,
    found: BTreeSet<String>,
}

impl Check<'_> {
    /// Parses a folder again only if it has more entries than were `read`.
    fn folder<T: DeserializeOwned>(&mut self, name: &str, read: usize) {
        let (cache, folder) = (self.cache, format!("{TREE}/{name}"));
        if cache.names(&folder).count() > read {
            let paths = cache.names(&folder).map(|entry| path(name, entry));
            self.found.extend(paths.filter(|path| cache.get::<T>(path).is_err()));
        }
    }

    fn plain<K, T: DeserializeOwned>(&mut self, name: &str, read: &BTreeMap<K, T>) {
        self.folder::<T>(name, read.len());
    }

    fn versioned<K, T: DeserializeOwned>(&mut self, name: &str, read: &BTreeMap<K, Versioned<T>>) {
        self.folder::<T>(name, read.len());
    }
}
