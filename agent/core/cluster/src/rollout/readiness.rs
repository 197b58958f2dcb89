//! Halts a rollout if a VM was ready before it came to an upgraded node, and is not ready there.
//!
//! 1. Before a node moves or ends a VM for its upgrade, it records in the [`Watch`] which of its VMs are ready
//!    ([`baseline()`]).
//! 2. When the upgrade of that node has ended, one coordinator looks at these VMs ([`verdict()`]). It removes each one
//!    that is ready again, and records a [`Halt`] if the time of all others is over.
//! 3. While the watch has a VM or a halt, no node begins, and the rollout is not over.
//!
//! A halt holds only for the number of its rollout, and `trilith upgrade --resume` raises that number. The VMs of a
//! halt are on upgraded nodes, so they do not move or halt the rollout again. VMs that move back after a rollout are
//! not watched: they have passed on that release, and no node follows.
//!
//! Releases before 0.4 do not read the watch. Their nodes record no VMs, and do not wait for those of other nodes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use trilith_types::names::{NetName, VmId, VmName};
use trilith_types::problem::{Problem, problem};
use trilith_types::version::Version;
use trilith_types::vms::is_default;

use super::{Next, Request, RequestState, View};

mod baseline; // the VMs that are ready before they leave a node
mod evidence; // the present results of the checks of a VM
#[cfg(test)]
mod tests;
mod verdict; // the VMs that are ready afterwards

pub use baseline::{Baseline, baseline};
pub use evidence::{Evidence, Port, Probe, Probes, ports};
pub use verdict::{Timers, verdict};

/// The format of the [`Watch`]. One in another format has no effect.
const FORMAT: u16 = 1;
/// The largest number of VMs in the reason for a wait.
const NAMED: usize = 3;

/// The VMs that a rollout waits for. It is stored in ZooKeeper, and has the VMs of one node at most.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watch {
    format: u16,
    /// The release on which the VMs must be ready.
    version: Version,
    /// The VMs that have not been found ready again yet.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    vms: BTreeMap<VmId, Watched>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    halt: Option<Halt>,
    /// The VMs of earlier halts that have `upgrade_restart`. Otherwise the rollout would wait for them after it is
    /// resumed ([`Health::starting`](super::Health::starting)).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    excused: BTreeSet<VmName>,
}

/// A VM that was ready, with the checks that it has passed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Watched {
    name: VmName,
    /// The number of the last start that the rollout or a crash explains. A later one has another cause.
    start: u64,
    /// Whether its OS has to boot.
    #[serde(default, skip_serializing_if = "is_default")]
    boots: bool,
    /// The number of its resets.
    #[serde(default, skip_serializing_if = "is_default")]
    resets: u64,
    /// Whether it has passed `--ready agent`.
    #[serde(default, skip_serializing_if = "is_default")]
    agent: bool,
    /// Whether it has passed `--ready ADDRESS:PORT`.
    #[serde(default, skip_serializing_if = "is_default")]
    port: bool,
    /// The load balancers of which it was a healthy member.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    balancers: BTreeSet<NetName>,
}

/// The VMs that have stopped a rollout. It stays if they become ready later: a person decides about the release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Halt {
    /// The number of the rollout.
    request: u64,
    reasons: Vec<Problem>,
}

impl Watch {
    fn new(version: Version) -> Self {
        Self { format: FORMAT, version, vms: BTreeMap::new(), halt: None, excused: BTreeSet::new() }
    }

    fn is_for(&self, version: &Version) -> bool {
        self.format == FORMAT && self.version == *version
    }

    fn applies_to(&self, request: &Request) -> bool {
        self.is_for(&request.version) && request.state != RequestState::Aborted
    }

    /// Whether a rollout waits for VMs, or VMs have stopped it.
    pub fn holds(&self, request: &Request) -> bool {
        self.applies_to(request) && (!self.vms.is_empty() || self.halt_of(request).is_some())
    }

    fn halt_of(&self, request: &Request) -> Option<&Halt> {
        self.halt.as_ref().filter(|halt| halt.request == request.number)
    }
}

impl View {
    fn watch(&self, request: &Request) -> Option<&Watch> {
        self.health.watch.as_ref().filter(|watch| watch.applies_to(request))
    }

    /// The VMs that have stopped a rollout, with the reasons.
    pub(super) fn unready_vms(&self, request: &Request) -> &[Problem] {
        match self.watch(request).and_then(|watch| watch.halt_of(request)) {
            Some(halt) => &halt.reasons,
            None => &[],
        }
    }

    /// Whether VMs have stopped a rollout, so that `trilith upgrade --resume` continues it.
    pub fn is_resumable(&self, request: &Request) -> bool {
        !self.unready_vms(request).is_empty()
    }

    /// The reason to wait for the VMs of the node whose upgrade has ended.
    pub(crate) fn awaited_vms(&self, request: &Request) -> Option<Problem> {
        let watch = self.watch(request).filter(|_| self.upgrading.is_none())?;
        let names: Vec<&str> = watch.vms.values().take(NAMED).map(|vm| vm.name.as_str()).collect();
        let more = match watch.vms.len() {
            0 => return None,
            count if count > NAMED => format!(" and {} more", count - NAMED),
            _ => String::new(),
        };
        Some(problem("VMs", format!("{}{more} must be ready again", names.join(", "))))
    }

    /// Whether an operator has continued the rollout although this VM is not ready.
    pub(super) fn is_excused(&self, request: &Request, vm: &VmName) -> bool {
        self.watch(request).is_some_and(|watch| watch.excused.contains(vm))
    }

    /// The state of a node in a rollout that has failed.
    pub(super) fn halted(&self, request: &Request) -> Next {
        let mut reasons = self.failures(request);
        if self.is_resumable(request) {
            let advice = "check these VMs, then run `trilith upgrade --resume` or `--abort`";
            reasons.push(problem("rollout", advice.into()));
        }
        Next::Halted(reasons)
    }
}
