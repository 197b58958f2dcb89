//! The vote of one coordinator for the primary.

use serde::{Deserialize, Serialize};

use super::{Millis, Round};

/// The state of a voter. `C` identifies a candidate in one boot.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Voter<C> {
    /// The candidate that has the vote, and its last request.
    vote: Option<(C, Round)>,
    /// The time until which no other candidate gets the vote.
    until: Millis,
    /// The last vote that was given back. Its requests may still arrive over another network.
    returned: Option<(C, Round)>,
}

impl<C: Clone + Eq> Voter<C> {
    /// A voter that may have voted for anybody before it started, and so votes for nobody until this time.
    pub(super) fn bound(until: Millis) -> Self {
        Self { vote: None, until, returned: None }
    }

    /// The time from which on the voter is free.
    pub(super) fn until(&self) -> Millis {
        self.until
    }

    /// Votes for a candidate for the time `binds`, unless another one has the vote. Returns whether it has voted.
    pub(super) fn ask(&mut self, who: &C, round: Round, now: Millis, binds: Millis) -> bool {
        let own = round_of(self.vote.as_ref(), who);
        let is_late = round_of(self.returned.as_ref(), who).is_some_and(|last| round <= last);
        if is_late || (own.is_none() && now < self.until) {
            return false;
        }
        self.vote = Some((who.clone(), own.map_or(round, |own| own.max(round))));
        self.until = now + binds;
        true
    }

    /// Frees the vote, unless it was given for a later request than this one.
    pub(super) fn take_back(&mut self, who: &C, round: Round, now: Millis) {
        if round_of(self.vote.as_ref(), who).is_some_and(|own| own <= round) {
            *self = Self { vote: None, until: now, returned: Some((who.clone(), round)) };
        }
    }
}

fn round_of<C: Eq>(vote: Option<&(C, Round)>, who: &C) -> Option<Round> {
    vote.filter(|(candidate, _)| candidate == who).map(|(_, round)| *round)
}
