//! `trilith-monitor`: measures its node. On coordinators it also judges the cluster, sends alerts and keeps the history.
//!
//! It changes nothing in the cluster, and its alerts need neither ZooKeeper nor Postgres nor Prometheus. People reach it through
//! `trilith-api`.

use std::process::ExitCode;

use anyhow::{Context as _, Result};
use tokio::signal::unix::{SignalKind, signal};
use trilith_node::render::monitor::SETTINGS;

use crate::monitor::Monitor;

mod boot; // the start and the shutdown of the node
mod client; // requests to the agent and to other nodes
mod files; // files that outlast this process
mod gather; // collects the state of all nodes
mod graphs; // named queries of Prometheus
mod history; // events in Postgres
mod journal; // follows crashes and requests in the journal
mod lead; // the election, and the work of the leader
mod logs; // searches the journals of all nodes
mod measure; // measures this node
mod monitor; // data that all tasks share
mod notify; // sends messages to receivers
mod program; // starts other programs
mod releases; // the age of the release, and newer ones
mod routes; // answers requests
mod serve; // the listeners
mod snmp; // the objects that snmpd serves

fn main() -> ExitCode {
    // snmpd would read a log line as an answer.
    if std::env::args().nth(1).as_deref() == Some("snmp") {
        return snmp::serve().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    trilith_host::log::start("trilith-monitor");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = runtime.context("cannot start").and_then(|runtime| {
        let result = runtime.block_on(run());
        // A thread may wait for a name server or a sensor.
        runtime.shutdown_background();
        result
    });
    result.map_or_else(
        |error| {
            tracing::error!("{error:#}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

async fn run() -> Result<()> {
    let mut stop = signal(SignalKind::terminate())?;
    let settings = files::load(SETTINGS).with_context(|| format!("cannot read {SETTINGS}"))?;
    let monitor = &*Box::leak(Box::new(Monitor::new(settings)?));
    let work = async {
        tokio::join!(
            boot::follow(monitor),
            measure::run(monitor),
            releases::follow_own(monitor),
            journal::crashes(monitor),
            journal::requests(monitor),
            lead::run(monitor),
        )
    };
    tokio::select! {
        result = serve::run(monitor) => result?,
        _ = Box::pin(work) => {}
        _ = stop.recv() => {}
    }
    boot::stop(monitor).await;
    Ok(())
}
