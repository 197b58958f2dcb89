//! Parses a changed entry into its field of a [`Snapshot`]. The former value goes, also if the new one cannot be parsed.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use trilith_protocol::keeper::{Fenced, UNKNOWN_BOOT};
use trilith_types::names::{BadValue, NodeId, VmId};

use super::stored::vms::{NodeVms, Vm};
use super::{Entry, Key, Kind, Location, Snapshot, Table, Versioned};

/// The error is the reason why the entry cannot be parsed.
type Parsed<T = ()> = Result<T, String>;

/// The new state of an entry; `None`: it was removed.
#[derive(Clone, Copy)]
struct Update<'a> {
    name: &'a str,
    entry: Option<&'a Entry>,
}

fn node(name: &str) -> Parsed<NodeId> {
    let id = name.parse::<u16>().ok().and_then(|id| NodeId::try_from(id).ok());
    id.ok_or_else(|| "its name is not the ID of a node".to_owned())
}

impl Update<'_> {
    fn key<K: TryFrom<String, Error = BadValue>>(self) -> Parsed<K> {
        K::try_from(self.name.to_owned()).map_err(|BadValue(reason)| reason)
    }

    fn value<T: DeserializeOwned>(self) -> Parsed<Option<Versioned<T>>> {
        self.entry.map(Entry::parse).transpose()
    }

    fn keyed<K: Ord + Clone, T: DeserializeOwned>(
        self,
        key: K,
        table: &mut Table<K, Versioned<T>>,
    ) -> Parsed {
        table.remove(&key);
        if let Some(value) = self.value()? {
            table.insert(key, value);
        }
        Ok(())
    }

    fn named<T: DeserializeOwned>(self, table: &mut Table<String, Versioned<T>>) -> Parsed {
        self.keyed(self.name.to_owned(), table)
    }

    fn single<T: DeserializeOwned>(self, field: &mut Option<Versioned<T>>) -> Parsed {
        *field = None;
        *field = self.value()?;
        Ok(())
    }

    fn plain<T: DeserializeOwned + Default>(self, field: &mut T) -> Parsed {
        *field = T::default();
        *field = self.value::<T>()?.map_or_default(|it| it.value);
        Ok(())
    }

    fn mapped<K: Ord + TryFrom<String, Error = BadValue>, T: DeserializeOwned>(
        self,
        map: &mut BTreeMap<K, T>,
    ) -> Parsed {
        let key: K = self.key()?;
        map.remove(&key);
        map.extend(self.value::<T>()?.map(|it| (key, it.value)));
        Ok(())
    }
}

impl Snapshot {
    pub(super) fn parse(&mut self, at: &Location, entry: Option<&Entry>) -> Parsed {
        let update = Update { name: &at.name, entry };
        match at.kind {
            Kind::Vm => self.parse_vm(update),
            Kind::Name => update.named(&mut self.names),
            Kind::Freezes => update.named(&mut self.freezes),
            Kind::Image => update.keyed(update.key()?, &mut self.images),
            Kind::Volume => update.named(&mut self.volumes),
            Kind::Template => update.named(&mut self.templates),
            Kind::Task => update.named(&mut self.tasks),
            Kind::Job => update.named(&mut self.jobs),
            Kind::Inventory => update.named(&mut self.inventories),
            Kind::Installation => update.single(&mut self.installation),
            Kind::Peer => update.named(&mut self.peers),
            Kind::Replica => update.named(&mut self.replicas),
            Kind::Token => update.keyed(update.key()?, &mut self.tokens),
            Kind::User => update.named(&mut self.users),
            Kind::SignIn => update.named(&mut self.sign_ins),
            Kind::Revoked => update.named(&mut self.revoked),
            Kind::Report => self.parse_report(update),
            Kind::Fence => update.keyed(node(update.name)?, &mut self.fences),
            Kind::Rollbacks => update.plain(&mut self.rollbacks),
            Kind::Places => update.single(&mut self.places),
            Kind::Repaired => update.plain(&mut self.repaired),
            Kind::Drained => update.single(&mut self.drained),
            Kind::Cpus => update.plain(&mut self.cpus),
            Kind::Absences => update.single(&mut self.absences),
            Kind::Space => update.plain(&mut self.space),
            Kind::Bmcs => update.plain(&mut self.bmcs),
            Kind::Dns => update.plain(&mut self.dns),
            Kind::Certificate => update.plain(&mut self.certificate),
            Kind::Hold => update.single(&mut self.hold),
            Kind::Shutdown => update.single(&mut self.shutdown),
            Kind::Ups => update.keyed(node(update.name)?, &mut self.ups),
            Kind::Handover => update.single(&mut self.handover),
            Kind::Lock => {
                self.has_controller = entry.is_some();
                update.single(&mut self.lock)
            }
            Kind::Share => update.keyed(node(update.name)?, &mut self.shares),
            Kind::Summary => update.single(&mut self.summary),
            Kind::Tenant => update.mapped(&mut Arc::make_mut(&mut self.networks).tenants),
            Kind::Network => update.mapped(&mut Arc::make_mut(&mut self.networks).networks),
            Kind::Group => update.mapped(&mut Arc::make_mut(&mut self.networks).groups),
            Kind::Public => update.mapped(&mut Arc::make_mut(&mut self.networks).publics),
            Kind::Port => update.mapped(&mut Arc::make_mut(&mut self.networks).ports),
            Kind::Counter => update.plain(&mut Arc::make_mut(&mut self.networks).counter),
            // Marks and addresses only have to exist. `Self::follow` parses the kinds of PVC.
            Kind::Alive | Kind::Address | Kind::Rights | Kind::Import | Kind::Pvc => Ok(()),
        }
    }

    fn parse_vm(&mut self, update: Update<'_>) -> Parsed {
        let id: VmId = update.key()?;
        self.vms.remove(&id);
        self.trash.remove(&id);
        if let Some(vm) = update.value::<Vm>()? {
            let table = if vm.value.is_in_trash() { &mut self.trash } else { &mut self.vms };
            table.insert(id, vm);
        }
        Ok(())
    }

    fn parse_report(&mut self, update: Update<'_>) -> Parsed {
        let id = node(update.name)?;
        self.nodes.remove(&id);
        if let Some(report) = update.value::<NodeVms>()? {
            self.nodes.insert(id, report.value);
        }
        Ok(())
    }

    /// All nodes with a fence, each with its fenced boot. That of a fence that cannot be parsed is [`UNKNOWN_BOOT`].
    pub fn fenced(&self) -> Fenced {
        let ids = self.names_of(Kind::Fence).into_iter().filter_map(|name| node(name).ok());
        let unknown = ids.map(|id| (id, UNKNOWN_BOOT.to_owned()));
        let mut all: Fenced = unknown.collect();
        all.extend(self.fences.iter().map(|(id, it)| (*id, it.value.boot.clone())));
        all
    }

    /// Updates [`Self::alive`] after the change of an entry. A fence also counts if it cannot be parsed.
    pub(super) fn update_alive(&mut self, at: &Location) {
        if !matches!(at.kind, Kind::Report | Kind::Alive | Kind::Fence) {
            return;
        }
        let Ok(id) = node(&at.name) else { return };
        let has_session = self.nodes.contains_key(&id) && self.contains(&Key::alive(id));
        if has_session && !self.contains(&Key::fence(id)) {
            self.alive.insert(id);
        } else {
            self.alive.remove(&id);
        }
    }
}
