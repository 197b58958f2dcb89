//! How long a node that shuts down waits for moves and for other nodes. Each wait ends after a time without progress.
//! Times are seconds since the wait has begun.

use std::collections::BTreeSet;

use crate::shutdown::Answer;

/// The time without advice after which the cluster has no quorum. An election takes less.
pub const SILENCE: u64 = 20;
/// The time in which the next move must begin. A rollout holds moves back, and an older release requests none.
pub const IDLE: u64 = 30;
/// The time for which a move may show no progress.
pub const STALLED: u64 = 600;
/// The time for the last changes of records, and for the other nodes of a site to begin their
/// shutdown. libvirt can delay that by five seconds.
pub const MOMENT: u64 = 20;

/// The memory of one wait.
#[derive(Debug, Default)]
pub struct Wait {
    /// The time of the last advice.
    heard: u64,
    /// The last time at which a VM was moving.
    active: u64,
    /// The states so far. One that returns, as when a move begins again and again, is no progress.
    states: BTreeSet<String>,
    /// The time of the last new state.
    advanced: u64,
}

impl Wait {
    /// Whether to wait longer for moves. `doing`: the present action of the drain program.
    pub fn for_moves(&mut self, answer: &Answer, doing: Option<&str>, now: u64) -> bool {
        let moving = answer.advice.as_ref().map(|advice| advice.moving);
        if moving == Some(0) || !answer.has_vms {
            return false;
        }
        // A move can be over between two looks.
        let stalled = self.stalled(format!("{moving:?} {doing:?}"), now);
        if doing.is_some() || stalled == 0 {
            self.active = now;
        }
        let limit = if moving.is_some() { IDLE } else { SILENCE };
        stalled < STALLED && now.saturating_sub(self.active) < limit
    }

    /// What a node without VMs waits for before its services stop; `None`: nothing.
    pub fn for_cluster(&mut self, answer: &Answer, now: u64) -> Option<String> {
        let Some(advice) = &answer.advice else {
            let matters = answer.has_vms || !self.states.is_empty();
            let waits = matters && now.saturating_sub(self.heard) < SILENCE;
            return waits.then(|| "an answer of the cluster".into());
        };
        self.heard = now;
        if advice.others_copy {
            self.advanced = now;
        }
        if !advice.busy.is_empty() {
            let stalled = self.stalled(format!("{:?}", advice.busy), now);
            let names: Vec<String> = advice.busy.keys().map(ToString::to_string).collect();
            let what = format!("the VMs of other nodes that shut down: {}", names.join(", "));
            return (stalled < advice.longest.saturating_add(STALLED)).then_some(what);
        }
        let records = advice.is_awaited.then_some("the cluster to note that no VM runs here");
        let nodes = advice.more_may_follow.then_some("further nodes that may shut down");
        records.or(nodes).filter(|_| now < MOMENT).map(Into::into)
    }

    /// Notes a state, and returns the time since the last new one.
    fn stalled(&mut self, state: String, now: u64) -> u64 {
        if self.states.insert(state) {
            self.advanced = now;
        }
        now.saturating_sub(self.advanced)
    }
}
