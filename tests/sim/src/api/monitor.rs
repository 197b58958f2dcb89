//! A model of `trilith-monitor`, which makes the overview and the alerts with the real decisions of the core.
//!
//! The first coordinator that a monitor reaches is its leader. Monitors read each other's state without a delay, and measure
//! only QEMUs, stopped daemons and the clock. They keep nothing across a restart, and store no history.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse as _, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::time::{Instant, sleep, timeout};
use trilith_cluster::alerts::Ledger;
use trilith_cluster::overview::differences::{self, Timers};
use trilith_cluster::overview::{
    Answer, Answers, Asked, Observations, Overview, Recorded, RolloutState, Vitals, overview,
};
use trilith_cluster::rollout::View;
use trilith_config::cluster_file::NetworkName;
use trilith_host::net::{Address, Stream};
use trilith_host::task::spawn;
use trilith_host::{clock, fs};
use trilith_node::render::monitor::{SETTINGS, SOCKET, Settings};
use trilith_protocol::clock::Clock;
use trilith_types::names::NodeId;
use trilith_types::status::NodeStatus;

use crate::world::network::Route;
use crate::world::process::Process;
use crate::world::server::Server;
use crate::world::{State, world};
use crate::{keeper, node};

/// The name of its unit.
pub(super) const UNIT: &str = "monitor";

/// The time between two rounds, and the time limit of a question.
const ROUND: Duration = Duration::from_secs(5);
/// The age from which a value no longer counts.
const STALE: Duration = Duration::from_secs(30);
/// The time that the services of a node have for their start.
const START: Duration = Duration::from_mins(5);
/// The time after their start in which the other nodes notice it.
const SETTLES: Duration = Duration::from_secs(15);
/// The daemons that can hang, each with its name on a node.
const DAEMONS: [(&str, &str); 4] = [
    ("agent", "trilithd"),
    ("api", "trilith-api"),
    ("controller", "trilith-controller"),
    ("keeper", "trilith-keeper"),
];

/// The monitor of a server.
#[derive(Default)]
struct Monitor(State<Data>);

#[derive(Default)]
struct Data {
    /// The summary of the records from the API.
    recorded: Option<(Instant, Recorded)>,
    overview: Option<(Instant, Arc<Overview>)>,
    ledger: Ledger,
    timers: Timers,
    /// The time of the last round that it has led.
    timed: Option<Instant>,
    /// The rollout, with the time of the question.
    view: Option<(Instant, View)>,
    /// The uptime at which its node was first seen converged.
    converged: Option<Duration>,
}

fn fresh<T: Clone>(value: Option<&(Instant, T)>) -> Option<T> {
    value.filter(|(since, _)| since.elapsed() < STALE).map(|(_, value)| value.clone())
}

/// The main function of the unit.
pub(super) async fn run() -> Result<()> {
    let settings: Settings = serde_json::from_slice(&fs::read(SETTINGS)?)?;
    let server = Arc::clone(&Process::current().server);
    let monitor = server.model::<Monitor>();
    monitor.0.with(|data| *data = Data::default());
    let mut connections = server.listen(Address::Unix(SOCKET.into()));
    let own = Arc::clone(&monitor);
    spawn(async move {
        while let Some(stream) = connections.recv().await {
            spawn(serve(Arc::clone(&own), stream));
        }
    });
    loop {
        match coordinators(&settings).find_map(|id| Some((id, peer(server.id, id)?))) {
            Some((id, _)) if id == server.id => lead(&monitor, &settings).await,
            Some((_, leader)) => follow(&monitor, &leader),
            None => {}
        }
        sleep(ROUND).await;
    }
}

async fn serve(monitor: Arc<Monitor>, stream: Stream) {
    let service = service_fn(move |request| answer(Arc::clone(&monitor), request));
    let mut builder = http1::Builder::new();
    let talk = builder.auto_date_header(false).serve_connection(TokioIo::new(stream), service);
    // The API notices a broken connection.
    let _ = talk.await;
}

async fn answer(monitor: Arc<Monitor>, request: Request<Incoming>) -> Result<Response, !> {
    let (head, body) = request.into_parts();
    let body = trilith_http::body(body).await.unwrap_or_default();
    Ok(monitor.0.with(|data| match head.uri.path() {
        "/recorded" => {
            let recorded: Option<Recorded> = serde_json::from_slice(&body).unwrap_or_default();
            data.recorded = recorded.map(|it| (Instant::now(), it));
            StatusCode::OK.into_response()
        }
        "/history" => StatusCode::OK.into_response(),
        "/v1/alerts" => axum::Json(data.ledger.list(clock::system().as_secs())).into_response(),
        "/v1/overview" => match fresh(data.overview.as_ref()) {
            Some(overview) => axum::Json(&*overview).into_response(),
            None => (StatusCode::SERVICE_UNAVAILABLE, "no monitor has an overview").into_response(),
        },
        _ => StatusCode::NOT_FOUND.into_response(),
    }))
}

fn coordinators(settings: &Settings) -> impl Iterator<Item = NodeId> {
    settings.nodes.iter().filter(|(_, node)| node.coordinator).map(|(id, _)| *id)
}

fn reaches(from: NodeId, to: NodeId) -> bool {
    world().network.connects(Route { from, to, network: NetworkName::Cluster })
}

/// The monitor of a node, if it answers another one.
fn peer(from: NodeId, to: NodeId) -> Option<Arc<Monitor>> {
    let server = world().server(to);
    (reaches(from, to) && server.process(UNIT)?.is_running()).then(|| server.model())
}

fn follow(monitor: &Monitor, leader: &Monitor) {
    let (overview, ledger, timers) =
        leader.0.with(|it| (fresh(it.overview.as_ref()), it.ledger.clone(), it.timers.clone()));
    monitor.0.with(|data| {
        (data.ledger, data.timers, data.view) = (ledger, timers, None);
        data.overview = overview.map(|it| (Instant::now(), it)).or(data.overview.take());
    });
}

/// Makes the overview, and updates the alerts.
async fn lead(monitor: &Monitor, settings: &Settings) {
    let mut answers = gather(settings, rollout(monitor, settings.node).await);
    let peers = || coordinators(settings).filter_map(|id| Some((id, peer(settings.node, id)?)));
    let summaries: BTreeMap<NodeId, Recorded> = peers()
        .filter_map(|(id, it)| Some((id, it.0.with(|data| fresh(data.recorded.as_ref()))?)))
        .collect();
    if let Some(newest) = differences::newest(&summaries).cloned() {
        answers.include(newest);
    }
    let has_majority = peers().count() * 2 > coordinators(settings).count();
    let found = differences::find(&answers, &summaries);
    let wait = settings.alerts.wait.as_duration().as_secs();
    monitor.0.with(|data| {
        let passed = data.timed.replace(Instant::now()).map_or_default(|it| it.elapsed());
        let millis = u64::try_from(passed.min(2 * ROUND).as_millis()).unwrap_or_default();
        answers.observed.differences =
            data.timers.advance(found, (millis, wait), &data.ledger.raised());
        let overview = overview(&answers);
        data.ledger.update(&overview, answers.now, wait, has_majority);
        data.overview = Some((Instant::now(), Arc::new(overview)));
    });
}

/// The rollout. A cluster at rest is asked only twice a minute.
async fn rollout(monitor: &Monitor, own: NodeId) -> Option<View> {
    let is_calm = |it: Arc<Overview>| it.rollout.state == RolloutState::Idle;
    let known = monitor.0.with(|data| {
        fresh(data.view.as_ref()).filter(|_| fresh(data.overview.as_ref()).is_some_and(is_calm))
    });
    if known.is_some() {
        return known;
    }
    let view = timeout(ROUND, node::rollout(own)).await.ok().and_then(Result::ok);
    monitor.0.with(|data| data.view = view.clone().map(|it| (Instant::now(), it)));
    view
}

/// Asks all nodes.
fn gather(settings: &Settings, view: Option<View>) -> Answers {
    let own = settings.node;
    let (mut nodes, mut observed) = (BTreeMap::new(), Observations::default());
    for (id, entry) in &settings.nodes {
        let server = world().server(*id);
        let agent = server.process("agent").filter(|it| it.is_running() && reaches(own, *id));
        let status = agent.map(|_| node::status(*id));
        let vitals = peer(own, *id).map(|it| vitals(&server, &it, status.as_ref()));
        observed.unreachable.extend((status.is_none() && vitals.is_none()).then_some(*id));
        observed.vitals.extend(vitals.map(|it| (*id, it)));
        let answer = match status {
            Some(status) => Answer::Status { status: Box::new(status), edition: None },
            None => Answer::Silent("its agent does not answer".into()),
        };
        nodes.insert(
            *id,
            Asked {
                name: entry.name.clone(),
                coordinator: entry.coordinator,
                witness: entry.witness,
                answer,
            },
        );
    }
    Answers {
        cluster: settings.cluster.clone(),
        now: clock::system().as_secs(),
        nodes,
        view,
        availability: None,
        backups: Vec::new(),
        replicas: Vec::new(),
        observed,
        is_inside: true,
        options: String::new(),
    }
}

/// The observations of the monitor of a server.
fn vitals(server: &Server, monitor: &Monitor, status: Option<&NodeStatus>) -> Vitals {
    let uptime = server.uptime();
    let converged = monitor.0.with(|data| {
        let now = status.is_some_and(NodeStatus::is_converged).then_some(uptime);
        data.converged = data.converged.or(now);
        data.converged
    });
    let hangs =
        |unit: &str| server.process(unit).is_some_and(|it| !it.is_running() && !it.has_ended());
    let own = node::vms::qemus_on(server.id).into_iter();
    let published = server.read(trilith_clock::STATE).unwrap_or_default();
    let published = serde_json::from_slice::<Clock>(&published);
    Vitals {
        starting: uptime < converged.map_or(START, |at| START.min(at + SETTLES)),
        hung: DAEMONS.into_iter().filter(|it| hangs(it.0)).map(|it| it.1.to_owned()).collect(),
        qemus: own.map(|vm| (vm.to_string(), keeper::is_frozen(server.id, &vm))).collect(),
        clock: published.ok().and_then(|it| it.fault),
        ..Vitals::default()
    }
}
