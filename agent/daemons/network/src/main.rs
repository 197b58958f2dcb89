//! `trilith-network`: sets up the networks of the VMs on this node ([`trilith_node::vm_networks`]).
//!
//! One thread compares the kernel with the records, again after each change. The main thread does what must not wait for
//! that: it activates the port of a VM that arrives, copies its connections, and runs health checks. Packets pass while this
//! program does not run.
//!
//! libvirt's hook runs `trilith-network reserve` and `trilith-network release` for the virtual functions of a VM, whose
//! definition is on standard input.

mod arrivals; // activates a port at its first frame
mod conntrack; // reads and creates tracked connections
mod events; // waits for changes of the kernel and of the records
mod files; // files in JSON
mod functions; // creates and reserves virtual functions
mod guard; // protects the nodes from VMs
mod health; // health checks of load balancers
mod kernel; // links, routes and entries
mod netlink; // requests to the kernel
mod passes; // compares the kernel with the records
mod peers; // copies connections between nodes, and sends notices
mod zebra; // asks FRR which ports it announces

use std::io::{read_to_string, stdin};
use std::path::Path;
use std::process::ExitCode;
use std::rc::Rc;

use anyhow::{Context as _, Result, bail};
use tokio::sync::watch;
use tokio::task::LocalSet;
use trilith_node::render::networks::SETTINGS;
use trilith_node::services::owned::networks::SECRETS;
use trilith_node::vm_networks::settings::Settings;
use trilith_types::networks::catalog::{REPORT, Report};

use arrivals::Arrivals;
use functions::Hook;
use health::Health;
use passes::Outcome;
use peers::Peers;

fn main() -> ExitCode {
    match dispatch() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn dispatch() -> Result<()> {
    let path = Path::new(SECRETS).join(SETTINGS);
    let settings: Settings =
        files::load(&path).with_context(|| format!("cannot read {}", path.display()))?;
    match std::env::args().nth(1).as_deref() {
        None => {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            LocalSet::new().block_on(&runtime, run(settings))
        }
        Some("reserve") => Hook::new(settings, &read_to_string(stdin())?)?.reserve(),
        Some("release") => Hook::new(settings, &read_to_string(stdin())?)?.release(),
        Some(_) => bail!("usage: trilith-network [reserve | release]"),
    }
}

async fn run(settings: Settings) -> Result<()> {
    let peers = Rc::new(Peers::new(&settings)?);
    peers.serve().context("cannot listen for other nodes")?;
    let (sender, mut outcomes) = watch::channel(Outcome::default());
    let heard = passes::start(settings, sender)?;
    let (mut arrivals, mut health) = (Arrivals::new(peers, heard), Health::default());
    let (mut found, mut reported) = (Report::default(), None);
    loop {
        // Cancel-safe: both only wait for values that stay.
        tokio::select! {
            changed = outcomes.changed() => {
                changed.context("the thread that sets up the networks has ended")?;
                let outcome = outcomes.borrow_and_update().clone();
                arrivals.follow(outcome.waiting);
                health.follow(outcome.checks);
                found.problems = outcome.problems;
                found.findings = outcome.findings;
            }
            () = health.changed() => {}
        }
        let report = Some(Report { healthy: health.healthy(), ..found.clone() });
        if report != reported {
            files::store(REPORT, &report).with_context(|| format!("cannot write {REPORT}"))?;
            reported = report;
        }
    }
}
