//! Measures the progress of long calls.

use std::ffi::{c_int, c_void};
use std::ptr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use crate::library::Progress;

/// Counts the objects that librbd has worked on.
#[derive(Debug, Default)]
pub struct Meter {
    steps: AtomicU64,
    /// The expected number of steps; 0: unknown.
    total: AtomicU64,
    has_moved: AtomicBool,
}

impl Meter {
    /// Begins work with this number of steps.
    pub fn begin(&self, total: u64) {
        self.steps.store(0, Relaxed);
        self.total.store(total, Relaxed);
    }

    /// Counts a step.
    pub fn step(&self) {
        self.steps.fetch_add(1, Relaxed);
        self.has_moved.store(true, Relaxed);
    }

    /// Whether there was a step since the last call.
    pub fn has_moved(&self) -> bool {
        self.has_moved.swap(false, Relaxed)
    }

    /// The progress, if the number of steps is known. It stays below 100, because librbd reports a step at its beginning.
    pub fn percent(&self) -> Option<u8> {
        let percent = (self.steps.load(Relaxed) * 100).checked_div(self.total.load(Relaxed))?;
        percent.min(99).try_into().ok()
    }

    /// The function and its argument for a call of librbd, which this meter must outlive. Positions are ignored: the volumes
    /// of a group report theirs at the same time.
    pub(super) fn callback(&self) -> (Progress, *mut c_void) {
        unsafe extern "C" fn step(_at: u64, _end: u64, meter: *mut c_void) -> c_int {
            // SAFETY: this is the address below, and librbd reports progress only before its call returns.
            unsafe { &*meter.cast::<Meter>() }.step();
            0
        }
        (step, ptr::from_ref(self).cast_mut().cast())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_objects_of_all_volumes_add_up() {
        let meter = Meter::default();
        assert_eq!((meter.has_moved(), meter.percent()), (false, None));
        meter.begin(8);
        let (each, argument) = meter.callback();
        for end in [2, 6] {
            // SAFETY: the meter outlives the call.
            assert_eq!(unsafe { each(0, end, argument) }, 0);
        }
        assert_eq!(
            (meter.has_moved(), meter.has_moved(), meter.percent()),
            (true, false, Some(25))
        );
    }
}
