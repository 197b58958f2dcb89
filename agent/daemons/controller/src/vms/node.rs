//! This node's own part: orders and the revoked operators for its agent, requests to move its VMs, and its report for the
//! others.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use tracing::info;
use trilith_core::cluster::access::operators;
use trilith_core::cluster::fencing::bmc::Server;
use trilith_core::cluster::keeper::Status;
use trilith_core::cluster::upstream::Upstream;
use trilith_core::cluster::vms::moves::{self, Requests};
use trilith_core::cluster::vms::targets::{self, Permits};
use trilith_core::cluster::vms::{NodeVms, TREE, decision, format};
use trilith_core::node::render::records::Accounts;
use trilith_core::node::render::rollout::settings::Settings;
use trilith_core::node::vms::arrival;
use trilith_core::types::names::{NodeId, NodeName};
use trilith_core::types::networks::catalog;
use trilith_core::types::vms::features::Features;
use trilith_core::types::vms::{ORDERS, Orders};
use trilith_zookeeper::{Access, Cache, Change, Store, StoreError, data};

use super::agent::State;
use super::networks::Networks;
use super::ports::Ports;
use super::{Records, stopping, tree};
use crate::departures::Departures;
use crate::host::{self, HostError};

/// Why the orders or the report could not be written.
#[derive(Debug, thiserror::Error)]
pub(super) enum NodeError {
    #[error(transparent)]
    Host(#[from] HostError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("cannot write the orders as JSON: {0}")]
    Form(#[from] serde_json::Error),
}

/// This node, as long as the session lasts.
pub(super) struct Node {
    id: NodeId,
    /// The names of all nodes.
    names: BTreeMap<NodeId, NodeName>,
    server: Server,
    /// What people have requested of this node.
    pub(super) requests: Requests,
    pub(super) ports: Ports,
    pub(super) networks: Networks,
    pub(super) upstream: Upstream,
    departures: Departures,
    is_coordinator: bool,
    /// The access list of the entry that marks this node as online.
    access: Vec<Access>,
    /// [`Settings::move_bandwidth`].
    bandwidth: Option<u64>,
}

impl Node {
    pub(super) fn new(settings: &Settings, accounts: &Accounts, departures: Departures) -> Self {
        let id = settings.node;
        let names = settings.nodes.iter().map(|(id, node)| (*id, node.name.clone())).collect();
        let (requests, access) = (Requests::default(), tree::readable(accounts));
        let (ports, is_coordinator) = (Ports::default(), accounts.writer.is_some());
        Self {
            id,
            names,
            server: host::server(),
            requests,
            ports,
            networks: Networks::new(),
            upstream: Upstream::default(),
            departures,
            is_coordinator,
            access,
            bandwidth: settings.move_bandwidth,
        }
    }

    /// Writes the orders, and reports what the agent sees. `None`: the agent does not answer, so this node counts as
    /// silent.
    pub(super) async fn update(
        &mut self,
        store: &Store,
        cache: &Cache,
        records: &Records,
        (mut seen, keeper): (Option<State>, Status),
    ) -> Result<(), NodeError> {
        let boot = host::boot()?;
        let moves = moves::of_node(&records.vms, (self.id, &boot), &self.names);
        (self.requests.drained, self.requests.moves) = (records.drained.contains(&self.id), moves);
        let all = self.features(cache);
        let present = seen.as_ref().and_then(|seen| Some(&seen.hosting.as_ref()?.features));
        let features = present.or(all.get(&self.id)).cloned().unwrap_or_default();
        let orders =
            decision::orders(&records.vms, self.id, &boot, features.uncommon(all.values()));
        let mut orders = self.secure(orders, cache, records, seen.as_ref())?;
        let stopping =
            stopping::apply(self.id, cache, &mut self.requests, &mut orders, seen.as_mut());
        host::steer(self.bandwidth, self.requests.moves.clone())?;
        let (catalog, networks) = self.networks.update(cache, &records.vms);
        host::write(catalog::FILE, &serde_json::to_string(&catalog)?)?;
        host::write(ORDERS, &serde_json::to_string(&orders)?)?;
        host::write(operators::FILE, &serde_json::to_string(&revoked(cache))?)?;
        let ready =
            if self.is_coordinator { self.ports.update(&records.vms) } else { BTreeMap::new() };
        let reported = match (seen, self.names.get(&self.id).cloned()) {
            (Some(State { hosting, vms, load }), Some(name)) => {
                let moving = moves::progress(&records.vms, &host::moves()?);
                let report = NodeVms {
                    format: format::NEWEST,
                    name,
                    boot,
                    hosting,
                    features,
                    load,
                    vms,
                    moving,
                    leaving: self.departures.leaving(&self.names),
                    ready,
                    stopping,
                    upstream: self.upstream,
                    keeper: Some(keeper),
                    server: self.server.clone(),
                    networks,
                };
                self.report(store, cache, &report).await?
            }
            _ => false,
        };
        reported.then(|| admit(records)).transpose()?;
        // The node is marked as online only after its report, so that the report is never older than the mark.
        // Only the records tell whether the mark exists: the result of a change is unknown if the connection ends during it.
        if reported != cache.is_own(&tree::alive(self.id)) {
            self.mark(store, cache, reported).await?;
        }
        Ok(())
    }

    /// Reports the boot of a node whose agent or libvirt has never answered, so that its VMs start elsewhere. The node stays
    /// offline.
    pub(super) async fn report_boot(&self, store: &Store, cache: &Cache) -> Result<(), NodeError> {
        let (last, boot) = (cache.get::<NodeVms>(&tree::report(self.id))?, host::boot()?);
        if let Some(report) = last.and_then(|last| last.value.without_libvirt(boot)) {
            self.report(store, cache, &report).await?;
        }
        Ok(())
    }

    /// Whether a VM should leave this node, or the end of its migration has yet to be confirmed.
    pub(super) fn is_moving(&self, records: &Records) -> bool {
        let mut own = records.vms.values().filter(|vm| vm.place.node == self.id);
        !self.requests.moves.is_empty() || own.any(|vm| vm.targets.question.is_some())
    }

    /// Permits the migrations whose targets are recorded, and adds to the orders what keeps a VM from running twice.
    fn secure(
        &self,
        orders: Orders,
        cache: &Cache,
        Records { vms, .. }: &Records,
        seen: Option<&State>,
    ) -> Result<Orders, HostError> {
        let permits = (!self.has_old_nodes(cache)).then(|| Permits::of(vms, self.id, &self.names));
        let steady = vms.values().filter(|vm| !vm.spec.throttle).map(|vm| vm.id.to_string());
        self.departures.permit(permits.unwrap_or_default(), steady.collect())?;
        // The drain program first shows a move in its state, and then begins it only if the request still has it.
        let is_quiet = host::moves().is_ok_and(|state| state.doing.is_none());
        let outdated = seen.map(|seen| targets::outdated(vms, &seen.vms)).unwrap_or_default();
        Ok(Orders { inquiries: targets::inquiries(vms, self.id, is_quiet), outdated, ..orders })
    }

    /// Whether any node runs a release that cannot handle records with targets.
    fn has_old_nodes(&self, cache: &Cache) -> bool {
        /// The part of [`NodeVms`] that is needed.
        #[derive(Deserialize)]
        struct Report {
            #[serde(default)]
            format: u16,
            boot: String,
        }
        let report = |id: &NodeId| Some(cache.get::<Report>(&tree::report(*id)).ok()??.value);
        self.names
            .keys()
            .filter_map(report)
            .any(|it| !it.boot.is_empty() && it.format < format::NINTH)
    }

    /// The last known CPU features of all nodes in the cluster file, also of those that are off.
    fn features(&self, cache: &Cache) -> BTreeMap<NodeId, Features> {
        /// The part of [`NodeVms`] that is needed.
        #[derive(Deserialize)]
        struct Report {
            features: Features,
        }
        let of = |id: &NodeId| {
            Some((*id, cache.get::<Report>(&tree::report(*id)).ok()??.value.features))
        };
        self.names.keys().filter_map(of).collect()
    }

    /// Writes the report, if it has changed. Returns whether the others know it.
    async fn report(
        &self,
        store: &Store,
        cache: &Cache,
        report: &NodeVms,
    ) -> Result<bool, StoreError> {
        let path = tree::report(self.id);
        // A coordinator creates the entry.
        let Some(last) = cache.get::<Value>(&path)? else { return Ok(false) };
        if serde_json::to_value(report).is_ok_and(|report| report == last.value) {
            return Ok(true);
        }
        let change = Change::Replace { path, data: data(report), version: last.version };
        store.change(vec![change]).await.map(|()| true)
    }

    /// Marks this node as online for as long as the session lasts, or removes the mark.
    async fn mark(&self, store: &Store, cache: &Cache, online: bool) -> Result<(), StoreError> {
        let path = tree::alive(self.id);
        let mut changes = Vec::new();
        // The mark of an earlier session would disappear with that session. Marks are never replaced, so their version
        // is 0.
        if cache.contains(&path) {
            changes.push(Change::Delete { path: path.clone(), version: 0 });
        }
        if online {
            let access = self.access.clone();
            changes.push(Change::Create { path, data: Vec::new(), access, ephemeral: true });
        }
        store.change(changes).await?;
        info!("this node is {} for VMs", if online { "online" } else { "offline" });
        Ok(())
    }
}

/// Lets the VMs in the records arrive on this node.
fn admit(records: &Records) -> Result<(), NodeError> {
    let known: Vec<_> = records.vms.keys().collect();
    Ok(host::write(arrival::KNOWN, &serde_json::to_string(&known)?)?)
}

/// The names of all people whose certificates are revoked, also if a newer release has written their records.
fn revoked(cache: &Cache) -> Vec<String> {
    cache.all::<IgnoredAny>(&format!("{TREE}/revoked")).into_keys().collect()
}
