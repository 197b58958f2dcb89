//! A node: the real controller, with models of the agent, libvirt, the drain, the updater and the health check.

use std::future::{pending, ready};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use axum::body::Body;
use axum::http::Request;
use axum::http::header::CONTENT_TYPE;
use serde::de::DeserializeOwned;
use serde_json::json;
use trilith_cluster::rollout::command::Command;
use trilith_cluster::rollout::{self, View};
use trilith_cluster::shutdown::{self, Action};
use trilith_config::cluster_file::NetworkName;
use trilith_controller::ApiPort;
use trilith_host::net::Address;
use trilith_host::{Boxed, Parts};
use trilith_node::render::rollout::settings::{PATH, SOCKET};
use trilith_types::names::NodeId;
use trilith_types::version::Version;

use crate::world::process::Process;
use crate::world::server::Server;
use crate::world::units::Unit;
use crate::world::{network, world};

mod agent; // the agent's socket
mod disk; // slots, UKIs and the boot loader
mod drain; // the program that moves and ends VMs
mod health_check; // the trial of a release
mod libvirt; // libvirt and its QEMUs
mod status; // the agent's status, from the true state of the models
mod system; // the files of the kernel, and shutdowns by systemd
#[cfg(test)]
mod tests;
mod updater; // stages and activates releases
pub mod vms; // the true state of the VMs

pub use disk::Defect;
pub use status::status;
pub use system::is_shutting_down;
pub use vms::{End, Qemu, Why, ends, kill_qemu, qemus};

/// The time for which the agent waits for the controller's answer.
const PATIENCE: Duration = Duration::from_secs(50);

/// The units `agent`, `controller`, `updater` and `health-check`, and those of [`vms::units`].
pub fn units(server: &Server) -> Vec<Unit> {
    let (after, restart) = (Duration::from_secs(2), Duration::from_secs(1));
    let mut all = vec![
        Unit { name: "agent", after: Duration::ZERO, restart, run: || Box::pin(agent::run()) },
        Unit { name: "controller", after, restart, run: || Box::pin(controller()) },
        Unit { name: "updater", after, restart, run: || Box::pin(updater::run()) },
        Unit { name: "health-check", after, restart, run: || Box::pin(health_check::run()) },
    ];
    all.extend(vms::units(server));
    all
}

/// Gives a process the port of the API, and the models of [`vms::provide`].
pub fn provide(parts: &Parts) {
    parts.add::<dyn ApiPort>(Arc::new(OwnApi));
    vms::provide(parts);
}

/// The `RuntimeDirectory` of the controller, which systemd removes at each end of that process.
struct RuntimeDirectory(Arc<Server>);

impl Drop for RuntimeDirectory {
    fn drop(&mut self) {
        self.0.remove_folder("/run/trilith-controller");
    }
}

async fn controller() -> Result<()> {
    let _folder = RuntimeDirectory(system::begin());
    let settings = trilith_controller::settings().map_err(|error| anyhow!(error))?;
    Ok(trilith_controller::run(settings).await?)
}

/// The API, as its own node reaches it. Such packets pass no cable.
struct OwnApi;

impl ApiPort for OwnApi {
    fn answers(&self, address: IpAddr) -> Boxed<bool> {
        let server = Arc::clone(&Process::current().server);
        let listens = world().owner(address) == Some((server.id, NetworkName::Upstream));
        match server.process("api").filter(|api| listens && !api.has_ended()) {
            Some(api) if api.is_running() => Box::pin(ready(true)),
            // The kernel accepts the connection for a stopped process.
            Some(_) => Box::pin(pending()),
            None => Box::pin(ready(false)),
        }
    }
}

/// Begins an orderly reboot, as `systemctl reboot` does. It has no effect on a server that is down or shuts down.
pub fn reboot(node: NodeId) {
    system::request(node, Action::Reboot);
}

/// Like [`reboot`], for `systemctl poweroff`.
pub fn poweroff(node: NodeId) {
    system::request(node, Action::Poweroff);
}

/// The release of the latest boot of a node. All begin with `Version::number(1)`, and the source has every later one.
pub fn release(node: NodeId) -> Version {
    disk::with(node, |disk| disk.running.clone())
}

/// Makes a release fail on a node, or work again (`None`).
pub fn set_defect(node: NodeId, version: &Version, defect: Option<Defect>) {
    disk::with(node, |disk| {
        disk.defects.remove(version);
        disk.defects.extend(defect.map(|defect| (version.clone(), defect)));
    });
}

/// Begins, pauses, resumes or aborts a rollout, as the agent of a node forwards the command of an operator.
///
/// # Errors
/// The command is refused, or there is no answer. Without an answer, it may have been carried out.
pub async fn command(node: NodeId, command: Command) -> Result<rollout::Request, String> {
    forward(node, "POST", PATH, json!({"command": command, "who": "operator"}).to_string()).await
}

/// The state of the rollout, as the controller of a node shows it.
///
/// # Errors
/// The controller does not answer, or does not reach ZooKeeper.
pub async fn rollout(node: NodeId) -> Result<View, String> {
    forward(node, "GET", PATH, String::new()).await
}

/// Asks the controller of a node for its shutdown, as an operator does. Returns the ID of the boot that ends.
///
/// # Errors
/// As for [`command`].
pub async fn ask_shutdown(node: NodeId, command: shutdown::Command) -> Result<String, String> {
    let body = json!({"command": command, "who": "operator"}).to_string();
    forward(node, "POST", shutdown::PATH, body).await
}

pub(crate) async fn forward<T: DeserializeOwned>(
    node: NodeId,
    method: &str,
    path: &str,
    body: String,
) -> Result<T, String> {
    let talk = async {
        let server = world().server(node);
        let agent = server.process("agent").filter(|it| it.is_running());
        agent.ok_or_else(|| anyhow!("the agent of {} does not answer", server.name))?;
        let request = Request::builder().method(method).uri(path).header("host", "trilith");
        let request = request.header(CONTENT_TYPE, "application/json").body(Body::from(body))?;
        let stream = network::connect(server, Address::Unix(SOCKET.into())).await?;
        anyhow::Ok(serde_json::from_slice(&trilith_http::ask(stream, request, PATIENCE).await?)?)
    };
    talk.await.map_err(|error| error.to_string())
}
