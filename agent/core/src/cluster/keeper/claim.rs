//! Counts the answers to the requests for a lease.

use std::collections::{BTreeMap, BTreeSet};

use super::{Millis, Round};
use crate::types::names::NodeId;

/// The requests of one keeper for one lease.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Claim {
    /// The coordinators that have granted each open request.
    open: BTreeMap<Round, BTreeSet<NodeId>>,
    /// The last request.
    last: Round,
    /// The last request that a majority has granted.
    confirmed: Option<Round>,
}

impl Claim {
    /// Begins a request, and forgets those whose lease would be over.
    pub(super) fn ask(&mut self, now: Millis, lasts: Millis) -> Round {
        self.last = now.max(self.last + 1);
        self.open.retain(|round, _| now < round + lasts);
        self.open.insert(self.last, BTreeSet::new());
        self.last
    }

    /// Counts a grant. Returns whether it completes the majority for the latest request so far.
    pub(super) fn grant(&mut self, from: NodeId, round: Round, majority: usize) -> bool {
        let Some(granted) = self.open.get_mut(&round) else { return false };
        granted.insert(from);
        if granted.len() < majority {
            return false;
        }
        self.open.retain(|other, _| *other > round);
        self.confirmed = Some(round);
        true
    }

    /// The last request that a majority has granted.
    pub(super) fn confirmed(&self) -> Option<Round> {
        self.confirmed
    }

    /// Gives up the lease and all open requests, whose answers no longer count. Returns the last request.
    pub(super) fn give_up(&mut self) -> Round {
        *self = Self { last: self.last, ..Self::default() };
        self.last
    }
}
