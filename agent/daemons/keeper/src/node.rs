//! Carries out the decisions of [`Keeper`], in their order.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::rc::Rc;

use anyhow::{Context as _, Result};
use tokio::sync::{broadcast, watch};
use trilith_host::{clock, fs};
use trilith_nftables::Filter;
use trilith_node::render::keeper::Settings;
use trilith_protocol::keeper::filter::Table;
use trilith_protocol::keeper::witness::{self, Exclusion, Preference, Seat};
use trilith_protocol::keeper::{
    Action, Answer, Keeper, Lease, Millis, Orders, Path, Peer, Request, STORED_FENCES,
    STORED_ORDERS, Status,
};
use trilith_types::names::NodeId;

use crate::floating::Wanted;
use crate::freezer::{Freezer, Order};
use crate::guard::{GUARDED, PATIENCE, RENEWED};
use crate::links::Links;
use crate::log::log;
use crate::system::System;
use crate::wire;

/// The last vote. It lasts as long as the boot.
const VOTE: &str = "/run/trilith-keeper/vote.json";

/// The node, for all tasks of the main thread.
pub(crate) type Shared = Rc<RefCell<Node>>;

/// The keeper with its access to the kernel.
pub(crate) struct Node {
    pub(crate) me: Peer,
    keeper: Keeper,
    /// The requests for the other coordinators.
    pub(crate) requests: broadcast::Sender<Request>,
    pub(crate) status: watch::Sender<Status>,
    pub(crate) floating: watch::Sender<Wanted>,
    floating_addresses: Vec<IpAddr>,
    nftables: Box<dyn Filter>,
    /// The tables for the VMs: one for the ports of bridges, and one for the upstream link if that
    /// is no bridge.
    vm_tables: Vec<Table>,
    /// The interfaces that the tables are attached to.
    links: Links,
    /// Whether the guard reads the time of each lease.
    has_guard: bool,
    /// The network of the requests that do not arrive over Ceph's, if that is known to be the
    /// cluster network.
    other_path: Option<Path>,
    /// The addresses of the two servers of a witness.
    pair: BTreeMap<NodeId, Vec<IpAddr>>,
    /// The preference that the witness has stored.
    preference: Option<Preference>,
    /// The first error. After it nothing is carried out, because an action may depend on the failed
    /// one.
    failure: Option<io::Error>,
}

/// The time since the boot, also while the machine was suspended.
pub(crate) fn now() -> Millis {
    clock::uptime().as_millis().try_into().unwrap_or_default()
}

fn seat(settings: &Settings) -> Seat {
    let pair: Vec<NodeId> = settings.pair.keys().copied().collect();
    let mut seat = Seat::of(settings.node, settings.witness, &pair);
    if let Seat::Witness(Some(witness)) = &mut seat
        && let Ok(stored) = wire::load(witness::STORED)
    {
        witness.remember(stored);
    }
    seat
}

impl Node {
    /// Ends all leases of an earlier process.
    pub(crate) fn new<S: System>(settings: &Settings) -> Result<Self> {
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned();
        let voters = settings.voters.keys().copied().collect();
        let me = Peer { node: settings.node, boot, voters };
        let nodes: Vec<NodeId> = settings.names.keys().copied().collect();
        let mut keeper = Keeper::new(me.clone(), &nodes, wire::load(VOTE).ok(), now());
        keeper.seat = seat(settings);
        if let Ok(orders) = wire::load(STORED_ORDERS) {
            keeper.obey(orders, now());
        } else {
            // Only the first process of a boot may wait for the disk.
            keeper.stored = wire::load(STORED_FENCES).ok();
        }
        if Freezer::is_frozen() {
            keeper.stay_cut_off();
        }
        let cluster_address = settings.voters.get(&settings.node).and_then(|own| own.first());
        let mut node = Self {
            me,
            keeper,
            requests: broadcast::Sender::new(16),
            status: watch::Sender::default(),
            floating: watch::Sender::default(),
            floating_addresses: settings.floating.keys().copied().collect(),
            nftables: S::open_filter()?,
            vm_tables: [Table::of_vms(true)]
                .into_iter()
                .chain((!settings.bridge).then(|| Table::of_vms(false)))
                .collect(),
            links: Links::default(),
            has_guard: settings.guard,
            other_path: settings
                .storage
                .filter(|storage| Some(storage) != cluster_address)
                .map(|_| Path::Cluster),
            pair: settings.pair.clone(),
            preference: None,
            failure: None,
        };
        let links = S::read_links(settings)?;
        node.attach(&links).context("cannot load the rules of nftables")?;
        node.remove_former_tables(settings).context("cannot remove a table of nftables")?;
        node.links = links.clone();
        node.set_links(links)?;
        Ok(node)
    }

    /// Removes the table from before a change of the link, and that of an earlier process of a
    /// witness.
    fn remove_former_tables(&mut self, settings: &Settings) -> io::Result<()> {
        let remove_link_table = settings.bridge.then(|| Table::of_vms(false).remove());
        self.nftables.run(&(remove_link_table.unwrap_or_default() + &witness::rules(&[], false)))
    }

    /// Takes over the present interfaces. An interface that was created again has lost its rules.
    pub(crate) fn set_links(&mut self, links: Links) -> Result<()> {
        if links.indexes() != self.links.indexes() {
            self.attach(&links).context("cannot load the rules of nftables")?;
        }
        let working = links.floating.values().filter(|link| link.works).count();
        self.keeper.fit = working == self.floating_addresses.len();
        self.links = links;
        Ok(())
    }

    fn attach(&mut self, links: &Links) -> io::Result<()> {
        let names: BTreeSet<&str> = links.floating.values().map(|it| it.name.as_str()).collect();
        let primary =
            Table::PRIMARY.for_addresses(&Vec::from_iter(names), &self.floating_addresses);
        let upstream = links.upstream.as_ref().map(|link| link.name.as_str());
        let vms: String = self.vm_tables.iter().map(|table| table.for_vms(upstream)).collect();
        self.keeper.hurry();
        self.nftables.run(&(primary + &vms + &self.nic_commands(links)))
    }

    /// The commands that list the NICs of the protected VMs. The node's own frames must pass its
    /// link also if a NIC has the same address, or it might never get a lease. The kernel does not
    /// bring such a macvtap interface up.
    fn nic_commands(&self, links: &Links) -> String {
        let own_mac = links.upstream.as_ref().and_then(|link| link.hardware?.addr());
        let fill = |table: &Table| {
            let macs = self.keeper.protected().into_iter().flat_map(|vms| vms.values().flatten());
            table.set_cards(macs.filter(|mac| table.is_for_bridge() || Some(mac.0) != own_mac))
                + "\n"
        };
        let all: String = self.vm_tables.iter().map(fill).collect();
        all + &Table::of_vms(true).set_unfiltered(self.keeper.unfiltered()) + "\n"
    }

    /// Does what is due, and returns what should happen to the VMs.
    pub(crate) fn round(&mut self) -> Result<Order> {
        self.carry_out(Vec::new());
        if let Some(error) = self.failure.take() {
            return Err(error).context("cannot keep the leases");
        }
        let vms =
            || self.keeper.protected().into_iter().flatten().map(|(id, _)| id.clone()).collect();
        Ok(match (self.keeper.is_fenced(), self.keeper.is_cut_off(now())) {
            (true, _) => Order::End(vms()),
            (false, true) => Order::Freeze(vms()),
            (false, false) if Freezer::is_frozen() => Order::Run(self.keeper.unconfirmed()),
            (false, false) => Order::Idle,
        })
    }

    /// Answers the request of another keeper.
    pub(crate) fn answer(
        &mut self,
        from: &Peer,
        request: Request,
        over_storage: bool,
    ) -> Option<Answer> {
        if let Some(path) = over_storage.then_some(Path::Storage).or(self.other_path) {
            self.keeper.note_path(from.node, path, now());
        }
        let answer = self.vote(from, request).unwrap_or_else(|error| {
            self.failure = Some(error);
            None
        });
        self.carry_out(Vec::new());
        answer
    }

    /// Decides on a request. A changed vote is stored before the answer is returned.
    fn vote(&mut self, from: &Peer, request: Request) -> io::Result<Option<Answer>> {
        let answer = self.keeper.answer(from, request, now());
        if matches!(answer, Some(Answer::Vote { .. }))
            || matches!(request, Request::GiveBack { .. })
        {
            wire::store(VOTE, self.keeper.voter())?;
        }
        Ok(answer)
    }

    /// Counts the answer of another keeper.
    pub(crate) fn count(&mut self, from: NodeId, answer: Answer) {
        let action = self.keeper.count(from, answer, now());
        self.carry_out(action.into_iter().collect());
    }

    /// Takes over the orders of the controller.
    pub(crate) fn obey(&mut self, orders: Orders) {
        let has_same_nics = self.keeper.protected() == orders.protected.as_ref()
            && self.keeper.unfiltered().eq(&orders.unfiltered);
        let stored = wire::store(PATIENCE, &orders.guard)
            .and_then(|()| wire::store(STORED_ORDERS, &orders))
            .and_then(|()| wire::store(GUARDED, &orders.guarded));
        let actions = self.keeper.obey(orders, now());
        let nics_loaded =
            if has_same_nics { Ok(()) } else { self.nftables.run(&self.nic_commands(&self.links)) };
        self.failure = self.failure.take().or(stored.and(nics_loaded).err());
        self.carry_out(actions);
    }

    /// Asks for the lease of this node at once.
    pub(crate) fn hurry(&mut self) {
        self.keeper.hurry();
        self.carry_out(Vec::new());
    }

    /// Hands the floating addresses over.
    pub(crate) fn leave(&mut self) {
        let actions = self.keeper.leave(now());
        self.carry_out(actions);
    }

    /// Carries out these actions and those that are due, and publishes the new state.
    fn carry_out(&mut self, actions: Vec<Action>) {
        if self.failure.is_some() {
            return;
        }
        let done = self.apply_all(actions).and_then(|()| {
            let due = self.keeper.next(now());
            self.apply_all(due)
        });
        self.failure = done.err();
        let status = self.keeper.status(now());
        match (self.status.borrow().primary, status.primary) {
            (false, true) => log("this node is the primary"),
            (true, false) => log("this node is no longer the primary"),
            _ => {}
        }
        publish(
            &self.floating,
            Wanted { held: status.primary, links: self.links.floating.clone() },
        );
        publish(&self.status, status);
        self.store_preference();
    }

    /// Only a witness waits for its disk. It has no VMs to freeze, and the preference rarely
    /// changes.
    fn store_preference(&mut self) {
        let Seat::Witness(Some(witness)) = &self.keeper.seat else { return };
        let preference = witness.preference();
        if self.preference.replace(preference) != Some(preference)
            && let Err(error) =
                fs::replace_durably(witness::STORED, serde_json::json!(preference).to_string())
        {
            log(format!("cannot write {}: {error}", witness::STORED));
        }
    }

    fn apply_all(&mut self, actions: Vec<Action>) -> io::Result<()> {
        actions.into_iter().try_for_each(|action| self.apply(action))
    }

    fn apply(&mut self, action: Action) -> io::Result<()> {
        if let Action::Confirm(Lease::Node, round) = action
            && self.has_guard
        {
            wire::store(RENEWED, &round)?;
        }
        let table =
            |lease| if lease == Lease::Primary { Table::PRIMARY } else { Table::of_vms(true) };
        let (lease, edits) = match action {
            Action::Arm(lease, round) => (lease, table(lease).arm(round)),
            Action::Confirm(lease, round) => (lease, Table::confirm(round)),
            Action::Close => (Lease::Primary, Table::close()),
            Action::Send(request) => return self.send(request),
            Action::Exclude(exclusion) => return self.exclude(exclusion),
        };
        match lease {
            Lease::Primary if self.floating_addresses.is_empty() => Ok(()),
            Lease::Primary => self.nftables.change(&[Table::PRIMARY], &edits),
            Lease::Node => self.nftables.change(&self.vm_tables, &edits),
        }
    }

    fn exclude(&mut self, exclusion: Option<Exclusion>) -> io::Result<()> {
        let mut ignored = self.pair.clone();
        match exclusion {
            Some(Exclusion::Server(id)) => {
                log(format!("the servers do not reach each other: the witness ignores node {id}"));
                ignored.retain(|other, _| *other == id);
            }
            Some(Exclusion::Monitors) => {
                log("the witness reaches only one server: it leaves Ceph's quorum to the two");
            }
            None => {
                log("the witness listens to both servers again");
                ignored.clear();
            }
        }
        let ignored: Vec<IpAddr> = ignored.into_values().flatten().collect();
        self.nftables.run(&witness::rules(&ignored, exclusion == Some(Exclusion::Monitors)))
    }

    fn send(&mut self, request: Request) -> io::Result<()> {
        // There may be no connection.
        let _ = self.requests.send(request);
        let me = self.me.clone();
        if !me.voters.contains(&me.node) {
            return Ok(());
        }
        let own_answer = self.vote(&me, request)?;
        let action = own_answer.and_then(|answer| self.keeper.count(me.node, answer, now()));
        action.map_or(Ok(()), |action| self.apply(action))
    }
}

/// Sends a value, if it has changed.
pub(crate) fn publish<T: PartialEq>(sender: &watch::Sender<T>, value: T) {
    if *sender.borrow() != value {
        sender.send_replace(value);
    }
}
