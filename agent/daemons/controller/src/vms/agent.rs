//! The VMs of this node as its agent sees them.

use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;

use tokio::sync::watch::{self, Receiver, Sender};
use tokio::time::{Instant, sleep};
use trilith_cluster::vms::placement::balance::usage::{Meter, Usage};
use trilith_cluster::vms::placement::load::Load;
use trilith_host::{fs, task};
use trilith_node::libvirt::Libvirt;
use trilith_node::render::monitor::METRICS;
use trilith_node::vms::orders::Vms;
use trilith_types::names::VmId;
use trilith_types::status::Details;
use trilith_types::status::hosting::Hosting;
use trilith_types::subject::Subject as _;
use trilith_types::vms::Seen;

use crate::host::{self, HostError};

/// The time after which the agent answers without a change.
const WAIT: Duration = Duration::from_mins(1);
/// The pause after a failed request.
const AGAIN: Duration = Duration::from_secs(1);
/// Number of failed requests in a row from which the agent counts as absent. A restart takes less.
const FAILURES: u32 = 5;

/// The present state, which follows every change.
pub(super) struct Agent {
    /// The subject that reports the capacity of the node, and all running VMs.
    libvirt: Receiver<Option<Details>>,
    /// The subject that reports the VMs that the agent has started.
    vms: Receiver<Option<Details>>,
    /// The last report of the VMs. It stays true for VMs that run while libvirt does not answer.
    known: Option<BTreeMap<VmId, Seen>>,
    load: Load,
    meter: Meter,
    /// The start of this program.
    begin: Instant,
}

/// What the agent sees.
pub(super) struct State {
    /// `None`: libvirt does not answer.
    pub(super) hosting: Option<Hosting>,
    pub(super) vms: BTreeMap<VmId, Seen>,
    /// The use of the node's CPUs in the last hour, in per cent.
    pub(super) load: u8,
    pub(super) usage: Option<Usage>,
}

impl Agent {
    /// Begins to follow the agent's status.
    pub(super) fn follow() -> Self {
        let [libvirt, vms] = [Libvirt::NAME, Vms::NAME].map(|subject| {
            let (sender, details) = watch::channel(None);
            task::spawn(follow(subject, sender));
            details
        });
        let (load, meter) = (Load::default(), Meter::default());
        Self { libvirt, vms, known: None, load, meter, begin: Instant::now() }
    }

    /// The last state; `None`: the agent does not answer, or has not looked at the VMs yet.
    pub(super) fn state(&mut self) -> Option<State> {
        let libvirt = self.libvirt.borrow_and_update().clone();
        let vms = self.vms.borrow_and_update().clone();
        let (hosting, vms) = (libvirt?.hosting, vms?.values.and_then(|values| values.vms));
        let hosting = hosting.filter(|_| vms.is_some());
        self.known = vms.or(self.known.take());
        let load = host::ticks().map_or(0, |ticks| self.load.add(self.begin.elapsed(), ticks));
        // The status reports a monitor that does not run.
        let read = || fs::read_to_string(METRICS).unwrap_or_default();
        let usage =
            hosting.as_ref().and_then(|it| self.meter.look(self.begin.elapsed(), it.cpus, read));
        Some(State { hosting, vms: self.known.clone()?, load, usage })
    }

    /// The time since the start of this program.
    pub(super) fn age(&self) -> Duration {
        self.begin.elapsed()
    }

    /// Waits until the state has changed since the last call of [`Self::state`]. Cancel-safe.
    pub(super) async fn changed(&mut self) {
        let changed = tokio::select! {
            changed = self.libvirt.changed() => changed,
            changed = self.vms.changed() => changed,
        };
        if changed.is_err() {
            // Nothing follows the status any more.
            pending::<()>().await;
        }
    }
}

/// Sends the details of a subject whenever they have changed; `None` while the agent does not answer.
async fn follow(subject: &'static str, to: Sender<Option<Details>>) {
    let (mut passes, mut failures) = (None, 0);
    loop {
        let details = if let Ok((details, number)) = ask(subject, passes).await {
            (passes, failures) = (Some(number), 0);
            Some(details)
        } else {
            (passes, failures) = (None, failures + 1);
            sleep(AGAIN).await;
            if failures < FAILURES {
                continue;
            }
            None
        };
        to.send_if_modified(|last| {
            let changed = *last != details;
            *last = details;
            changed
        });
    }
}

/// Returns the details of a subject and the number of its passes, after another pass than the given one.
async fn ask(subject: &str, passes: Option<u64>) -> Result<(Details, u64), HostError> {
    let after = passes.map_or_default(|passes| format!("&passes={passes}"));
    let path = format!("/status?subject={subject}&timeout={}{after}", WAIT.as_secs());
    let mut status = host::status(&path, WAIT.saturating_mul(2)).await?;
    let subject = status.subjects.remove(subject);
    Ok(subject.map_or_default(|subject| (subject.details, subject.passes)))
}
