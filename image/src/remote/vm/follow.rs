//! Waits until VMs have reached a state, and prints the changes on the way.

use std::collections::VecDeque;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;
use trilith_cluster::vms::api::{ViewState, VmView};
use trilith_endpoints as endpoints;

use super::text;
use crate::progress::Progress;
use crate::remote::api::{Api, is_missing};
use crate::remote::poll::read;

/// Time in seconds for which the API holds back an answer without news.
const HELD: u64 = 2;
/// Time in which a working cluster answers. Any further time does not count against a VM.
const ANSWERED: Duration = Duration::from_secs(10);
/// Pause before a VM that the API does not have is taken for deleted: a node learns of a new VM a moment later.
const LEARNS: Duration = Duration::from_millis(500);
/// Time limit for a state that only ends with another attempt of the cluster. After a crash, this takes half a minute.
const ATTEMPT: Duration = Duration::from_mins(1);
/// Time limit for any other state.
const STEP: Duration = Duration::from_mins(5);
/// Moves and work on disks have no time limit. The cluster reports a problem if they make no progress.
const WORK: Duration = Duration::MAX;

/// The state that a command waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    Running,
    Off,
    Gone,
    /// No move is left, successful or not.
    Moved,
    /// Its disks are ready, and its node has carried out all requests.
    Changed,
}

/// The VMs at the end of the wait.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// All VMs, as they were seen last.
    pub(super) vms: Vec<VmView>,
    /// For each VM that has not reached the goal, the reason.
    pub(super) failed: Vec<String>,
}

/// Waits until all VMs have reached the goal, or have been in the same state for too long.
pub(super) fn follow(api: &mut Api, vms: Vec<VmView>, goal: Goal) -> Result<Outcome> {
    let progress = Progress::start();
    let mut outcome = Outcome::default();
    let mut waiting: VecDeque<_> = vms.into_iter().map(|vm| (vm, Instant::now())).collect();
    while let Some((vm, mut since)) = waiting.pop_front() {
        if limit(&vm, goal).is_none() {
            // The others may have waited for this one, as in the queue of starts.
            for (_, since) in waiting.iter_mut().filter(|(it, _)| it.problem.is_none()) {
                *since = Instant::now();
            }
            outcome.vms.push(vm);
            continue;
        }
        let asked = Instant::now();
        let answer = news(api, &vm, goal)?;
        // A cluster that could not answer could not work on the VMs either.
        let outage = asked.elapsed().saturating_sub(ANSWERED);
        since += outage;
        for (_, since) in &mut waiting {
            *since += outage;
        }
        match answer {
            Some(new) if text::progress(&new) != text::progress(&vm) => {
                progress.step(&text::progress(&new));
                waiting.push_back((new, Instant::now()));
            }
            Some(new) if limit(&new, goal).is_some_and(|limit| since.elapsed() > limit) => {
                let state = text::progress(&new);
                outcome.failed.push(format!("{state}; `trilith vm show {}` shows more", new.name));
                outcome.vms.push(new);
            }
            Some(new) => waiting.push_back((new, since)),
            None => {
                progress.step(&format!("{}: deleted", vm.name));
                if goal != Goal::Gone {
                    outcome.failed.push(format!("{} was deleted", vm.name));
                }
                outcome.vms.push(vm);
            }
        }
    }
    Ok(outcome)
}

/// Returns how long a VM may stay in its state before the command gives up. `None`: it has reached the goal.
fn limit(vm: &VmView, goal: Goal) -> Option<Duration> {
    match (goal, vm.state) {
        (Goal::Running, ViewState::Running) | (Goal::Off, ViewState::Off | ViewState::Crashed) => {
            None
        }
        (Goal::Moved, _) if vm.moving.is_none() => None,
        (Goal::Changed, state) if !vm.changing && state != ViewState::Preparing => None,
        _ if vm.problem.is_some() => Some(ATTEMPT),
        (Goal::Moved, _) | (_, ViewState::Preparing | ViewState::Deleting) => Some(WORK),
        // Before a start, the state is still that of the end before.
        (Goal::Running, ViewState::Off | ViewState::Crashed | ViewState::Paused) => Some(ATTEMPT),
        _ => Some(STEP + Duration::from_secs(vm.timeout.unwrap_or(0))),
    }
}

/// Waits a moment for another state. Returns `None` if the VM is gone.
fn news(api: &mut Api, vm: &VmView, goal: Goal) -> Result<Option<VmView>> {
    let call = endpoints::get_vm(&vm.name).query("wait", &HELD).query("version", &vm.version);
    let mut answer = read(api, &call);
    if goal != Goal::Gone && answer.as_ref().is_err_and(is_missing) {
        sleep(LEARNS);
        answer = read(api, &call);
    }
    match answer {
        Err(error) if is_missing(&error) => Ok(None),
        // Another VM may have the name by now.
        answer => Ok(Some(answer?).filter(|new| new.id == vm.id)),
    }
}

#[cfg(test)]
mod tests {
    use trilith_cluster::vms::api::MoveView;
    use trilith_types::names::NodeName;

    use super::super::tests::vm;
    use super::*;

    #[test]
    fn each_state_has_its_limit() {
        let limit = |goal, state| limit(&vm("web1", state), goal);
        assert_eq!(limit(Goal::Running, ViewState::Running), None);
        assert_eq!(limit(Goal::Running, ViewState::Starting), Some(STEP));
        assert_eq!(limit(Goal::Running, ViewState::Crashed), Some(ATTEMPT));
        assert_eq!(limit(Goal::Off, ViewState::Crashed), None);
        assert_eq!(limit(Goal::Off, ViewState::Running), Some(STEP));
        assert_eq!(limit(Goal::Gone, ViewState::Off), Some(STEP));
        let mut stuck = vm("web1", ViewState::Preparing);
        stuck.problem = Some("the pool is full".into());
        assert_eq!(super::limit(&stuck, Goal::Running), Some(ATTEMPT));
        let mut moving = vm("web1", ViewState::Running);
        assert_eq!(super::limit(&moving, Goal::Moved), None);
        let to = NodeName::try_from("n2".to_owned()).unwrap();
        moving.moving = Some(MoveView { to, percent: None });
        assert_eq!(super::limit(&moving, Goal::Moved), Some(WORK));
        assert_eq!(limit(Goal::Changed, ViewState::Preparing), Some(WORK));
        assert_eq!(limit(Goal::Gone, ViewState::Deleting), Some(WORK));
    }
}
