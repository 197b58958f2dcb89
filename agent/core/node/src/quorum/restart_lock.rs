//! Restart lock: decides which coordinator may restart its member of a service next, so that they restart one after the
//! other.
//!
//! There is no leader for this decision, and the reports of other agents may be outdated. So it is not enough that the
//! lowest waiting node restarts: two nodes could each see only themselves waiting. Instead, each coordinator has one
//! **vote**, and only a node with the votes of all coordinators, including its own, holds the lock.
//!
//! A vote is for one request, identified by its number. A node takes a new number whenever its own vote moves to itself
//! or away from itself. So a request is valid until its node withdraws its own vote, and its number is never reused.
//! Another node's vote stays with the request until that node sees that the request is no longer valid. Hence two nodes
//! never hold the lock at once: each would need the other's vote for its own valid request, while the other votes for
//! itself.
//!
//! Nodes with the same information vote for the same request: first for nodes whose member does not work (its restart
//! costs nothing), then for the lowest node ID, and last for the leader. A waiting node that votes for itself gives way
//! to a request that precedes its own.
//!
//! Votes and requests are files in `/run`, so that a restarted agent still has them. They are gone after a boot, which
//! has restarted all services anyway.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_types::names::{NodeId, NodeName};
use trilith_types::problem::Problem;
use trilith_types::status::ServiceRole;
use trilith_types::status::restart_lock::{LockState, RequestId, Vote};
use trilith_types::subject::Plan;

use crate::quorum::{Others, PeerReport};

#[cfg(test)]
mod tests;

/// Folder of the node's requests and votes, with one file for each service.
pub const FOLDER: &str = "/run/trilith/turns";

/// Path of the permit to restart a service for a changed file, which its units require.
pub fn permit(service: &str) -> String {
    format!("/run/trilith/permits/{service}-restart")
}

/// Observed state of the restart lock on this node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Seen {
    /// The node's request, vote and permit.
    pub stand: LockState,
    /// Whether the service must restart to apply a newer configuration.
    pub due: bool,
    /// An unused request number.
    pub fresh: RequestId,
}

/// One change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Publish this request and this vote to the other nodes.
    Say {
        /// The request.
        asks: Option<RequestId>,
        /// The vote.
        vote: Option<Vote>,
    },
    /// Write the permit to restart.
    Permit,
    /// Remove the permit.
    Revoke,
}

/// The coordinators of one service, as one of them sees them.
#[derive(Debug, Clone, Copy)]
pub struct Coordinators<'a> {
    /// All coordinators.
    pub members: &'a BTreeMap<NodeId, NodeName>,
    /// This node.
    pub me: NodeId,
    /// Role of this node's member in the service; `None` if it does not work.
    pub role: Option<&'a ServiceRole>,
    /// Reports of the other coordinators.
    pub others: &'a Others,
}

/// Plans the steps to request, hold and release the lock, and reports what this node waits for.
pub fn plan(table: Coordinators<'_>, seen: &Seen) -> Plan<Step> {
    let mut plan = Plan::default();
    let own = seen.stand;
    if seen.due && table.all_is_lost() {
        // No request is published, so that the other nodes do not wait for this one.
        let quiet = own.asks.is_none() && own.vote.is_none();
        plan.steps.extend((!quiet).then_some(Step::Say { asks: None, vote: None }));
        plan.steps.extend((!own.holds).then_some(Step::Permit));
        return plan;
    }
    let next = table.next(seen);
    let revoke = own.holds && !next.holds;
    plan.steps.extend(revoke.then_some(Step::Revoke));
    if (next.asks, next.vote) != (own.asks, own.vote) {
        plan.steps.push(Step::Say { asks: next.asks, vote: next.vote });
    } else if seen.due && !own.holds {
        let missing = table.missing(own);
        plan.steps.extend(missing.is_empty().then_some(Step::Permit));
        plan.problems = missing;
    }
    plan
}

impl Coordinators<'_> {
    /// Whether no member of the service works, as far as this node knows, and none restarts with the lock. Then a
    /// restart cannot make anything worse, and waiting for healthy members could last for ever. A node that was not
    /// queried yet may work.
    fn all_is_lost(&self) -> bool {
        let lost = |witness: &PeerReport| match witness {
            PeerReport::Silent(_) => true,
            PeerReport::Says(details) => {
                let restarts =
                    details.restart_lock.is_some_and(|lock| lock.holds && lock.asks.is_some());
                details.role.is_none() && !restarts
            }
        };
        let mut others = self.members.keys().filter(|id| **id != self.me);
        self.role.is_none() && others.all(|id| self.others.get(id).is_some_and(lost))
    }

    /// The next state of this node's request and vote, given the other nodes' reports.
    fn next(&self, seen: &Seen) -> LockState {
        let mut next = seen.stand;
        match next.asks {
            None if seen.due => next.asks = Some(seen.fresh),
            // The lock is released only when the new process works, so that no other node restarts before.
            Some(_) if !seen.due && self.role.is_some() => (next.asks, next.holds) = (None, false),
            // A permit without a request was given because no member worked.
            None => next.holds = false,
            Some(_) => {}
        }
        next.vote = next.vote.filter(|vote| !self.is_dead(*vote, next.asks));
        match (next.vote, self.first(next.asks)) {
            (None, Some(first)) if first.node == self.me => next = self.stand_for(seen.fresh, next),
            (None, first) => next.vote = first,
            (Some(vote), Some(first))
                if vote.node == self.me && first.node != self.me && !next.holds =>
            {
                next.asks = Some(seen.fresh);
                next.vote = Some(first);
            }
            (Some(_), _) => {}
        }
        next
    }

    /// Requests the lock with a new number, and votes for this request.
    fn stand_for(&self, request: RequestId, next: LockState) -> LockState {
        LockState { asks: Some(request), vote: Some(Vote { node: self.me, request }), ..next }
    }

    /// Whether the request of a vote is known to be invalid. If its node does not answer or has not reported yet, the
    /// request counts as valid.
    fn is_dead(&self, vote: Vote, own: Option<RequestId>) -> bool {
        if vote.node == self.me {
            return own != Some(vote.request);
        }
        match self.others.get(&vote.node) {
            Some(PeerReport::Says(details)) => details
                .restart_lock
                .is_some_and(|lock| (lock.asks, lock.vote) != (Some(vote.request), Some(vote))),
            Some(PeerReport::Silent(_)) => false,
            // The node is no longer a coordinator.
            None => !self.members.contains_key(&vote.node),
        }
    }

    /// The request that precedes all others.
    fn first(&self, own: Option<RequestId>) -> Option<Vote> {
        let ask = |node: NodeId, request: RequestId, role: Option<&ServiceRole>| {
            ((role.is_some(), role == Some(&ServiceRole::Leader), node), Vote { node, request })
        };
        let mine = own.map(|request| ask(self.me, request, self.role));
        let others = self.others.iter().filter_map(|(id, witness)| match witness {
            PeerReport::Says(details) => {
                Some(ask(*id, details.restart_lock?.asks?, details.role.as_ref()))
            }
            PeerReport::Silent(_) => None,
        });
        others.chain(mine).min_by_key(|(order, _)| *order).map(|(_, vote)| vote)
    }

    /// The conditions that are missing before this node may restart.
    fn missing(&self, own: LockState) -> Vec<Problem> {
        let waits = |reason: String| vec![Problem { object: "restart lock".into(), reason }];
        match own.vote {
            Some(vote) if vote.node != self.me => {
                let restarts = match self.others.get(&vote.node) {
                    Some(PeerReport::Says(details)) => {
                        details.restart_lock.is_some_and(|lock| lock.holds)
                    }
                    Some(PeerReport::Silent(_)) | None => false,
                };
                let name = self.name(vote.node);
                let what = if restarts { "restarts now" } else { "restarts first" };
                waits(format!("waits to restart: {name} {what}"))
            }
            _ => {
                let others = self.members.keys().filter(|id| **id != self.me);
                let missing: Vec<_> = others.filter_map(|id| self.lacks(*id, own)).collect();
                if missing.is_empty() {
                    return Vec::new();
                }
                waits(format!("waits to restart: {}", missing.join(", ")))
            }
        }
    }

    /// Why another node does not permit this node's restart yet.
    fn lacks(&self, other: NodeId, own: LockState) -> Option<String> {
        let name = self.name(other);
        let details = match self.others.get(&other) {
            Some(PeerReport::Says(details)) => details,
            Some(PeerReport::Silent(reason)) => {
                return Some(format!("{name} does not answer: {reason}"));
            }
            None => return Some(format!("{name} has not been queried yet")),
        };
        let wanted = own.asks.map(|request| Vote { node: self.me, request });
        if details.restart_lock.and_then(|lock| lock.vote) != wanted {
            return Some(format!("{name} has not agreed yet"));
        }
        // A node whose own member does not work may restart it in any case.
        (self.role.is_some() && details.role.is_none()).then(|| format!("{name} does not work"))
    }

    fn name(&self, node: NodeId) -> String {
        self.members.get(&node).map_or_else(|| format!("node {node}"), NodeName::to_string)
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // The text contains the request number, so that a step with a new number counts as a new step, without the
            // backoff of the last one.
            Self::Say { asks: Some(asks), vote: Some(vote) } => {
                let Vote { node, request } = vote;
                write!(
                    f,
                    "request the restart lock (request {asks}); node {node} restarts first (request {request})"
                )
            }
            Self::Say { asks: Some(asks), vote: None } => {
                write!(f, "request the restart lock (request {asks})")
            }
            Self::Say { asks: None, vote: Some(Vote { node, request }) } => {
                write!(f, "agree that node {node} restarts (request {request})")
            }
            Self::Say { asks: None, vote: None } => {
                f.write_str("withdraw the request for the restart lock")
            }
            Self::Permit => f.write_str("permit the restart"),
            Self::Revoke => f.write_str("remove the permit to restart"),
        }
    }
}
