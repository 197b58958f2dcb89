//! The connection to the keeper of this node: its orders follow from the records, and its status is part of the report.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use serde::Deserialize;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, split};
use tokio::sync::watch::{self, Receiver, Sender};
use tokio::time::sleep;
use trilith_cluster::networks::cards::UnfilteredPorts as _;
use trilith_cluster::records::Snapshot;
use trilith_cluster::vms::{NodeVms, Vm, targets};
use trilith_config::cluster_file::availability::Policy;
use trilith_host::{fs, net, task};
use trilith_node::render::rollout::settings::Settings;
use trilith_node::vms::definition::macs;
use trilith_protocol::keeper::promise::Promise;
use trilith_protocol::keeper::{Orders, SOCKET, STORED_FENCES, STORED_ORDERS, Status, guard};
use trilith_types::names::{NodeId, VmId};

use super::agent::State;
use super::stored::StoredFences;
use super::{failures, health};

/// The pause before the next connection.
const AGAIN: Duration = Duration::from_millis(250);
/// The time between two looks at the orders that the keeper has stored.
const LOOK: Duration = Duration::from_millis(100);

/// Why this node should not be the primary. It changes also without a session.
type Illness = Receiver<Option<&'static str>>;

/// The keeper.
pub(super) struct Leases {
    me: NodeId,
    nodes: Vec<NodeId>,
    policy: Policy,
    coordinators: Vec<NodeId>,
    orders: Sender<Option<Orders>>,
    status: Receiver<Status>,
    stored: StoredFences,
    /// Whether there is a session in ZooKeeper.
    session: Sender<bool>,
    /// Whether this node may read the record of a VM only just before it gets that VM.
    is_sparing: bool,
    /// The VMs that must not start or arrive on such a node, because its keeper would not stop them yet.
    pub(super) unnamed: BTreeSet<VmId>,
}

impl Leases {
    /// Begins to follow the keeper.
    pub(super) fn follow(settings: &Settings) -> Self {
        let ((orders, to_send), (received, status)) =
            (watch::channel(None), watch::channel(Status::default()));
        let (session, (judged, ill)) = (Sender::new(false), watch::channel(None));
        let own = settings.nodes.get(&settings.node);
        if let Some(own) = own.filter(|own| own.coordinator && !own.witness) {
            task::spawn(health::watch(own.addresses.clone(), session.subscribe(), judged));
        }
        task::spawn(follow(to_send, ill, received));
        let coordinators = settings.nodes.iter().filter(|(_, node)| node.coordinator);
        Self {
            me: settings.node,
            nodes: settings.nodes.keys().copied().collect(),
            policy: settings.availability,
            coordinators: coordinators.map(|(id, _)| *id).collect(),
            orders,
            status,
            stored: StoredFences::follow(STORED_FENCES.into()),
            session,
            is_sparing: crate::demand::is_sparing(settings),
            unnamed: BTreeSet::new(),
        }
    }

    /// Notes that there is no session in ZooKeeper, until the next call of [`Self::update`].
    pub(super) fn lose_session(&self) {
        self.session.send_replace(false);
    }

    /// Sends the orders, if they have changed, and returns the last status.
    pub(super) fn update(
        &mut self,
        records: &Snapshot,
        vms: &BTreeMap<VmId, Vm>,
        seen: Option<&State>,
    ) -> Status {
        let cards = |vm: &Vm| macs(&vm.id, &vm.spec).into_iter().collect();
        let protected =
            vms.values().filter(|vm| vm.is_protected()).map(|vm| (vm.id.clone(), cards(vm)));
        let (fenced, own) = (records.fenced(), report(records, self.me).and_then(|it| it.keeper));
        let promise = Promise {
            policy: self.policy,
            is_held: failures::is_held(records, trilith_clock::time().confirmed),
            is_fenced: fenced.contains_key(&self.me),
            recorded: own.as_ref(),
        };
        let reports = self.nodes.iter().filter_map(|id| report(records, *id));
        let confirmed = reports.map(|it| it.keeper.is_some_and(|keeper| keeper.fencing_off));
        let can_fence = self.can_fence(records) && promise.needs_lease(confirmed);
        let guarded = vms.values().filter(|vm| can_fence && vm.spec.ha && !vm.is_protected());
        let leased = vms.values().filter(|vm| can_fence && vm.is_protected());
        let orders = Orders {
            unfiltered: records.networks.unfiltered_links(leased),
            guarded: guarded.map(|vm| vm.id.clone()).collect(),
            guard: promise.guard(),
            fenced,
            protected: can_fence.then(|| protected.collect()),
            confirmed: Some(targets::confirmed(vms, self.me, seen.map(|it| &it.vms))),
            handover: records.handover.as_ref().map(|it| it.value),
            ill: None,
        };
        if self.is_sparing {
            let runs = |id: &VmId| {
                seen.and_then(|it| it.vms.get(id)).is_some_and(|it| it.state.has_qemu())
            };
            self.unnamed = &named(&orders) - &stored_names();
            self.unnamed.retain(|id| !runs(id));
        }
        self.session.send_replace(true);
        let status =
            self.status.borrow_and_update().clone().lasting(&self.stored.update(&orders.fenced));
        if self.orders.borrow().as_ref() != Some(&orders) {
            self.orders.send_replace(Some(orders));
        }
        promise.report(status, fs::exists(guard::MARK))
    }

    /// Whether leases are of use: there are several coordinators, and none runs a release without a keeper. A node follows a
    /// part of the records only if all have one.
    fn can_fence(&self, records: &Snapshot) -> bool {
        let has_keeper = |id: &NodeId| report(records, *id).is_some_and(|it| it.keeper.is_some());
        self.coordinators.len() > 1 && (records.is_part || self.coordinators.iter().all(has_keeper))
    }

    /// Waits until the status has changed since the last call of [`Self::update`]. Cancel-safe.
    pub(super) async fn changed(&mut self) {
        tokio::select! {
            Ok(()) = self.status.changed() => {}
            () = self.stored.changed() => {}
            () = until_named(&self.unnamed), if !self.unnamed.is_empty() => {}
        }
    }
}

/// The VMs that stand still or end without a lease.
fn named(orders: &Orders) -> BTreeSet<VmId> {
    orders.protected.iter().flat_map(BTreeMap::keys).chain(&orders.guarded).cloned().collect()
}

/// The same by the orders that the keeper has taken over.
fn stored_names() -> BTreeSet<VmId> {
    let stored = fs::read(STORED_ORDERS).ok();
    let orders = stored.and_then(|it| serde_json::from_slice::<Orders>(&it).ok());
    orders.as_ref().map_or_default(named)
}

async fn until_named(vms: &BTreeSet<VmId>) {
    while vms.is_disjoint(&stored_names()) {
        sleep(LOOK).await;
    }
}

/// The part of a node's report that is needed.
#[derive(Deserialize)]
struct Report {
    boot: String,
    keeper: Option<Status>,
}

/// The report of a node, if it has ever written one.
fn report(records: &Snapshot, id: NodeId) -> Option<Report> {
    let part = |it: &NodeVms| Report { boot: it.boot.clone(), keeper: it.keeper.clone() };
    records.part_of_report(id, part).filter(|it| !it.boot.is_empty())
}

async fn follow(mut orders: Receiver<Option<Orders>>, mut ill: Illness, status: Sender<Status>) {
    loop {
        // systemd reports a keeper that does not run.
        let Err(_) = talk(&mut orders, &mut ill, &status).await;
        // Without the keeper, the kernel still ends the lease of the VMs, and the guard still acts.
        let Status { protects, guard, .. } = *status.borrow();
        let rest = Status { protects, guard, ..Status::default() };
        if *status.borrow() != rest {
            status.send_replace(rest);
        }
        sleep(AGAIN).await;
    }
}

async fn talk(
    orders: &mut Receiver<Option<Orders>>,
    ill: &mut Illness,
    status: &Sender<Status>,
) -> io::Result<!> {
    let (from, mut to) = split(net::connect_unix(SOCKET).await?);
    let mut lines = BufReader::new(from).lines();
    orders.mark_changed();
    loop {
        // Cancel-safe: all three are documented as such.
        tokio::select! {
            line = lines.next_line() => {
                status.send_replace(serde_json::from_str(&line?.ok_or(io::ErrorKind::UnexpectedEof)?)?);
                continue;
            }
            changed = orders.changed() => changed.map_err(io::Error::other)?,
            Ok(()) = ill.changed() => {}
        }
        let Some(orders) = orders.borrow_and_update().clone() else { continue };
        let orders = Orders { ill: ill.borrow_and_update().map(str::to_owned), ..orders };
        to.write_all((serde_json::to_string(&orders)? + "\n").as_bytes()).await?;
    }
}
