//! `trilith-controller`: this node's part in what the nodes decide together.
//!
//! - A rollout upgrades the whole cluster. In each round, this program reports the state of this node, reads the reports
//!   of the others, and takes the one step that [`trilith_cluster::rollout::next`] decides.
//! - For VMs, it turns their records into orders for the agent, reports what the agent sees, and on one coordinator takes
//!   the steps that [`trilith_cluster::vms::decision::next`] decides.
//!
//! Its state is in ZooKeeper, so that a crash loses nothing. Other programs carry out what needs more rights: the
//! updater writes slots and reboots, `trilith-drain` moves VMs, and the agent reports the state of the node.

use std::io;
use std::path::Path;

use tokio::sync::watch;
use trilith_host::{fs, task};
use trilith_node::render::rollout::settings::{SETTINGS, Settings};
use trilith_node::services::owned::rollout::SECRETS;

pub use tls::Endpoints;
pub use vms::health::ApiPort;

mod ceph; // queries to the Ceph monitors
mod commands; // commands of operators, forwarded by the agent
mod demand; // the times in which a hypervisor follows all records
mod departures; // the moves of VMs from this node that may begin
mod host; // the state of this node, and requests to its updater
mod majors; // upgrades of Ceph and Postgres to another major version
mod patroni; // switchovers and elections of Patroni
mod power; // switches servers off and on
pub mod relay; // live migration by a coordinator
mod rollout_store; // the state of the rollout in ZooKeeper
mod rounds; // main loop of the rollout: read the state, decide, take one step
mod shutdown; // requests for the shutdown of this node
mod tls; // connections with the certificate of this node
mod vms; // this node's part in running VMs, and the decisions for all of them

/// Reads the settings that the agent has written.
pub fn settings() -> Result<Settings, String> {
    let path = Path::new(SECRETS).join(SETTINGS);
    let text = fs::read_to_string(&path);
    let text = text.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    // The error must not contain the text, which has a password in it.
    serde_json::from_str(&text)
        .map_err(|error| format!("cannot parse {}, line {}", path.display(), error.line()))
}

/// Runs until the program is stopped. Fails if the socket for commands cannot be opened.
pub async fn run(settings: Settings) -> io::Result<()> {
    // The rollout decides when the moves that people have requested may begin.
    let (sender, requests) = watch::channel(None);
    let departures = departures::Departures::default();
    task::spawn(vms::run(settings.clone(), sender, departures.clone()));
    rounds::run(settings, requests, departures).await
}
