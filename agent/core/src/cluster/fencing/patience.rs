//! Measures for how long nodes have been silent, on the monotonic clock of one coordinator. Each coordinator does so, also
//! without the lock. One that has lost its session begins again, so it can only wait too long.

use std::collections::{BTreeMap, BTreeSet};

use super::Fence;
use crate::cluster::keeper::{Lease, Millis};
use crate::config::cluster_file::availability::Policy;
use crate::types::names::{NodeId, Period};

/// Nodes that fall silent within this time probably have the same fault.
const TOGETHER: Millis = 15_000;
/// The most that counts of the time between two looks. A controller that stood still has seen no silence.
const LONGEST_STEP: Millis = 5000;

/// The rest of a time from the last contact with a node, when the coordinators begin to miss it.
pub(crate) fn delay(period: Period) -> Millis {
    (period.as_duration().as_secs() * 1000).saturating_sub(Lease::Node.binds())
}

/// The times of all silent and fenced nodes.
#[derive(Debug, Clone, Default)]
pub struct Patience {
    pub(super) policy: Policy,
    /// The time that was watched.
    now: Millis,
    silences: BTreeMap<NodeId, Silence>,
    /// The fenced boots whose lease is over, and since when that is known.
    closed: BTreeMap<NodeId, (String, Millis)>,
}

#[derive(Debug, Clone, Copy)]
struct Silence {
    began: Millis,
    /// The last time at which there was a reason to expect the node back.
    expected: Millis,
}

impl Patience {
    /// Begins to measure.
    pub fn new(policy: Policy) -> Self {
        Self { policy, ..Self::default() }
    }

    /// Notes the present state. `passed`: the time since the last call.
    ///
    /// The delay of a node begins again at the end of a hold, and whenever a node returns that fell silent with it: a switch
    /// returns port by port.
    pub fn look(
        &mut self,
        passed: Millis,
        silent: &BTreeSet<NodeId>,
        fences: &BTreeMap<NodeId, Fence>,
        is_held: bool,
    ) {
        self.now += passed.min(LONGEST_STEP);
        let now = self.now;
        let returned: Vec<_> = self.silences.extract_if(.., |id, _| !silent.contains(id)).collect();
        for id in silent {
            let own = self.silences.entry(*id).or_insert(Silence { began: now, expected: now });
            if is_held || returned.iter().any(|(_, it)| it.began.abs_diff(own.began) <= TOGETHER) {
                own.expected = now;
            }
        }
        self.closed.retain(|id, (boot, _)| fences.get(id).is_some_and(|it| it.boot == *boot));
        for (id, fence) in fences.iter().filter(|(_, it)| it.network.is_some()) {
            self.closed.entry(*id).or_insert_with(|| (fence.boot.clone(), now));
        }
    }

    /// Begins the delay of all other nodes again. A VM that moves beside an older release waits for each silent node for a
    /// moment, which is no reason to fence one that has been away for hours.
    pub fn count_only(&mut self, awaited: &BTreeSet<NodeId>) {
        for (_, silence) in self.silences.iter_mut().filter(|(id, _)| !awaited.contains(id)) {
            silence.expected = self.now;
        }
    }

    /// Whether a node may be fenced without proof.
    pub(super) fn is_over(&self, id: NodeId) -> bool {
        self.silences
            .get(&id)
            .is_some_and(|it| self.now - it.expected >= delay(self.policy.fence_after))
    }

    /// Whether a node has been silent for longer than a restart takes.
    pub(super) fn exceeds_boot(&self, id: NodeId) -> bool {
        self.silences.get(&id).is_some_and(|it| self.now - it.began >= delay(self.policy.boot_time))
    }

    /// The time for which the lease of a fenced node has been over, at least.
    pub(super) fn closed_for(&self, id: NodeId) -> Millis {
        self.closed.get(&id).map_or(0, |(_, since)| self.now - since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::vms::decision::tests::id;

    /// The second at which node 4, which is missed from second 5, may be fenced.
    fn due(is_silent: impl Fn(u16, u64) -> bool, held_until: u64) -> Option<u64> {
        let mut patience = Patience::default();
        (5..1000).find(|second| {
            let silent = (4..=7).filter(|node| *node == 4 || is_silent(*node, *second)).map(id);
            patience.look(1000, &silent.collect(), &BTreeMap::new(), *second <= held_until);
            patience.is_over(id(4))
        })
    }

    #[test]
    fn delay_begins_again_with_each_port_that_returns_and_after_a_hold() {
        assert_eq!(due(|_, _| false, 0), Some(60));
        assert_eq!(due(|_, _| true, 0), Some(60), "a rack without power");
        assert_eq!(due(|node, second| second < u64::from(node - 4) * 50, 0), Some(205));
        assert_eq!(due(|_, _| false, 100), Some(155));
    }

    #[test]
    fn node_that_comes_and_goes_does_not_keep_another_from_its_fence() {
        assert_eq!(due(|_, second| second % 30 < 10, 0), Some(65));
    }

    #[test]
    fn time_in_which_the_controller_stood_still_does_not_count() {
        let mut patience = Patience::default();
        for passed in [0, 3_600_000] {
            patience.look(passed, &[id(4)].into(), &BTreeMap::new(), false);
        }
        assert!(!patience.is_over(id(4)));
    }
}
