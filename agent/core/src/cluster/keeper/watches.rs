//! The time after a network fault in which the QEMUs of a node may not have their watches in Ceph back.
//!
//! librbd blocks the holder of a lock that has no watch. A node answers again before its QEMUs have reached the OSDs: TCP's
//! pause between two attempts grows to the length of the fault, and librbd adds its own.

use super::{Lease, Millis};

/// The longest time. TCP gives up after 102 s, and librbd then connects again within 15 s.
pub const LONGEST: Millis = 120_000;

/// The signs of life of one boot of a node.
#[derive(Debug, Default)]
pub(super) struct Watches {
    heard: Option<Millis>,
    /// The beginning of the last fault. Faults that follow each other closely count as one.
    began: Millis,
    /// The time until which another fault follows closely. Only the length of each single fault extends it, so that rare
    /// short ones do not keep up the wait of a long one.
    close: Millis,
    /// The time at which the watches are back.
    back: Millis,
}

impl Watches {
    pub(super) fn hear(&mut self, now: Millis) {
        let last = self.heard.replace(now);
        let Some(last) = last.filter(|last| now >= last + Lease::Node.binds()) else { return };
        if last >= self.close {
            self.began = last;
        }
        let end = |began: Millis| now + LONGEST.min(2 * (now - began));
        self.close = self.close.max(end(last));
        self.back = self.back.max(end(self.began));
    }

    pub(super) fn may_lack(&self, now: Millis) -> bool {
        now < self.back
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the watches may lack at this second, after a fault of five minutes and one of six seconds in each minute.
    fn may_lack_at(second: u64) -> bool {
        let mut watches = Watches::default();
        let heard =
            (0..=second).filter(|it| !(1..300).contains(it) && !(31..36).contains(&(it % 60)));
        heard.for_each(|it| watches.hear(it * 1000));
        watches.may_lack(second * 1000)
    }

    #[test]
    fn short_faults_prolong_the_wait_of_a_long_one_only_once() {
        assert_eq!([500, 530, 580, 590].map(may_lack_at), [true, false, true, false]);
    }
}
