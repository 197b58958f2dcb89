//! `trilith-controller`: this node's part in what the nodes decide together.
//!
//! - A rollout upgrades the whole cluster. In each round, this program reports the state of this node, reads the reports
//!   of the others, and takes the one step that [`trilith_core::cluster::rollout::next`] decides.
//! - For VMs, it turns their records into orders for the agent, reports what the agent sees, and on one coordinator takes
//!   the steps that [`trilith_core::cluster::vms::decision::next`] decides.
//!
//! Its state is in ZooKeeper, so that a crash loses nothing. Other programs carry out what needs more rights: the
//! updater writes slots and reboots, `trilith-drain` moves VMs, and the agent reports the state of the node.

use std::path::Path;
use std::process::ExitCode;

use tokio::sync::watch;
use trilith_core::node::render::rollout::settings::{SETTINGS, Settings};
use trilith_core::node::services::owned::rollout::SECRETS;

mod ceph; // queries to the Ceph monitors
mod commands; // commands of operators, forwarded by the agent
mod departures; // the moves of VMs from this node that may begin
mod host; // the state of this node, and requests to its updater
mod keeper; // the state of the rollout in ZooKeeper
mod log; // destination of log lines
mod majors; // upgrades of Ceph and Postgres to another major version
mod patroni; // switchovers and elections of Patroni
mod power; // switches servers off and on
mod program; // starts other programs
mod relay; // live migration by a coordinator
mod rounds; // main loop of the rollout: read the state, decide, take one step
mod shutdown; // requests for the shutdown of this node
mod tls; // connections with the certificate of this node
mod vms; // this node's part in running VMs, and the decisions for all of them

/// The exit status without settings (sysexits.h: a configuration error).
const NO_SETTINGS: u8 = 78;

fn main() -> ExitCode {
    log::start();
    let settings = match settings(&Path::new(SECRETS).join(SETTINGS)) {
        Ok(settings) => settings,
        Err(error) => {
            tracing::error!("{error}");
            return NO_SETTINGS.into();
        }
    };
    // Several cryptography providers are linked, so rustls needs an explicit choice. This fails only if a provider is
    // already set.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let work = async {
        // The rollout decides when the moves that people have requested may begin.
        let (sender, requests) = watch::channel(None);
        let departures = departures::Departures::default();
        tokio::spawn(vms::run(settings.clone(), sender, departures.clone()));
        rounds::run(settings, requests, departures).await
    };
    match runtime.map(|runtime| runtime.block_on(work)) {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(error)) | Err(error) => {
            tracing::error!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn settings(path: &Path) -> Result<Settings, String> {
    let text = std::fs::read_to_string(path);
    let text = text.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    // The error must not contain the text, which has a password in it.
    serde_json::from_str(&text)
        .map_err(|error| format!("cannot parse {}, line {}", path.display(), error.line()))
}
