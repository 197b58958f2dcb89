//! Leases that a majority of the coordinators grant: one for the primary, which holds the floating
//! addresses, and one for each node, without which the node's protected VMs are paused.
//!
//! [`Keeper`] decides. `trilith-keeper` carries out its [`Action`]s in their order.
//!
//! # Invariants
//!
//! - At most one node sends frames with a floating address at any moment.
//! - When a majority lists a boot in [`Status::refused`], no frame of a protected VM leaves that
//!   boot any more. `trilith_cluster::fencing` relies on this.
//!
//! # Timeline of one request
//!
//! 1. The holder starts a timer in its kernel ([`Action::Arm`]).
//! 2. The holder sends the request to all coordinators ([`Action::Send`]).
//! 3. A coordinator that grants the request is bound from its arrival. While bound, it votes for no
//!    other primary, or does not report the node's lease as over.
//! 4. After a majority of grants, the kernel lets frames pass until the timer of step 1 ends
//!    ([`Action::Confirm`], [`filter`]).
//!
//! ```text
//! holder       arm--send--------confirm==== frames pass ====|
//! coordinator            arrival----------- bound ------------------|
//! ```
//!
//! | lease | time between requests | timer of the holder | coordinator is bound for |
//! |---|---|---|---|
//! | [`Lease::Primary`] | 0.2 s | 1 s | 1.3 s |
//! | [`Lease::Node`] | 0.5 s | 4 s | 5 s |
//!
//! # Why the invariants hold
//!
//! - The timer starts before the request is sent, and is shorter than the time for which a
//!   coordinator is bound. A delay of a program or a packet can only widen the gap between the two
//!   ends. No clocks are compared: only their rates must be similar.
//! - Any two majorities share a coordinator. So a new primary, or the proof for a fence, needs a
//!   coordinator that has granted the old holder's last lease and is no longer bound by it.
//! - The kernel ends a lease, so a keeper that hangs or crashes cannot extend one.
//! - A primary closes its filter before it gives votes back ([`Action::Close`]).
//! - A restart frees no coordinator early. A vote is stored before it is sent, and a keeper without
//!   a stored vote starts bound. For the leases of nodes, the start of a keeper counts as a grant.
//! - A boot undoes no refusal, because a refusal is reported only after its fence is on the disk
//!   ([`Status::lasting`]).
//! - Majorities of different lists of coordinators need not overlap. So a coordinator neither votes
//!   for a node with another list, nor reports that node's lease as over. It forgets such a list
//!   when it restarts, so `trilith apply` changes the list by one coordinator at a time.

use std::collections::{BTreeMap, BTreeSet};

use trilith_types::names::{MacAddr, NodeId, VmId};

use claim::Claim;
use election::{Election, Situation};
use lease_table::{LeaseTable, Outcome};
pub use messages::{Answer, Peer, Request};
pub use orders::{
    Fenced, Handover, Orders, SOCKET, STORED_FENCES, STORED_ORDERS, Status, UNKNOWN_BOOT,
};
use vote::Voter;
use witness::{Exclusion, Seat};

mod claim; // the answers to the requests for a lease
mod election; // when a coordinator asks for the lease of the primary, and when it gives it up
pub mod filter; // the rules of nftables that end a lease
pub mod guard; // when VMs with PCI devices end without a lease
pub mod health; // whether a coordinator is too ill to be the primary
mod lease_table; // the leases of nodes that a coordinator has granted
mod messages; // the requests and answers between keepers
mod orders; // the orders from the controller, and the status for it
pub mod promise; // what a node does without a lease, and what it reports about that
#[cfg(test)]
mod tests;
pub mod vote; // the vote of a coordinator for the primary
pub mod watches; // how long Ceph lacks the watches of a node after a fault
pub mod witness; // the packets that a witness drops in a partial network partition

/// A time in milliseconds since the boot of this machine, or a duration in milliseconds.
pub type Millis = u64;
/// The number of a request for a lease: the time at which it was made.
pub type Round = Millis;

/// The kind of a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lease {
    /// The floating addresses may answer.
    Primary,
    /// The VMs of this node may run.
    Node,
}

impl Lease {
    /// The time between two requests.
    const fn period(self) -> Millis {
        match self {
            Self::Primary => 200,
            Self::Node => 500,
        }
    }

    /// The time for which the lease lasts, from before its request.
    pub const fn lasts(self) -> Millis {
        match self {
            Self::Primary => 1000,
            Self::Node => 4000,
        }
    }

    /// The time for which a coordinator is bound, from the arrival of a request. The difference
    /// covers the rates of the clocks, and frames that wait in queues. A later release must raise
    /// this time on all nodes before it raises [`Self::lasts`].
    pub(crate) const fn binds(self) -> Millis {
        match self {
            Self::Primary => 1300,
            Self::Node => 5000,
        }
    }
}

/// One of two separate networks between the keepers. A node that loses one network keeps its lease,
/// but cannot do its work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Path {
    /// The cluster network. Without it, the node takes no orders, and the networks of its VMs end
    /// at the node.
    Cluster,
    /// Ceph's network. Without it, the VMs hang on their disks.
    Storage,
}

/// An action that `trilith-keeper` carries out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Start the kernel's timer for a request.
    Arm(Lease, Round),
    /// Let frames pass until the timer of this request ends.
    Confirm(Lease, Round),
    /// Let no more frames of the floating addresses pass.
    Close,
    /// Send a request to all coordinators, also to this one.
    Send(Request),
    /// Drop these packets from now on, and no others.
    Exclude(Option<Exclusion>),
}

/// The keeper of one node. It holds the node's lease, and on a coordinator also grants leases.
#[derive(Debug)]
pub struct Keeper {
    identity: Peer,
    /// Whether the links of the floating addresses work.
    pub fit: bool,
    /// The role of this node in a cluster with a witness.
    pub seat: Seat,
    /// The last orders; `None`: the controller has not read the records in this boot yet.
    orders: Option<Orders>,
    /// The fences from before this boot, which apply until the first orders arrive. A keeper with
    /// neither grants no lease.
    pub stored: Option<Fenced>,
    election: Election,
    lease_table: LeaseTable,
    /// The requests for the lease of this node.
    node_claim: Claim,
    /// The time of the next request for the lease of this node.
    next_renewal_at: Millis,
    /// The time until which the VMs run without a lease, because they have only just begun to need
    /// one.
    grace_until: Millis,
    /// The last answer of each coordinator.
    last_answers: BTreeMap<NodeId, LastAnswer>,
    /// The time until which this node must not be the primary, because another coordinator has a
    /// different list of coordinators.
    disputed_until: Millis,
    /// The time since which this node is ill while another coordinator could be the primary.
    replaceable_since: Option<Millis>,
    is_fenced: bool,
}

/// The last answer of a coordinator to a request for the lease of this node.
#[derive(Debug)]
struct LastAnswer {
    received_at: Millis,
    /// Whether the coordinator could be the primary.
    is_fit: bool,
}

/// The time for which a coordinator counts as reachable after its last answer.
const REACHABLE_AFTER_ANSWER: Millis = 1500;
/// The time for which an ill primary stays although another coordinator is well. After a fault of
/// the whole cluster, the nodes do not notice its end at the same moment.
const ILL_PRIMARY_GRACE: Millis = 2 * health::PERIOD;

impl Keeper {
    /// Creates a keeper. `nodes`: all nodes. `voter`: the last vote in this boot, if it is known.
    pub fn new(identity: Peer, nodes: &[NodeId], voter: Option<Voter<Peer>>, now: Millis) -> Self {
        let voter = voter.unwrap_or_else(|| Voter::bound(now + Lease::Primary.binds()));
        Self {
            election: Election::new(identity.clone(), voter),
            lease_table: LeaseTable::new(nodes, now),
            identity,
            fit: false,
            seat: Seat::Other,
            orders: None,
            stored: None,
            node_claim: Claim::default(),
            next_renewal_at: now,
            grace_until: now,
            last_answers: BTreeMap::new(),
            disputed_until: 0,
            replaceable_since: None,
            is_fenced: false,
        }
    }

    /// Returns the actions that are due. To be called after each other call, and every 50 ms.
    pub fn next(&mut self, now: Millis) -> Vec<Action> {
        let situation = self.situation(now);
        let is_replaceable = self.illness().is_some() && !situation.successors.is_empty();
        self.replaceable_since = is_replaceable.then(|| self.replaceable_since.unwrap_or(now));
        self.lease_table.record_contact(situation.has_majority, now);
        self.lease_table.record_path_contacts(&self.identity, now);

        let mut actions = self.election.next(&situation, now);
        if now >= self.next_renewal_at {
            actions.extend(self.renew_node_lease(now));
        }
        actions.extend(self.advance_witness(now));
        actions
    }

    /// Begins a request for the lease of this node. The timer must be armed before the request is
    /// sent.
    fn renew_node_lease(&mut self, now: Millis) -> Vec<Action> {
        self.next_renewal_at = now + Lease::Node.period();
        let round = self.node_claim.begin_request(now, Lease::Node.lasts());
        let mut actions = Vec::new();
        if self.protected().is_some() {
            actions.push(Action::Arm(Lease::Node, round));
        }
        let apart = match self.seat {
            Seat::Beside(other_server) => !self.lease_table.is_reachable(other_server, now),
            Seat::Other | Seat::Witness(_) => false,
        };
        actions.push(Action::Send(Request::Renew { round, apart }));
        actions
    }

    /// Returns an action if this node is the witness and its exclusion has changed.
    fn advance_witness(&mut self, now: Millis) -> Option<Action> {
        let Seat::Witness(Some(witness)) = &mut self.seat else { return None };
        let previous = witness.exclusion();
        witness.advance(|server| self.lease_table.is_reachable(server, now), now);
        let current = witness.exclusion();
        (current != previous).then_some(Action::Exclude(current))
    }

    /// Answers a request. [`Self::voter`] must be stored before a vote is sent.
    pub fn answer(&mut self, from: &Peer, request: Request, now: Millis) -> Option<Answer> {
        let same_voters = from.voters == self.identity.voters;
        let is_voter_in_both_lists =
            self.identity.voters.contains(&from.node) && from.voters.contains(&from.node);
        if !same_voters && is_voter_in_both_lists {
            self.disputed_until = now + Lease::Node.binds();
        }
        match request {
            Request::Renew { round, apart } => {
                if let Seat::Witness(Some(witness)) = &mut self.seat {
                    witness.record_report(from.node, apart);
                }
                let known_fences = self.known_fences();
                let fenced_boot = known_fences.and_then(|boots| boots.get(&from.node));
                let fenced = fenced_boot == Some(&from.boot);
                let is_fence_unreadable = fenced_boot.is_some_and(|boot| boot == UNKNOWN_BOOT);
                let granted = known_fences.is_some() && !fenced && !is_fence_unreadable;
                self.lease_table.record_request(from, Outcome { granted, same_voters }, now);
                self.lease_table.record_fence(from.node, fenced, now);
                Some(Answer::Lease { round, granted, fenced, fit: self.is_fit() })
            }
            Request::Ask { round } => {
                let has_voted = same_voters && self.election.vote(from, round, now);
                has_voted.then_some(Answer::Vote { round })
            }
            Request::GiveBack { round, to } => {
                self.election.take_back(from, round, to, now);
                None
            }
            Request::Unknown => None,
        }
    }

    /// Records that a request of another node has arrived over this network.
    pub fn note_path(&mut self, from: NodeId, path: Path, now: Millis) {
        self.lease_table.record_path(from, path, now);
    }

    /// Counts the answer of a coordinator. Returns an action if the answer completes a majority.
    pub fn count(&mut self, from: NodeId, answer: Answer, now: Millis) -> Option<Action> {
        match answer {
            Answer::Lease { round, granted, fenced, fit } => {
                self.last_answers.insert(from, LastAnswer { received_at: now, is_fit: fit });
                self.is_fenced |= fenced;
                let is_renewed =
                    granted && self.node_claim.count_grant(from, round, self.identity.majority());
                let must_confirm = is_renewed && self.protected().is_some();
                must_confirm.then_some(Action::Confirm(Lease::Node, round))
            }
            Answer::Vote { round } => self.election.count_vote(from, round),
            Answer::Unknown => None,
        }
    }

    /// Applies new orders of the controller.
    pub fn obey(&mut self, orders: Orders, now: Millis) -> Vec<Action> {
        // A handover in the first orders may be old, and each handover is tried only once.
        let is_new_handover =
            self.orders.as_ref().is_some_and(|previous| previous.handover != orders.handover);
        let requested = orders.handover.map(|handover| handover.to).filter(|_| is_new_handover);
        let successor = requested.filter(|node| self.situation(now).successors.contains(node));
        if self.protected().is_none() {
            // No timer has been armed so far, so the VMs need time to get their first lease.
            self.grace_until = now + Lease::Node.lasts();
            self.next_renewal_at = now;
        }
        self.orders = Some(orders);
        successor.map_or_default(|successor| self.election.hand_over(Some(successor), now))
    }

    /// Hands the floating addresses over, because this keeper ends.
    pub fn leave(&mut self, now: Millis) -> Vec<Action> {
        let successor = self.situation(now).successors.first().copied();
        self.election.leave(successor, now)
    }

    /// Asks for the lease of the node at once, as after a new connection.
    pub fn hurry(&mut self) {
        self.next_renewal_at = 0;
    }

    /// The vote of this coordinator.
    pub fn voter(&self) -> &Voter<Peer> {
        self.election.voter()
    }

    /// The VMs that need the lease of this node.
    pub fn protected(&self) -> Option<&BTreeMap<VmId, Vec<MacAddr>>> {
        self.orders.as_ref()?.protected.as_ref()
    }

    /// The links of the unfiltered ports of the protected VMs.
    pub fn unfiltered(&self) -> impl Iterator<Item = &String> {
        self.orders.iter().flat_map(|orders| &orders.unfiltered)
    }

    /// The VMs that stay paused although the lease is back, because they may have started
    /// elsewhere.
    pub fn unconfirmed(&self) -> BTreeSet<VmId> {
        let Some(confirmed) = self.orders.as_ref().and_then(|orders| orders.confirmed.as_ref())
        else {
            return BTreeSet::new();
        };
        let protected = self.protected().into_iter().flat_map(BTreeMap::keys);
        protected.filter(|vm| !confirmed.contains(*vm)).cloned().collect()
    }

    /// Whether the lease of this node has ended, so that its VMs must be paused.
    pub fn is_cut_off(&self, now: Millis) -> bool {
        let lease_end = self.node_claim.confirmed().map_or(0, |round| round + Lease::Node.lasts());
        self.protected().is_some() && now >= lease_end.max(self.grace_until)
    }

    /// Keeps the VMs paused until there is a lease, because an earlier process has paused them.
    pub fn stay_cut_off(&mut self) {
        self.grace_until = 0;
    }

    /// Whether this boot is fenced: its VMs must never continue, and the node must restart.
    pub fn is_fenced(&self) -> bool {
        self.is_fenced
    }

    /// The state for the other nodes. Only a coordinator reports about other nodes.
    pub fn status(&self, now: Millis) -> Status {
        let is_coordinator = self.identity.voters.contains(&self.identity.node);
        let fences = self.orders.iter().flat_map(|orders| &orders.fenced);
        let refused = fences
            .filter(|(node, boot)| self.lease_table.has_lease_ended(**node, boot, now))
            .map(|(node, boot)| (*node, boot.clone()));
        Status {
            primary: self.election.is_primary(),
            protects: self.protected().is_some(),
            watchdog: false,
            guard: self.orders.as_ref().and_then(|orders| orders.guard),
            fencing_off: false,
            silent: self.lease_table.silent(now).filter(|_| is_coordinator).collect(),
            late: self.lease_table.late(now).filter(|_| is_coordinator).collect(),
            refused: refused.filter(|_| is_coordinator).collect(),
            ill: self.illness().cloned(),
        }
    }

    /// The fences from the orders, or else from the disk; `None`: any boot may be fenced.
    fn known_fences(&self) -> Option<&Fenced> {
        self.orders.as_ref().map(|orders| &orders.fenced).or(self.stored.as_ref())
    }

    fn illness(&self) -> Option<&String> {
        self.orders.as_ref()?.ill.as_ref()
    }

    fn is_fit(&self) -> bool {
        self.fit && self.illness().is_none() && !self.is_witness()
    }

    fn is_witness(&self) -> bool {
        matches!(self.seat, Seat::Witness(_))
    }

    fn situation(&self, now: Millis) -> Situation {
        let reachable = self
            .last_answers
            .iter()
            .filter(|(_, answer)| now < answer.received_at + REACHABLE_AFTER_ANSWER);
        let successors = reachable
            .clone()
            .filter(|(node, answer)| answer.is_fit && **node != self.identity.node)
            .map(|(node, _)| *node);
        let is_grace_over =
            self.replaceable_since.is_some_and(|since| now >= since + ILL_PRIMARY_GRACE);
        Situation {
            has_majority: reachable.count() >= self.identity.majority(),
            is_barred: now < self.disputed_until || self.is_fenced || self.is_witness(),
            is_fit: self.is_fit(),
            must_yield: !self.fit || is_grace_over,
            successors: successors.collect(),
        }
    }
}
