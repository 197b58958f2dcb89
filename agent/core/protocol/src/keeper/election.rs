//! Decides when a coordinator asks for the lease of the primary, and when it gives it up. Safety
//! does not depend on these times, only the speed of a takeover.

use trilith_types::names::NodeId;

use super::claim::Claim;
use super::vote::Voter;
use super::{Action, Lease, Millis, Peer, Request, Round};

/// The time between two requests of a candidate.
const RETRY_INTERVAL: Millis = 50;
/// The time after which a candidate gives up, or a successor counts as failed.
const ATTEMPT_TIMEOUT: Millis = 250;
/// The time by which each coordinator waits longer than the one before it, so that they do not
/// split the votes.
const DELAY_PER_RANK: Millis = 150;
/// The time by which a coordinator that is ill, or has no working links, waits longer.
const DELAY_IF_UNFIT: Millis = 2000;
/// The time after its last majority at which the primary gives up, just before the kernel ends its
/// lease.
const RENEWAL_TIMEOUT: Millis = 900;

/// The inputs of the election other than the votes.
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(super) struct Situation {
    /// Whether most coordinators answer.
    pub(super) has_majority: bool,
    /// Whether this node must not be the primary.
    pub(super) is_barred: bool,
    /// Whether the links of this node work, and the node is not ill.
    pub(super) is_fit: bool,
    /// Whether this node should leave the lease to a successor.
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
    /// Another coordinator may be the primary. `turn`: when to ask at the earliest, after a
    /// handover.
    Waits { turn: Turn },
    /// This coordinator asks for votes until this time.
    Asks { until: Millis },
    /// This coordinator is the primary.
    Holds,
    /// The keeper ends.
    Left,
}

/// The time at which a waiting coordinator may ask for votes.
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
    identity: Peer,
    voter: Voter<Peer>,
    claim: Claim,
    phase: Phase,
    /// The time of the next request.
    next_request_at: Millis,
}

impl Election {
    pub(super) fn new(identity: Peer, voter: Voter<Peer>) -> Self {
        let phase = Phase::Waits { turn: Turn::After(0) };
        Self { identity, voter, claim: Claim::default(), phase, next_request_at: 0 }
    }

    pub(super) fn voter(&self) -> &Voter<Peer> {
        &self.voter
    }

    pub(super) fn is_primary(&self) -> bool {
        self.phase == Phase::Holds
    }

    /// The actions that are due.
    pub(super) fn next(&mut self, situation: &Situation, now: Millis) -> Vec<Action> {
        let is_renewal_overdue =
            self.claim.confirmed().is_none_or(|round| now >= round + RENEWAL_TIMEOUT);
        match self.phase {
            Phase::Waits { turn } if self.is_due(turn, situation, now) => {
                self.phase = Phase::Asks { until: now + ATTEMPT_TIMEOUT };
                self.ask(now, RETRY_INTERVAL)
            }
            Phase::Asks { until } if now >= until => self.give_back(None, now),
            Phase::Asks { .. } if now >= self.next_request_at => self.ask(now, RETRY_INTERVAL),
            Phase::Holds if is_renewal_overdue || situation.is_barred => self.give_back(None, now),
            Phase::Holds if situation.yields() => {
                self.give_back(situation.successors.first().copied(), now)
            }
            Phase::Holds if now >= self.next_request_at => self.ask(now, Lease::Primary.period()),
            Phase::Waits { .. } | Phase::Asks { .. } | Phase::Holds | Phase::Left => Vec::new(),
        }
    }

    /// Votes for a candidate, if this voter is free. Returns whether it has voted.
    pub(super) fn vote(&mut self, candidate: &Peer, round: Round, now: Millis) -> bool {
        let has_voted = self.voter.vote_for(candidate, round, now, Lease::Primary.binds());
        if has_voted && let Phase::Waits { turn } = &mut self.phase {
            *turn = Turn::After(now);
        }
        has_voted
    }

    /// Takes a vote back from a candidate. A named successor may ask first. If the successor fails,
    /// the former holder follows, and then all others by rank.
    pub(super) fn take_back(
        &mut self,
        candidate: &Peer,
        round: Round,
        successor: Option<NodeId>,
        now: Millis,
    ) {
        self.voter.take_back(candidate, round, now);
        if let Some(successor) = successor
            && let Phase::Waits { turn } = &mut self.phase
        {
            *turn = match self.identity.node {
                own_node if own_node == successor => Turn::First(now),
                own_node if own_node == candidate.node => Turn::First(now + ATTEMPT_TIMEOUT),
                _ => Turn::After(now + ATTEMPT_TIMEOUT + DELAY_PER_RANK),
            };
        }
    }

    /// Counts a vote for this coordinator, which becomes the primary with a majority.
    pub(super) fn count_vote(&mut self, from: NodeId, round: Round) -> Option<Action> {
        if !self.claim.count_grant(from, round, self.identity.majority()) {
            return None;
        }
        self.phase = Phase::Holds;
        Some(Action::Confirm(Lease::Primary, round))
    }

    /// Gives up the lease, if this is the primary.
    pub(super) fn hand_over(&mut self, successor: Option<NodeId>, now: Millis) -> Vec<Action> {
        if self.is_primary() { self.give_back(successor, now) } else { Vec::new() }
    }

    /// Gives up the lease, and never asks for it again.
    pub(super) fn leave(&mut self, successor: Option<NodeId>, now: Millis) -> Vec<Action> {
        let actions = self.give_back(successor.filter(|_| self.is_primary()), now);
        self.phase = Phase::Left;
        actions
    }

    /// Whether this coordinator should begin to ask for votes.
    fn is_due(&self, turn: Turn, situation: &Situation, now: Millis) -> bool {
        let Some(rank) = self.identity.voters.iter().position(|voter| *voter == self.identity.node)
        else {
            return false;
        };
        let rank = Millis::try_from(rank).unwrap_or_default();
        let penalty = if situation.is_fit { 0 } else { DELAY_IF_UNFIT };
        let delay = RETRY_INTERVAL + rank * DELAY_PER_RANK + penalty;
        let due_at = match turn {
            // A successor that would yield gets the delay too. Two coordinators that fail together
            // count each other as fit, and would pass the lease back and forth without a break.
            Turn::First(at) if !situation.yields() => at.max(self.voter.until()),
            Turn::First(at) | Turn::After(at) => at.max(self.voter.until()) + delay,
        };
        situation.has_majority && !situation.is_barred && now >= due_at
    }

    /// Begins a request for votes. The timer must be armed before the request is sent.
    fn ask(&mut self, now: Millis, interval: Millis) -> Vec<Action> {
        self.next_request_at = now + interval;
        let round = self.claim.begin_request(now, Lease::Primary.lasts());
        vec![Action::Arm(Lease::Primary, round), Action::Send(Request::Ask { round })]
    }

    /// Gives the votes back. The filter must be closed before any voter is free.
    fn give_back(&mut self, successor: Option<NodeId>, now: Millis) -> Vec<Action> {
        self.phase = Phase::Waits { turn: Turn::After(now) };
        let round = self.claim.give_up();
        vec![Action::Close, Action::Send(Request::GiveBack { round, to: successor })]
    }
}
