//! Decides when a coordinator asks for the lease of the primary, and when it gives it up. Safety does not depend on
//! these times, only the speed of a takeover.

use super::claim::Claim;
use super::vote::Voter;
use super::{Action, Lease, Millis, Peer, Request, Round};
use crate::types::names::NodeId;

/// The time between two requests of a candidate.
const AGAIN: Millis = 50;
/// The time after which a candidate gives up, or a successor counts as failed.
const ATTEMPT: Millis = 250;
/// The time by which each coordinator waits longer than the one before it, so that they do not split the votes.
const STAGGER: Millis = 150;
/// The time by which a coordinator that is ill, or has no working links, waits longer.
const UNFIT: Millis = 2000;
/// The time after its last majority at which the primary gives up, just before the kernel ends its lease.
const GIVES_UP: Millis = 900;

/// What the keeper knows beyond the votes.
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(super) struct Situation {
    /// Whether most coordinators answer.
    pub(super) has_majority: bool,
    /// Whether this node must not be the primary.
    pub(super) is_barred: bool,
    /// Whether its links work, and it is not ill.
    pub(super) fit: bool,
    /// Whether it should leave the lease to a successor.
    pub(super) must_yield: bool,
    /// The other coordinators that could be the primary.
    pub(super) successors: Vec<NodeId>,
}

impl Situation {
    /// Whether this node would hand the lease over as soon as it has it.
    fn yields(&self) -> bool {
        self.must_yield && !self.successors.is_empty()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Another coordinator may be the primary. `turn`: when to ask at the earliest, after a handover.
    Waits {
        turn: Turn,
    },
    /// It asks for votes until this time.
    Asks {
        until: Millis,
    },
    Holds,
    /// The keeper ends.
    Left,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Turn {
    /// At this time, before all others.
    First(Millis),
    /// By its rank, after this time.
    After(Millis),
}

/// One coordinator as a voter and as a candidate.
#[derive(Debug)]
pub(super) struct Election {
    me: Peer,
    voter: Voter<Peer>,
    claim: Claim,
    phase: Phase,
    /// The time of the next request.
    next: Millis,
}

impl Election {
    pub(super) fn new(me: Peer, voter: Voter<Peer>) -> Self {
        let phase = Phase::Waits { turn: Turn::After(0) };
        Self { me, voter, claim: Claim::default(), phase, next: 0 }
    }

    pub(super) fn voter(&self) -> &Voter<Peer> {
        &self.voter
    }

    pub(super) fn holds(&self) -> bool {
        self.phase == Phase::Holds
    }

    /// The actions that are due.
    pub(super) fn next(&mut self, situation: &Situation, now: Millis) -> Vec<Action> {
        let has_lost = self.claim.confirmed().is_none_or(|round| now >= round + GIVES_UP);
        match self.phase {
            Phase::Waits { turn } if self.is_due(turn, situation, now) => {
                self.phase = Phase::Asks { until: now + ATTEMPT };
                self.ask(now, AGAIN)
            }
            Phase::Asks { until } if now >= until => self.give_back(None, now),
            Phase::Asks { .. } if now >= self.next => self.ask(now, AGAIN),
            Phase::Holds if has_lost || situation.is_barred => self.give_back(None, now),
            Phase::Holds if situation.yields() => {
                self.give_back(situation.successors.first().copied(), now)
            }
            Phase::Holds if now >= self.next => self.ask(now, Lease::Primary.period()),
            Phase::Waits { .. } | Phase::Asks { .. } | Phase::Holds | Phase::Left => Vec::new(),
        }
    }

    /// Votes for a candidate, if this voter is free. Returns whether it has voted.
    pub(super) fn vote(&mut self, who: &Peer, round: Round, now: Millis) -> bool {
        let is_voted = self.voter.ask(who, round, now, Lease::Primary.binds());
        if let (true, Phase::Waits { turn }) = (is_voted, &mut self.phase) {
            *turn = Turn::After(now);
        }
        is_voted
    }

    /// Takes a vote back, with the coordinator that should get it next.
    pub(super) fn take_back(
        &mut self,
        who: &Peer,
        (round, to): (Round, Option<NodeId>),
        now: Millis,
    ) {
        self.voter.take_back(who, round, now);
        if let (Some(to), Phase::Waits { turn }) = (to, &mut self.phase) {
            *turn = match self.me.node {
                me if me == to => Turn::First(now),
                me if me == who.node => Turn::First(now + ATTEMPT),
                _ => Turn::After(now + ATTEMPT + STAGGER),
            };
        }
    }

    /// Counts a vote for this coordinator.
    pub(super) fn count(&mut self, from: NodeId, round: Round) -> Option<Action> {
        self.claim.grant(from, round, self.me.majority()).then(|| {
            self.phase = Phase::Holds;
            Action::Confirm(Lease::Primary, round)
        })
    }

    /// Gives up the lease, if this is the primary.
    pub(super) fn hand_over(&mut self, to: Option<NodeId>, now: Millis) -> Vec<Action> {
        if self.holds() { self.give_back(to, now) } else { Vec::new() }
    }

    /// Gives up the lease, and never asks for it again.
    pub(super) fn leave(&mut self, to: Option<NodeId>, now: Millis) -> Vec<Action> {
        let actions = self.give_back(to.filter(|_| self.holds()), now);
        self.phase = Phase::Left;
        actions
    }

    fn is_due(&self, turn: Turn, situation: &Situation, now: Millis) -> bool {
        let Some(rank) = self.me.voters.iter().position(|it| *it == self.me.node) else {
            return false;
        };
        let rank = Millis::try_from(rank).unwrap_or_default();
        let pause = AGAIN + rank * STAGGER + if situation.fit { 0 } else { UNFIT };
        let due = match turn {
            // Two that fail together take each other for fit, and would pass the lease to and fro without a pause.
            Turn::First(at) if !situation.yields() => at.max(self.voter.until()),
            Turn::First(at) | Turn::After(at) => at.max(self.voter.until()) + pause,
        };
        situation.has_majority && !situation.is_barred && now >= due
    }

    fn ask(&mut self, now: Millis, again: Millis) -> Vec<Action> {
        self.next = now + again;
        let round = self.claim.ask(now, Lease::Primary.lasts());
        vec![Action::Arm(Lease::Primary, round), Action::Send(Request::Ask { round })]
    }

    fn give_back(&mut self, to: Option<NodeId>, now: Millis) -> Vec<Action> {
        self.phase = Phase::Waits { turn: Turn::After(now) };
        vec![Action::Close, Action::Send(Request::GiveBack { round: self.claim.give_up(), to })]
    }
}
