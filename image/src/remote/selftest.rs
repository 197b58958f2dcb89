//! `trilith cluster test`: tries the nodes, their links and the services around them, and then a VM of its own.

mod cleanup; // removes the objects of a run
mod journey; // the steps of the VM
mod nodes; // the measurements of the agents
mod patience; // the other work that a step waits behind
mod report; // the lines, as text and as JSON
mod services; // BMCs, receivers and targets

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::Args;
use tokio::signal::unix::{SignalKind, signal};
use trilith_cluster::selftest::Reason;

use super::api::Api;
use super::node::agent;
use super::poll::repeat;
use super::show::{Output, print};
use crate::exit::{self, Exit};
use patience::{Patience, Subject};
use report::Report;

/// The time for which a step of the VM waits while no work before it advances.
const STEP: Duration = Duration::from_mins(5);

/// Whether a signal has requested the end.
static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Test the servers, their disks and links, and a VM from start to restore.
///
/// The command checks KVM, IOMMU, watchdog, clock and disks of each node, the
/// links between the nodes, BMCs, alert receivers and backup targets. Then a
/// small VM starts, writes, moves over each node, and returns from a snapshot
/// and a backup. Other VMs run on; each receiver gets a test message.
///
/// The JSON has no names, addresses or secrets, so it fits a bug report. The
/// test removes its VM and backups, also after control-C. It needs an admin
/// certificate. Exit code: 0 if no check has failed, otherwise 1.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Test nothing, and remove what killed tests have left. No other test
    /// may run: it would lose its VM.
    #[arg(long)]
    cleanup: bool,
    #[command(flatten)]
    output: Output,
}

/// Runs the command.
pub(crate) fn run(Options { cleanup: only_cleans, output }: &Options) -> Result<Exit> {
    output.reach.with(|api| {
        let mut report = Report::new(api.config()?);
        if *only_cleans {
            let targets = services::configured(api);
            cleanup::finish(api, &mut report, &targets, None);
        } else {
            test(api, &mut report)?;
        }
        print(&report, output.json, Report::text)?;
        if is_interrupted() {
            bail!(Reason::Interrupted);
        }
        if report.failures() > 0 {
            bail!("failed checks: {}", report.failures());
        }
        Ok(Exit::Ok)
    })
}

fn test(api: &mut Api, report: &mut Report) -> Result<()> {
    // This refuses a token before anything is tested.
    agent::connector(api.credential())?;
    catch_signals()?;
    let obstacle = nodes::test(api, report)?;
    services::power((api.config()?, api.credential()), report);
    services::receivers(api, report);
    let targets = services::targets(api, report);
    journey::test(api, report, &targets, obstacle)
}

/// From now on, the signals that end a program only set [`INTERRUPTED`].
fn catch_signals() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let kinds = [SignalKind::hangup(), SignalKind::interrupt(), SignalKind::terminate()];
    let [hangup, interrupt, terminate] = runtime.block_on(async { kinds.map(signal) });
    let (mut hangup, mut interrupt, mut terminate) = (hangup?, interrupt?, terminate?);
    let first = async move {
        tokio::select! {
            _ = hangup.recv() => {}
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    };
    thread::spawn(move || {
        runtime.block_on(first);
        INTERRUPTED.store(true, Ordering::Relaxed);
        exit::note("interrupted: the test ends once it has removed its objects");
    });
    Ok(())
}

fn is_interrupted() -> bool {
    INTERRUPTED.load(Ordering::Relaxed)
}

/// Repeats a question until it has a result; `None`: for the time `limit`, no work before the subject has advanced.
///
/// # Errors
/// The API refuses the question, or no node has answered the last one.
fn until<T>(
    api: &mut Api,
    limit: Duration,
    subject: Subject<'_>,
    ask: impl FnMut(&mut Api) -> Result<Option<T>>,
) -> Result<Option<T>> {
    let begin = Instant::now();
    let mut patience = Patience::default();
    repeat(api, ask, Option::is_some, |api| {
        patience.look(api, subject, begin.elapsed());
        patience.idle(begin.elapsed()) < limit
    })
}
