//! This node's own part: orders and the revoked operators for its agent, requests to move its VMs, and its report for the
//! others.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::Value;
use tracing::info;
use trilith_cluster::access::operators;
use trilith_cluster::fencing::bmc::Server;
use trilith_cluster::records::{Key, Kind, Snapshot, Transaction, format};
use trilith_cluster::upstream::Upstream;
use trilith_cluster::vms::moves::{self, Requests};
use trilith_cluster::vms::targets::{self, Permits};
use trilith_cluster::vms::{NodeVms, Vm, decision};
use trilith_node::render::records::Accounts;
use trilith_node::render::rollout::settings::Settings;
use trilith_node::vms::arrival;
use trilith_protocol::keeper::Status;
use trilith_types::names::{NodeId, NodeName, VmId};
use trilith_types::networks::catalog;
use trilith_types::status::hosting::Hosting;
use trilith_types::vms::features::Features;
use trilith_types::vms::{ORDERS, Orders};
use trilith_zookeeper::{Access, Cache, Store, StoreError};

use super::agent::State;
use super::networks::Networks;
use super::ports::Ports;
use super::{stopping, tree};
use crate::departures::Departures;
use crate::host::{self, HostError, Steering};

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
    /// Whether this node may follow only a part of the records.
    is_sparing: bool,
    /// The access list of the entry that marks this node as online.
    access: Vec<Access>,
    /// [`Settings::move_bandwidth`].
    bandwidth: Option<u64>,
    steering: Steering,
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
            is_sparing: crate::demand::is_sparing(settings),
            access,
            bandwidth: settings.move_bandwidth,
            steering: Steering::default(),
        }
    }

    /// Writes the orders, and reports what the agent sees. `None`: the agent does not answer, so this node counts as
    /// silent. `barred`: the VMs that must not start or arrive here.
    pub(super) async fn update(
        &mut self,
        store: &Store,
        cache: &Cache,
        vms: &BTreeMap<VmId, Vm>,
        (mut seen, keeper, barred): (Option<State>, Status, &BTreeSet<VmId>),
    ) -> Result<(), NodeError> {
        let (records, boot) = (cache.snapshot(), host::boot()?);
        let moves = moves::of_node(vms, (self.id, &boot), &self.names);
        (self.requests.drained, self.requests.moves) = (records.is_drained(self.id), moves);
        let (features, hidden) =
            self.features(records, seen.as_mut().and_then(|it| it.hosting.as_mut()));
        let mut orders = decision::orders(vms, self.id, &boot, hidden);
        orders.vms.retain(|id, _| !barred.contains(id));
        let mut orders = self.secure(orders, records, vms, seen.as_ref())?;
        let stopping =
            stopping::apply(self.id, records, &mut self.requests, &mut orders, seen.as_mut());
        self.steering.write(self.bandwidth, self.requests.moves.clone())?;
        let (catalog, networks) = self.networks.update(records, vms);
        host::write(catalog::FILE, &serde_json::to_string(&catalog)?)?;
        host::write(ORDERS, &serde_json::to_string(&orders)?)?;
        // A name counts also if a newer release has written its record.
        host::write(operators::FILE, &serde_json::to_string(&records.names_of(Kind::Revoked))?)?;
        let ready = if self.is_coordinator { self.ports.update(vms) } else { BTreeMap::new() };
        let reported = match (seen, self.names.get(&self.id).cloned()) {
            (Some(State { hosting, vms: own, load, usage }), Some(name)) => {
                let moving = moves::progress(vms, &host::moves()?);
                let report = NodeVms {
                    format: format::NEWEST,
                    on_trial: host::is_on_trial(),
                    name,
                    boot,
                    hosting,
                    features,
                    load,
                    usage,
                    balancing_waits: self.departures.balancing_waits(),
                    vms: own,
                    moving,
                    leaving: self.departures.leaving(&self.names),
                    ready,
                    stopping,
                    upstream: self.upstream,
                    keeper: Some(keeper),
                    server: self.server.clone(),
                    networks,
                };
                self.report(store, records, &report).await?
            }
            _ => false,
        };
        reported.then(|| admit(vms, barred, self.is_sparing)).transpose()?;
        // The node is marked as online only after its report, so that the report is never older than the mark.
        // Only the records tell whether the mark exists: the result of a change is unknown if the connection ends during it.
        if reported != cache.is_own(&Key::alive(self.id).path()) {
            self.mark(store, records, reported).await?;
        }
        Ok(())
    }

    /// Reports the boot of a node whose agent or libvirt has never answered, so that its VMs start elsewhere. The node stays
    /// offline.
    pub(super) async fn report_boot(
        &self,
        store: &Store,
        records: &Snapshot,
        is_mute: bool,
    ) -> Result<(), NodeError> {
        if !is_mute {
            return Ok(());
        }
        records.readable(&Key::report(self.id)).map_err(StoreError::from)?;
        let (last, boot) = (records.nodes.get(&self.id), host::boot()?);
        if let Some(report) = last.and_then(|last| last.clone().without_libvirt(boot)) {
            let report = NodeVms { on_trial: host::is_on_trial(), ..report };
            self.report(store, records, &report).await?;
        }
        Ok(())
    }

    /// Whether a VM should leave this node, or the end of its migration has yet to be confirmed.
    pub(super) fn is_moving(&self, vms: &BTreeMap<VmId, Vm>) -> bool {
        let mut own = vms.values().filter(|vm| vm.place.node == self.id);
        !self.requests.moves.is_empty() || own.any(|vm| vm.targets.question.is_some())
    }

    /// Permits the migrations whose targets are recorded, and adds to the orders what keeps a VM from running twice.
    fn secure(
        &self,
        orders: Orders,
        records: &Snapshot,
        vms: &BTreeMap<VmId, Vm>,
        seen: Option<&State>,
    ) -> Result<Orders, HostError> {
        self.departures.permit(Permits::of(vms, self.id, &self.names), vms)?;
        // The drain program first shows a move in its state, and then begins it only if the request still has it.
        let is_quiet = host::moves().is_ok_and(|state| state.doing.is_none());
        let mut outdated = BTreeMap::new();
        if let Some(State { vms: seen, .. }) = seen {
            outdated.extend(targets::outdated(vms, seen));
            outdated.extend(targets::surplus(vms, self.id, seen, |id| records.nodes.get(&id)));
        }
        Ok(Orders { inquiries: targets::inquiries(vms, self.id, is_quiet), outdated, ..orders })
    }

    /// Whether any node runs a release that does not know this format.
    fn has_nodes_before(&self, format: u16, records: &Snapshot) -> bool {
        /// The part of [`NodeVms`] that is needed.
        #[derive(Deserialize)]
        struct Report {
            #[serde(default)]
            format: u16,
            boot: String,
        }
        let part = |it: &NodeVms| Report { format: it.format, boot: it.boot.clone() };
        let mut reports = self.names.keys().filter_map(|id| records.part_of_report(*id, part));
        reports.any(|it| !it.boot.is_empty() && it.format < format)
    }

    /// The CPU features that this node offers, and those of them that its VMs do not get. Notes in `hosting` whether its
    /// CPU keeps VMs off it.
    fn features(&self, records: &Snapshot, hosting: Option<&mut Hosting>) -> (Features, Features) {
        /// The part of [`NodeVms`] that is needed.
        #[derive(Deserialize)]
        struct Report {
            features: Features,
        }
        let part = |it: &NodeVms| Report { features: it.features.clone() };
        let of = |id: &NodeId| Some((*id, records.part_of_report(*id, part)?.features));
        let all: BTreeMap<NodeId, Features> = self.names.keys().filter_map(of).collect();
        let has_older = || self.has_nodes_before(format::FOURTEENTH, records);
        let present = hosting.map(|hosting| records.cpus.assess(hosting, has_older));
        let own = present.or_else(|| all.get(&self.id).cloned()).unwrap_or_default();
        // Until the features are stored, the reports tell them, also those of nodes that are off.
        let summary = records.summary.iter().filter(|_| records.is_part);
        let others = all.values().chain(summary.flat_map(|it| &it.value.features));
        let hidden = records.cpus.hidden(&own).unwrap_or_else(|| own.uncommon(others));
        (own, hidden)
    }

    /// Writes the report, if it has changed. Returns whether the others know it.
    async fn report(
        &self,
        store: &Store,
        records: &Snapshot,
        report: &NodeVms,
    ) -> Result<bool, StoreError> {
        let key = Key::report(self.id);
        // A coordinator creates the entry.
        let Some(last) = records.entry(&key) else { return Ok(false) };
        if serde_json::to_vec(report).is_ok_and(|data| *data == *last.data) {
            return Ok(true);
        }
        // Another release may have written the same values in another order.
        let stored: Value = serde_json::from_slice(&last.data)
            .map_err(|source| StoreError::Form { path: key.path(), source })?;
        if serde_json::to_value(report).is_ok_and(|report| report == stored) {
            return Ok(true);
        }
        store.commit(&key.put(report, Some(last.version)), &[]).await.map(|()| true)
    }

    /// Marks this node as online for as long as the session lasts, or removes the mark.
    async fn mark(
        &self,
        store: &Store,
        records: &Snapshot,
        online: bool,
    ) -> Result<(), StoreError> {
        // The mark of an earlier session would disappear with that session.
        let mut changes = records.delete(&Key::alive(self.id));
        changes.extend(online.then(|| Transaction::mark_alive(self.id)));
        store.commit(&changes, &self.access).await?;
        info!("this node is {} for VMs", if online { "online" } else { "offline" });
        Ok(())
    }
}

/// Lets the VMs in the records arrive on this node.
fn admit(
    vms: &BTreeMap<VmId, Vm>,
    barred: &BTreeSet<VmId>,
    is_sparing: bool,
) -> Result<(), NodeError> {
    if is_sparing {
        host::write(arrival::LATE, "")?;
    }
    let known: Vec<_> = vms.keys().filter(|id| !barred.contains(*id)).collect();
    Ok(host::write(arrival::KNOWN, &serde_json::to_string(&known)?)?)
}
