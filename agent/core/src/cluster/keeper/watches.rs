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
    /// The time at which the watches are back.
    back: Millis,
}

impl Watches {
    pub(super) fn hear(&mut self, now: Millis) {
        let last = self.heard.replace(now);
        let Some(last) = last.filter(|last| now >= last + Lease::Node.binds()) else { return };
        if !self.may_lack(last) {
            self.began = last;
        }
        self.back = now + LONGEST.min(2 * (now - self.began));
    }

    pub(super) fn may_lack(&self, now: Millis) -> bool {
        now < self.back
    }
}
