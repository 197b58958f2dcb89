//! The BMC of n4, which switches its container off, and the ways in which it fails.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::fencing::Fence;
use trilith_tests::bmc::Bmc;
use trilith_tests::failover::state;
use trilith_tests::lab::Lab;
use trilith_tests::quorums::{PATIENCE, nodes};

use crate::vms::controller_is_online;
use crate::vms::power::{apply, give_uuid, name_bmc, set_password, uuid};

/// The node with the BMC.
pub(super) const NODE: &str = "n4";
/// The time between two looks for new commands.
const PERIOD: Duration = Duration::from_millis(300);

/// What the BMC does.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Behaviour {
    #[default]
    Works,
    /// It accepts the command, and the server stays on.
    Ignores,
    Silent,
}

pub(super) struct Power {
    bmc: Bmc,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    behaviour: Behaviour,
    /// The times at which it has cut the power, in seconds since 1970-01-01 UTC.
    cuts: Vec<u64>,
    /// The number of commands to switch off that it has ignored since the last change of its behaviour.
    ignored: usize,
}

fn now() -> Result<u64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())
}

impl Power {
    /// Starts the BMC, and adds it to the running cluster.
    pub(super) fn add(lab: &Lab) -> Result<Self> {
        let bmc = Bmc::start(lab, &uuid(NODE).replace('-', ""))?;
        name_bmc(lab)?;
        set_password(lab)?;
        apply(lab)?;
        Ok(Self { bmc, state: Mutex::default() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Carries out the commands until `done` is set. The campaign switches the node on, not the BMC.
    pub(super) fn follow(&self, lab: &Lab, done: &AtomicBool) -> Result<()> {
        let mut seen = 0;
        while !done.load(Ordering::Relaxed) {
            for command in self.bmc.commands()?.chars().skip(seen) {
                seen += 1;
                self.switch(lab, command == '1')?;
            }
            // The simulator sends no event: it appends its commands to a file, so this polls.
            thread::sleep(PERIOD);
        }
        Ok(())
    }

    fn switch(&self, lab: &Lab, on: bool) -> Result<()> {
        let mut state = self.state();
        if !on && state.behaviour == Behaviour::Ignores {
            state.ignored += 1;
            return Ok(());
        }
        if !on {
            // The node may be off already.
            let _ = lab.kill(NODE);
            state.cuts.push(now()?);
        }
        self.bmc.report(on)
    }

    /// Lets the cluster recognise the BMC as that of the node.
    pub(super) fn introduce(lab: &Lab) -> Result<()> {
        let node = lab.node(NODE)?;
        give_uuid(&node)?;
        controller_is_online(&node)
    }

    pub(super) fn set(&self, behaviour: Behaviour) -> Result<()> {
        let mut state = self.state();
        (state.behaviour, state.ignored) = (behaviour, 0);
        self.bmc.set_silent(behaviour == Behaviour::Silent)
    }

    /// Waits until the cluster has tried to switch the node off, or has fenced it without the BMC.
    pub(super) fn is_used(&self, lab: &Lab) -> Result<()> {
        lab.node("n1")?.until("the cluster has used the BMC", PATIENCE, || {
            let fence = state(lab)?.fences.into_values().next().context("there is no fence")?;
            let failure = format!("journalctl --unit trilith-controller --since @{} --grep 'cannot switch node 4 off'", fence.since);
            let has_failed = nodes(lab)?.iter().any(|node| node.shell(&failure).is_ok());
            let state = self.state();
            let is_over = match state.behaviour {
                Behaviour::Works => fence.power.is_some() && !fence.restart,
                Behaviour::Ignores => has_failed && state.ignored > 0,
                // The cluster cuts no power while the BMC does not answer.
                Behaviour::Silent => fence.storage.is_some(),
            };
            ensure!(is_over, "{fence:?}");
            Ok(())
        })
    }

    /// Checks that a node counts as off only if the BMC has cut its power during this fence.
    pub(super) fn check(&self, node: &str, fence: &Fence) -> Result<()> {
        let Some(proof) = fence.power else { return Ok(()) };
        let was_cut = self.state().cuts.iter().any(|at| (fence.since..=proof).contains(at));
        ensure!(
            node == NODE && was_cut,
            "{node} counts as off, and nothing has cut its power: {fence:?}"
        );
        Ok(())
    }
}
