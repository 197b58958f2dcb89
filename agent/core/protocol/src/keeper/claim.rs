//! Counts the answers to the requests for a lease.

use std::collections::{BTreeMap, BTreeSet};

use trilith_types::names::NodeId;

use super::{Millis, Round};

/// The requests of one keeper for one lease.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Claim {
    /// The coordinators that have granted each open request.
    open_requests: BTreeMap<Round, BTreeSet<NodeId>>,
    /// The last request.
    last_round: Round,
    /// The last request that a majority has granted.
    confirmed: Option<Round>,
}

impl Claim {
    /// Begins a request, and forgets the requests whose lease would be over. Each round is higher
    /// than the last one, also within one millisecond.
    pub(super) fn begin_request(&mut self, now: Millis, lease_length: Millis) -> Round {
        self.last_round = now.max(self.last_round + 1);
        self.open_requests.retain(|round, _| now < round + lease_length);
        self.open_requests.insert(self.last_round, BTreeSet::new());
        self.last_round
    }

    /// Counts a grant. Returns whether it completes the majority for the latest request so far.
    pub(super) fn count_grant(&mut self, from: NodeId, round: Round, majority: usize) -> bool {
        let Some(grantors) = self.open_requests.get_mut(&round) else { return false };
        grantors.insert(from);
        if grantors.len() < majority {
            return false;
        }
        self.open_requests.retain(|open_round, _| *open_round > round);
        self.confirmed = Some(round);
        true
    }

    /// The last request that a majority has granted.
    pub(super) fn confirmed(&self) -> Option<Round> {
        self.confirmed
    }

    /// Gives up the lease and all open requests, whose answers no longer count. Returns the last
    /// request.
    pub(super) fn give_up(&mut self) -> Round {
        *self = Self { last_round: self.last_round, ..Self::default() };
        self.last_round
    }
}
