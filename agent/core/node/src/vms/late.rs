//! Steps whose call of libvirt has outlasted its time limit, as when QEMU waits for Ceph. Each call continues on its own
//! connection, so the agent can observe the node and serve the other VMs.

use std::collections::{BTreeMap, BTreeSet};

use trilith_types::names::VmId;
use trilith_types::vms::{RunState, Seen};

use super::orders::Step;

/// Maximum of late calls. Each occupies a thread in the agent and one in libvirt.
const MOST: usize = 64;

/// The late steps, each with a handle of its call.
#[derive(Debug)]
pub struct LateSteps<T>(Vec<(Step, T)>);

impl<T> Default for LateSteps<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> LateSteps<T> {
    /// Whether another step may be added. If not, observations and steps must wait for the end of its call.
    pub fn has_room(&self) -> bool {
        self.0.len() < MOST
    }

    /// Adds a step whose call continues.
    pub fn add(&mut self, step: Step, call: T) {
        self.0.push((step, call));
    }

    /// Removes the steps whose calls have ended. To be called only before the VMs are read, so that these have the result
    /// of each such call.
    pub fn retain(&mut self, mut lasts: impl FnMut(&mut T) -> bool) {
        self.0.retain_mut(|(_, call)| lasts(call));
    }

    /// Whether a step must wait for a late call of its VM. libvirt can end QEMU during any other call.
    pub fn blocks(&self, step: &Step) -> bool {
        let is_cut = |step: &Step| matches!(step, Step::Cut(_));
        let mut own = self.0.iter().filter(|(late, _)| vm_of(late) == vm_of(step));
        own.any(|(late, _)| is_cut(late) || !is_cut(step))
    }

    /// The VMs that have a late call.
    pub fn vms(&self) -> BTreeSet<VmId> {
        self.0.iter().filter_map(|(step, _)| vm_of(step).cloned()).collect()
    }

    /// Shows each VM with a late start as paused, if libvirt has no QEMU of it yet. The controller would take a state
    /// without QEMU as proof that the start is over.
    pub fn show_starts(&self, states: &mut BTreeMap<VmId, Seen>) {
        for (step, _) in &self.0 {
            if let Step::Start { vm, start, .. } = step
                && !states.get(vm).is_some_and(|seen| seen.state.has_qemu())
            {
                states.insert(vm.clone(), Seen::new(*start, RunState::Paused));
            }
        }
    }
}

/// The VM of a step that can be late.
fn vm_of(step: &Step) -> Option<&VmId> {
    match step {
        Step::Start { vm, .. }
        | Step::Forget(vm)
        | Step::Abandon(vm)
        | Step::Cut(vm)
        | Step::Change(vm, ..) => Some(vm),
        Step::NameLink(_) | Step::Note(..) | Step::Shutdown(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use trilith_types::vms::Ended;

    fn vm(number: u8) -> VmId {
        format!("00000000-0000-4000-8000-00000000000{number}").try_into().unwrap()
    }

    fn start(number: u8) -> Step {
        let name = "one".to_owned().try_into().unwrap();
        Step::Start { vm: vm(number), name, start: 3, definition: String::new() }
    }

    #[test]
    fn a_late_step_blocks_only_its_vm_which_can_be_switched_off_once() {
        let steps = [start(1), Step::Forget(vm(1)), Step::Cut(vm(1)), start(2)];
        let blocked = |late: &LateSteps<bool>| steps.each_ref().map(|step| late.blocks(step));
        let mut late = LateSteps::default();
        late.add(start(1), false);
        assert_eq!(blocked(&late), [true, true, false, false]);
        late.add(Step::Cut(vm(1)), false);
        assert_eq!(blocked(&late), [true, true, true, false]);
        late.retain(|lasts| *lasts);
        assert_eq!(blocked(&late), [false; 4]);
    }

    #[test]
    fn a_vm_with_a_late_start_is_never_shown_without_qemu() {
        let mut late = LateSteps::default();
        late.add(start(1), ());
        let defined = RunState::Ended { why: Ended::Unknown };
        for (found, shown) in [
            (None, RunState::Paused),
            (Some(defined), RunState::Paused),
            (Some(RunState::Running), RunState::Running),
        ] {
            let mut states = found.into_iter().map(|it| (vm(1), Seen::new(3, it))).collect();
            late.show_starts(&mut states);
            assert_eq!(states, BTreeMap::from([(vm(1), Seen::new(3, shown))]));
        }
    }
}
