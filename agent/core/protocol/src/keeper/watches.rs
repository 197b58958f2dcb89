//! The time after a network fault in which the QEMUs of a node may not have their watches in Ceph
//! back.
//!
//! librbd blocks the holder of a lock that has no watch. A node answers again before its QEMUs have
//! reached the OSDs: TCP's pause between two attempts grows to the length of the fault, and librbd
//! adds its own.

use super::{Lease, Millis};

/// The longest time for which watches are missing after a fault. TCP gives up after 102 s, and
/// librbd then connects again within 15 s.
pub const LONGEST: Millis = 120_000;

/// Estimates from the gaps in the contact with one boot of a node when its watches are back.
#[derive(Debug, Default)]
pub(super) struct Watches {
    last_contact_at: Option<Millis>,
    /// The beginning of the last fault. Faults that follow each other closely count as one.
    fault_began_at: Millis,
    /// The time until which a new fault counts as a part of the last one. Only the length of each
    /// single fault extends this time, so that rare short faults do not keep up the wait of a long
    /// one.
    same_fault_until: Millis,
    /// The time at which the watches are back.
    restored_at: Millis,
}

impl Watches {
    /// Records a contact. A gap in which the node's lease has ended counts as a fault.
    pub(super) fn record_contact(&mut self, now: Millis) {
        let Some(gap_began_at) = self.last_contact_at.replace(now) else { return };
        if now < gap_began_at + Lease::Node.binds() {
            return;
        }
        if gap_began_at >= self.same_fault_until {
            self.fault_began_at = gap_began_at;
        }
        let recovery_end = |began_at: Millis| now + LONGEST.min(2 * (now - began_at));
        self.same_fault_until = self.same_fault_until.max(recovery_end(gap_began_at));
        self.restored_at = self.restored_at.max(recovery_end(self.fault_began_at));
    }

    /// Whether the watches may still be missing after a fault.
    pub(super) fn may_be_missing(&self, now: Millis) -> bool {
        now < self.restored_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the watches may lack at this second, after a fault of five minutes and one of six
    /// seconds in each minute.
    fn may_lack_at(second: u64) -> bool {
        let mut watches = Watches::default();
        let heard =
            (0..=second).filter(|it| !(1..300).contains(it) && !(31..36).contains(&(it % 60)));
        heard.for_each(|it| watches.record_contact(it * 1000));
        watches.may_be_missing(second * 1000)
    }

    #[test]
    fn short_faults_prolong_the_wait_of_a_long_one_only_once() {
        assert_eq!([500, 530, 580, 590].map(may_lack_at), [true, false, true, false]);
    }
}
