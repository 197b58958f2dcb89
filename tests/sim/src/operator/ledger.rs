//! The values that the state of the cluster may have after the operator's requests.

use std::collections::BTreeMap;
use std::fmt;

use trilith_types::names::NodeId;

/// A statement that requests make true or false. VMs and snapshots are named by their numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fact {
    Exists(u16),
    On(u16),
    Snapshot(u16, u32),
    Drained(NodeId),
}

/// The result of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Done,
    Refused,
    Unknown,
}

#[derive(Default)]
pub(super) struct Ledger(BTreeMap<Fact, Values>);

#[derive(Default)]
struct Values {
    acknowledged: bool,
    /// The value of the request that has no answer yet.
    sent: Option<bool>,
    /// The values of requests without a result. A stopped API may carry them out at any later time.
    doubts: Vec<bool>,
}

impl Ledger {
    fn values(&mut self, fact: Fact) -> &mut Values {
        // A new VM is on.
        let acknowledged = matches!(fact, Fact::On(_));
        self.0.entry(fact).or_insert_with(|| Values { acknowledged, ..Values::default() })
    }

    /// Notes a request. Returns false while another one for this fact has no answer, because their order would be unknown.
    pub(super) fn send(&mut self, fact: Fact, new: bool) -> bool {
        match fact {
            Fact::Exists(vm) => _ = self.values(Fact::On(vm)),
            // Ceph may keep a snapshot whose request has failed.
            Fact::Snapshot(..) => self.doubt(fact, true),
            Fact::On(_) | Fact::Drained(_) => {}
        }
        let values = self.values(fact);
        let is_free = values.sent.is_none();
        values.sent.get_or_insert(new);
        is_free
    }

    /// Allows a value from now on.
    pub(super) fn doubt(&mut self, fact: Fact, value: bool) {
        self.values(fact).doubts.push(value);
    }

    pub(super) fn answer(&mut self, fact: Fact, outcome: Outcome) {
        let values = self.values(fact);
        match (values.sent.take(), outcome) {
            (Some(new), Outcome::Done) => values.acknowledged = new,
            (Some(new), Outcome::Unknown) => values.doubts.push(new),
            (None, _) | (_, Outcome::Refused) => {}
        }
    }

    /// The violation for the first fact whose `actual` value no request explains.
    pub(super) fn lost(&self, actual: impl Fn(Fact) -> Option<bool>) -> Option<String> {
        self.0.iter().find_map(|(fact, Values { acknowledged, sent, doubts })| {
            let seen = actual(*fact).filter(|it| it != acknowledged && Some(*it) != *sent && !doubts.contains(it))?;
            Some(format!("lost-change: by the answers of the API, `{fact}` is {acknowledged}, but it is {seen}"))
        })
    }
}

impl fmt::Display for Fact {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exists(vm) => write!(to, "vm{vm} exists"),
            Self::On(vm) => write!(to, "vm{vm} should run"),
            Self::Snapshot(vm, number) => write!(to, "vm{vm} has the snapshot s{number}"),
            Self::Drained(node) => write!(to, "n{node} is drained"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_without_a_result_excuses_another_value() {
        let (mut ledger, fact) = (Ledger::default(), Fact::On(1));
        let allows = |ledger: &Ledger| [false, true].map(|it| ledger.lost(|_| Some(it)).is_none());
        assert!(ledger.send(fact, false) && !ledger.send(fact, true));
        assert_eq!(allows(&ledger), [true, true]);
        ledger.answer(fact, Outcome::Done);
        assert_eq!(allows(&ledger), [true, false]);
        for (outcome, allowed) in
            [(Outcome::Refused, [true, false]), (Outcome::Unknown, [true, true])]
        {
            ledger.send(fact, true);
            ledger.answer(fact, outcome);
            assert_eq!(allows(&ledger), allowed);
        }
    }
}
