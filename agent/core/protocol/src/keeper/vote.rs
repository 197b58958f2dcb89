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
    /// A voter that may have voted for anybody before it started, and so votes for nobody until
    /// this time.
    pub(super) fn bound(until: Millis) -> Self {
        Self { vote: None, until, returned: None }
    }

    /// The time from which on the voter is free.
    pub(super) fn until(&self) -> Millis {
        self.until
    }

    /// Votes for a candidate and is then bound for `bound_for`, unless another candidate has the
    /// vote. Returns whether it has voted.
    pub(super) fn vote_for(
        &mut self,
        candidate: &C,
        round: Round,
        now: Millis,
        bound_for: Millis,
    ) -> bool {
        let voted_round = round_of(self.vote.as_ref(), candidate);
        let returned_round = round_of(self.returned.as_ref(), candidate);
        let was_given_back = returned_round.is_some_and(|returned| round <= returned);
        let is_bound_to_other = voted_round.is_none() && now < self.until;
        if was_given_back || is_bound_to_other {
            return false;
        }
        // Requests can overtake each other. The highest round stays, so that an older give-back
        // cannot free the vote.
        let highest_round = voted_round.map_or(round, |voted| voted.max(round));
        self.vote = Some((candidate.clone(), highest_round));
        self.until = now + bound_for;
        true
    }

    /// Frees the vote of a candidate, unless the vote was given for a request after `round`.
    pub(super) fn take_back(&mut self, candidate: &C, round: Round, now: Millis) {
        if round_of(self.vote.as_ref(), candidate).is_some_and(|voted| voted <= round) {
            *self = Self { vote: None, until: now, returned: Some((candidate.clone(), round)) };
        }
    }
}

/// The round of a vote, if the vote is for this candidate.
fn round_of<C: Eq>(vote: Option<&(C, Round)>, candidate: &C) -> Option<Round> {
    vote.filter(|(holder, _)| holder == candidate).map(|(_, round)| *round)
}
