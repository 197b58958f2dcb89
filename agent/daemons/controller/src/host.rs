//! The state of this node, and the requests to its updater and to `trilith-drain`, which moves VMs.

use std::io;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use serde::Deserialize;
use trilith_cluster::fencing::bmc::Server;
use trilith_cluster::rollout::local::Local;
use trilith_cluster::rollout::node_report::Failed;
use trilith_cluster::rollout::outage::INTENT;
use trilith_cluster::shutdown::Action;
use trilith_cluster::vms::placement::load::Ticks;
use trilith_host::{fs, net};
use trilith_http::HttpError;
use trilith_lifecycle::update::{self, STATE};
use trilith_lifecycle::versions::{self, Setup};
use trilith_node::render::rollout::settings::Fetch;
use trilith_protocol::drain::{self, REQUEST as MOVES};
use trilith_protocol::shutdown::{ENDING, MOVING};
use trilith_types::names::RootHash;
use trilith_types::status::NodeStatus;
use trilith_types::status::trial::{FailedList, TrialReport, TrialState};
use trilith_types::version::Version;
use trilith_types::yaml;

/// The agent's socket.
const AGENT: &str = "/run/trilith/agent.sock";
/// The request to the updater.
const REQUEST: &str = "/run/trilith/update/request.yaml";
/// The result of the health check in this boot.
const HEALTH_CHECK: &str = "/run/trilith-health-check/state.yaml";
/// The releases that failed their health check on this node.
const FAILED: &str = "/var/lib/trilith-gate/failed.yaml";
/// Exists if the boot loader counted this boot as a try (Boot Loader Interface).
pub(crate) const COUNTED: &str =
    "/sys/firmware/efi/efivars/LoaderBootCountPath-4a67b082-0a4c-41cf-b6c7-440b29bb8c4f";
/// The requests for a shutdown, for which `trilith-power@.path` waits.
const REBOOT: &str = "/run/trilith-controller/reboot";
const POWEROFF: &str = "/run/trilith-controller/poweroff";
/// The kernel's ID of this boot.
const BOOT: &str = "/proc/sys/kernel/random/boot_id";
/// The time limit for the agent's answer.
const LIMIT: Duration = Duration::from_secs(5);

/// Why the state could not be read, or a request not be written.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HostError {
    #[error("the agent on {AGENT}: {0}")]
    Agent(#[from] HttpError),
    #[error("cannot parse the agent's status: {0}")]
    Status(#[from] serde_json::Error),
    #[error("cannot read {path}")]
    Read { path: &'static str, source: io::Error },
    #[error("cannot parse {path}: {source}")]
    Parse { path: &'static str, source: yaml::Error },
    #[error("cannot write {path}: {source}")]
    Write { path: &'static str, source: io::Error },
    #[error("cannot remove {path}: {source}")]
    Remove { path: &'static str, source: io::Error },
    #[error("cannot write the request as YAML: {0}")]
    Yaml(#[from] yaml::Error),
    #[error("the cluster file has no `update` section, which names the source of releases")]
    NoSource,
}

/// Reads the state of this node. `trouble` is the error of the last round. `will_stop`: a shutdown is about to be requested.
pub(crate) async fn look(trouble: Option<String>, will_stop: bool) -> Result<Local, HostError> {
    let boot = boot()?;
    let command_line = read("/proc/cmdline")?.unwrap_or_default();
    let failed: FailedList = parse(FAILED)?.unwrap_or_default();
    let failed =
        failed.all().iter().map(|it| Failed { version: it.version.clone(), why: it.why.clone() });
    Ok(Local {
        status: status("/status", LIMIT).await?,
        boot,
        root_hash: RootHash::of_command_line(&command_line),
        counted: fs::exists(COUNTED),
        stand: parse::<TrialReport>(HEALTH_CHECK)?.map(|said| said.stand),
        // Read the request before the updater's state, which refers to it.
        request: present()?,
        updater: parse(STATE)?,
        moves: parse(MOVES)?,
        mover: parse(drain::STATE)?,
        will_move: false,
        drained: false,
        shutdown: shutdown().or(will_stop.then_some(INTENT)),
        failed: failed.collect(),
        trouble,
        versions: parse(versions::STATE)?,
    })
}

/// Whether the running release has yet to pass its health check.
pub(crate) fn is_on_trial() -> bool {
    match parse::<TrialReport>(HEALTH_CHECK).ok().flatten().map(|said| said.stand) {
        Some(TrialState::Proven) => false,
        Some(TrialState::Trial { .. }) => true,
        Some(TrialState::Old) | None => fs::exists(COUNTED),
    }
}

/// The step of this node's shutdown, if one was requested.
fn shutdown() -> Option<&'static str> {
    [(ENDING, "prepares"), (MOVING, "moves VMs"), (REBOOT, "prepares"), (POWEROFF, "prepares")]
        .into_iter()
        .find_map(|(mark, step)| fs::exists(mark).then_some(step))
}

/// Requests the shutdown of this node.
pub(crate) fn shut_down(action: Action) -> Result<(), HostError> {
    match action {
        Action::Reboot => write(REBOOT, ""),
        Action::Poweroff => write(POWEROFF, ""),
    }
}

/// Whether the updater was asked to restart this node into another release.
pub(crate) fn activates() -> bool {
    present().ok().flatten().is_some_and(|request| request.activate)
}

/// Reads the kernel's ID of this boot.
pub(crate) fn boot() -> Result<String, HostError> {
    Ok(read(BOOT)?.unwrap_or_default().trim().to_owned())
}

/// The server, as its firmware describes it. Values that it does not have are empty.
pub(crate) fn server() -> Server {
    let read = |name| {
        Some(fs::read_to_string(format!("/sys/class/dmi/id/{name}")).ok()?.trim().to_owned())
    };
    let serials = ["product_serial", "board_serial", "chassis_serial"].into_iter().filter_map(read);
    Server { uuid: read("product_uuid").unwrap_or_default(), serials: serials.collect() }
}

/// Reads the time that the CPUs have spent; `None`: it cannot be read.
pub(crate) fn ticks() -> Option<Ticks> {
    Ticks::parse(&read("/proc/stat").ok()??)
}

/// Reads the agent's status. The path may have a query.
pub(crate) async fn status(path: &str, limit: Duration) -> Result<NodeStatus, HostError> {
    let stream = net::connect_unix(AGENT).await.map_err(HttpError::Connect)?;
    let request = Request::get(path).header("host", "trilith");
    let request = request.body(Body::empty()).unwrap_or_default();
    let body = trilith_http::ask(stream, request, limit).await?;
    Ok(serde_json::from_slice(&body)?)
}

/// Writes the request to the updater, if it has changed.
pub(crate) fn request(
    fetch: Option<&Fetch>,
    (rollout, version, again): (Option<u64>, &Version, bool),
    activate: bool,
) -> Result<(), HostError> {
    let Fetch { source, trust, trial } = fetch.ok_or(HostError::NoSource)?.clone();
    let version = version.clone();
    let request =
        update::Request { version, source, trust, activate, again, back: false, trial, rollout };
    put(&request)
}

/// Removes the activation from the request to the updater, if there is one: a refused activation must not happen later.
pub(crate) fn calm() -> Result<(), HostError> {
    match present()? {
        Some(request) if request.activate => put(&update::Request { activate: false, ..request }),
        _ => Ok(()),
    }
}

/// Removes the request to the updater. The updater's state then shows that it has stopped and starts nothing new, which
/// it does not show after a changed request.
pub(crate) fn withdraw() -> Result<(), HostError> {
    remove(REQUEST)
}

/// Requests that VMs move to other nodes. The request holds until [`stay`] removes it.
pub(crate) fn drain(request: &drain::Request) -> Result<(), HostError> {
    write(MOVES, &yaml::to_string(request)?)
}

/// The last orders for the migrations that have begun, with their text.
#[derive(Default)]
pub(crate) struct Steering(Option<(drain::Orders, String)>);

impl Steering {
    /// Writes the orders, if the file has others.
    pub(crate) fn write(
        &mut self,
        bandwidth: Option<u64>,
        requested: Vec<drain::Move>,
    ) -> Result<(), HostError> {
        let orders = drain::Orders { bandwidth, requested };
        let text = match self.0.take() {
            Some((last, text)) if last == orders => text,
            _ => yaml::to_string(&orders)?,
        };
        let (_, text) = self.0.insert((orders, text));
        write(drain::ORDERS, text)
    }
}

/// Requests other major versions of Ceph or Postgres.
pub(crate) fn request_versions(setup: &Setup) -> Result<(), HostError> {
    write(versions::REQUEST, &yaml::to_string(setup)?)
}

/// Reads the state of the program that moves VMs.
pub(crate) fn moves() -> Result<drain::State, HostError> {
    Ok(parse(drain::STATE)?.unwrap_or_default())
}

/// Removes the request to move VMs. A migration that has begun is completed.
pub(crate) fn stay() -> Result<(), HostError> {
    remove(MOVES)
}

fn remove(path: &'static str) -> Result<(), HostError> {
    fs::remove(path).map_err(|source| HostError::Remove { path, source })
}

/// Reads the request to the updater, as the updater does.
fn present() -> Result<Option<update::Request>, HostError> {
    parse(REQUEST)
}

fn put(request: &update::Request) -> Result<(), HostError> {
    write(REQUEST, &yaml::to_string(request)?)
}

/// Writes a file, if its content has changed.
pub(crate) fn write(path: &'static str, text: &str) -> Result<(), HostError> {
    if fs::read_to_string(path).is_ok_and(|before| before == text) {
        return Ok(());
    }
    fs::replace(path, text).map_err(|source| HostError::Write { path, source })
}

/// Reads a file. `None`: it does not exist.
fn read(path: &'static str) -> Result<Option<String>, HostError> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(HostError::Read { path, source }),
    }
}

fn parse<T: for<'de> Deserialize<'de>>(path: &'static str) -> Result<Option<T>, HostError> {
    let Some(text) = read(path)? else { return Ok(None) };
    yaml::from_str(&text).map(Some).map_err(|source| HostError::Parse { path, source })
}
