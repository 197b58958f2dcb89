//! Measures for how long nodes have been silent, on the monotonic clock of one coordinator. Each
//! coordinator does so, also without the lock. One that has lost its session begins again, so it
//! can only wait too long.

use std::collections::{BTreeMap, BTreeSet};

use trilith_config::cluster_file::availability::Policy;
use trilith_protocol::keeper::Millis;
use trilith_protocol::keeper::promise::delay;
use trilith_types::names::NodeId;

use super::Fence;

/// Nodes that fall silent within this time probably have the same fault.
const SAME_FAULT_WINDOW: Millis = 15_000;
/// The most that counts of the time between two observations. A controller that was stalled has
/// observed no silence.
const LONGEST_OBSERVATION_GAP: Millis = 5000;

/// The times of all silent and fenced nodes.
#[derive(Debug, Clone, Default)]
pub struct Patience {
    pub(super) policy: Policy,
    /// The sum of the observed time, which is the clock for all other fields.
    now: Millis,
    silences: BTreeMap<NodeId, Silence>,
    ended_leases: BTreeMap<NodeId, EndedLease>,
}

/// The present silence of one node.
#[derive(Debug, Clone, Copy)]
struct Silence {
    began_at: Millis,
    /// The start of the delay before a fence: the last time at which there was a reason to expect
    /// the node back.
    delay_began_at: Millis,
}

/// A fenced boot whose lease is over.
#[derive(Debug, Clone)]
struct EndedLease {
    boot: String,
    /// The time at which this controller has first read the proof.
    known_since: Millis,
}

impl Patience {
    /// Begins to measure.
    pub fn new(policy: Policy) -> Self {
        Self { policy, ..Self::default() }
    }

    /// Records the present state. `passed`: the time since the last call.
    ///
    /// The delay of a node begins again at the end of a hold, and whenever a node returns that fell
    /// silent with it: a switch returns port by port.
    pub fn observe(
        &mut self,
        passed: Millis,
        silent: &BTreeSet<NodeId>,
        fences: &BTreeMap<NodeId, Fence>,
        is_held: bool,
    ) {
        self.now += passed.min(LONGEST_OBSERVATION_GAP);
        let now = self.now;

        let ended_silences: Vec<Silence> = self
            .silences
            .extract_if(.., |id, _| !silent.contains(id))
            .map(|(_, silence)| silence)
            .collect();
        for id in silent {
            let silence =
                self.silences.entry(*id).or_insert(Silence { began_at: now, delay_began_at: now });
            let same_fault_has_ended = ended_silences
                .iter()
                .any(|ended| ended.began_at.abs_diff(silence.began_at) <= SAME_FAULT_WINDOW);
            if is_held || same_fault_has_ended {
                silence.delay_began_at = now;
            }
        }

        self.ended_leases
            .retain(|id, lease| fences.get(id).is_some_and(|fence| fence.boot == lease.boot));
        for (id, fence) in fences.iter().filter(|(_, fence)| fence.network.is_some()) {
            self.ended_leases
                .entry(*id)
                .or_insert_with(|| EndedLease { boot: fence.boot.clone(), known_since: now });
        }
    }

    /// Begins the delay again for all nodes that are not in `awaited`. A VM that moves waits for a
    /// moment for a silent node whose last report has it from a failed move, which is no reason to
    /// fence a node that has been away for hours.
    pub fn count_only(&mut self, awaited: &BTreeSet<NodeId>) {
        for (_, silence) in self.silences.iter_mut().filter(|(id, _)| !awaited.contains(id)) {
            silence.delay_began_at = self.now;
        }
    }

    /// Whether a node has been silent for so long that it may be fenced without a report that it is
    /// off.
    pub(super) fn is_delay_over(&self, id: NodeId) -> bool {
        let Some(silence) = self.silences.get(&id) else { return false };
        self.now - silence.delay_began_at >= delay(self.policy.fence_after)
    }

    /// Whether a node has been silent for longer than a restart takes.
    pub(super) fn exceeds_boot_time(&self, id: NodeId) -> bool {
        let Some(silence) = self.silences.get(&id) else { return false };
        self.now - silence.began_at >= delay(self.policy.boot_time)
    }

    /// The time for which the lease of a fenced node has been over, at least.
    pub(super) fn lease_ended_for(&self, id: NodeId) -> Millis {
        self.ended_leases.get(&id).map_or(0, |lease| self.now - lease.known_since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vms::decision::tests::id;

    /// The second at which node 4, which is missed from second 5, may be fenced.
    fn due(is_silent: impl Fn(u16, u64) -> bool, held_until: u64) -> Option<u64> {
        let mut patience = Patience::default();
        (5..1000).find(|second| {
            let silent = (4..=7).filter(|node| *node == 4 || is_silent(*node, *second)).map(id);
            patience.observe(1000, &silent.collect(), &BTreeMap::new(), *second <= held_until);
            patience.is_delay_over(id(4))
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
            patience.observe(passed, &[id(4)].into(), &BTreeMap::new(), false);
        }
        assert!(!patience.is_delay_over(id(4)));
    }
}
