//! Follows the disk writes of VMs that shut down. The question for them waits for QEMU, so it is no part of an observation.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use tokio::time::Instant;
use trilith_libvirt::block;
use trilith_protocol::shutdown::Writes;
use trilith_types::names::VmId;
use trilith_types::vms::Seen;
use virt::domain::Domain;

use super::SOON;
use super::calls::Calls;
use crate::system::libvirt::CallError;

/// The most questions at a time. They take milliseconds, and the calls of other kinds need the remaining threads.
const AT_ONCE: usize = 32;

/// The write counters of the VMs that were asked to shut down.
pub(super) struct Counters {
    calls: Calls,
    all: BTreeMap<VmId, Counter>,
}

struct Counter {
    began: Instant,
    next_question: Instant,
    /// The answer to the last question.
    answer: Arc<OnceLock<u64>>,
    writes: Writes,
}

impl Counters {
    pub(super) fn new(calls: Calls) -> Self {
        Self { calls, all: BTreeMap::new() }
    }

    /// Marks those of these VMs that write, and forgets all other VMs. The end of a question causes the next observation.
    pub(super) fn follow<'a>(
        &mut self,
        stopping: impl Iterator<Item = (&'a VmId, &'a mut Seen)>,
    ) -> Result<(), CallError> {
        self.calls.collect();
        let mut before = std::mem::take(&mut self.all);
        for (vm, seen) in stopping {
            let mut counter = before.remove(vm).unwrap_or_else(Counter::new);
            seen.live.writes = counter.is_writing();
            let is_free = self.calls.age(vm).is_none() && self.calls.count() < AT_ONCE;
            if is_free && counter.next_question <= Instant::now() {
                counter.next_question = Instant::now() + SOON;
                counter.answer = Arc::default();
                let answer = Arc::clone(&counter.answer);
                let ask = move |domain: &Domain| block::writes(domain).map(|it| _ = answer.set(it));
                self.calls.begin(vm, format!("count the writes of VM {vm}"), ask)?;
            }
            self.all.insert(vm.clone(), counter);
        }
        Ok(())
    }
}

impl Counter {
    fn new() -> Self {
        let now = Instant::now();
        Self { began: now, next_question: now, answer: Arc::default(), writes: Writes::default() }
    }

    fn is_writing(&mut self) -> bool {
        let now = self.began.elapsed().as_secs();
        if let Some(count) = self.answer.get() {
            self.writes.follow(*count, now);
        }
        self.writes.are_recent(now)
    }
}
