//! The agent's loops for the subjects `libvirt` and `vms`. Plans and details are those of core.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use trilith_host::clock;
use trilith_node::desired;
use trilith_node::libvirt::{self as subject, Answer, Daemon, Host, Kvm};
use trilith_node::services::Capacity;
use trilith_node::vms::orders::{Desired, Step, Vms};
use trilith_types::backoff::Backoff;
use trilith_types::names::VmId;
use trilith_types::status::{Details, State, SubjectStatus};
use trilith_types::subject::Subject as _;

use super::Subjects;
use super::adapter::Adapter;
use crate::cluster::secrets;
use crate::node::libvirt::{Domain, Libvirt};
use crate::world::process::Process;
use crate::world::world;

/// The time limit of a call of the subject `libvirt`.
const LIMIT: Duration = Duration::from_secs(10);
/// The time between two passes without an event.
const CONVERGED: Duration = Duration::from_mins(10);

/// The status of both subjects in one boot.
pub(super) struct Report(pub(super) watch::Sender<Subjects>);

impl Default for Report {
    fn default() -> Self {
        Self(watch::Sender::new(waiting(0)))
    }
}

fn waiting(since: u64) -> Subjects {
    let waits = |name: &str| (name.to_owned(), SubjectStatus::waiting("the network", since));
    [subject::Libvirt::NAME, Vms::NAME].map(waits).into()
}

impl Report {
    fn set(&self, name: &str, state: State, details: Details) {
        self.0.send_if_modified(|all| {
            let Some(status) = all.get_mut(name) else { return false };
            if status.state == state && status.details == details {
                return false;
            }
            if status.state != state {
                status.since = clock::system().as_secs();
            }
            status.has_converged |= state == State::Converged;
            status.has_settled |= state.is_settled();
            (status.state, status.details, status.passes) = (state, details, status.passes + 1);
            true
        });
    }
}

pub(super) async fn run() {
    let (world, process) = (world(), Process::current());
    let (config, server) = (&world.config, &process.server);
    let (report, libvirt) = (server.model::<Report>(), Libvirt::of(server.id));
    report.0.send_replace(waiting(clock::system().as_secs()));
    let secrets = secrets(config, &config.nodes[&server.id]);
    // The model of libvirt needs no key for Ceph.
    let hosting =
        subject::Desired { secret: None, ..desired::libvirt(config, server.id, &secrets) };
    let vms = desired::vms(config, server.id, &secrets);
    tokio::join!(
        follow(&libvirt, &hosting, &report),
        reconcile(Adapter::new(server), &vms, &report)
    );
}

/// The subject `libvirt`.
async fn follow(libvirt: &Libvirt, desired: &subject::Desired, report: &Report) {
    let mut events = libvirt.watch();
    let capacity = Capacity { cpus: (0..32).collect(), memory: 128 << 30, ..Capacity::default() };
    loop {
        let daemon = match timeout(LIMIT, libvirt.list()).await {
            Ok(Ok(domains)) => Daemon::Answers(answer(domains)),
            Ok(Err(error)) => Daemon::Away(error),
            Err(_) => Daemon::Away(format!("no answer for {} s", LIMIT.as_secs())),
        };
        let capacity = capacity.clone();
        let observed =
            subject::Observed { daemon, kvm: Kvm::Works, host: Host::Hardware, capacity };
        let problems = subject::Libvirt::plan(desired, &observed).problems;
        let is_well = problems.is_empty();
        let state = if is_well { State::Converged } else { State::Degraded { problems } };
        report.set(subject::Libvirt::NAME, state, subject::Libvirt::details(desired, &observed));
        if is_well {
            libvirt.news(&mut events).await;
        }
    }
}

fn answer(domains: BTreeMap<VmId, Domain>) -> Answer {
    let defined = domains.len();
    let running = domains.into_iter().filter(|(_, it)| it.has_qemu());
    let vms: BTreeMap<_, _> = running.map(|(vm, it)| (vm.to_string(), it.summary)).collect();
    Answer {
        libvirt: 11_003_000,
        qemu: 10_000_000,
        running: vms.len(),
        defined,
        vms,
        processor: Some("AMD EPYC-Rome".to_owned()),
        features: ["sse2", "vendor:AMD"].into_iter().collect(),
        ..Answer::default()
    }
}

/// The subject `vms`. As in the agent, a plan that is repeated waits longer each time.
async fn reconcile(mut adapter: Adapter, desired: &Desired, report: &Report) {
    let mut backoff = Backoff::new(Duration::from_millis(250), Duration::from_mins(1));
    let (mut tried, mut held) = (Vec::<Step>::new(), Instant::now());
    loop {
        let observed = adapter.observe().await;
        let steps = Vms::plan(desired, &observed).steps;
        let state = if steps.is_empty() { State::Converged } else { State::Running };
        report.set(Vms::NAME, state, Vms::details(desired, &observed));
        if steps != tried {
            backoff.reset();
            (tried, held) = (steps, Instant::now());
        }
        if tried.is_empty() || held > Instant::now() {
            tokio::select! {
                () = adapter.changed() => {}
                () = sleep_until(if tried.is_empty() { Instant::now() + CONVERGED } else { held }) => {}
            }
            continue;
        }
        for step in &tried {
            adapter.apply(step.clone()).await;
        }
        held = Instant::now() + backoff.next_pause();
    }
}
