//! Patroni without Postgres: its members compete for the leader's entry in ZooKeeper, and no replica lags.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result};
use hyper::StatusCode;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::sleep;
use trilith_cluster::fencing::database::LEADER;
use trilith_config::cluster_file::NetworkName;
use trilith_host::net::Stream;
use trilith_node::render::rollout::settings::PATRONI;
use trilith_node::services::owned::rollout::SECRETS;
use trilith_types::names::NodeId;
use trilith_types::status::ServiceRole;
use trilith_zookeeper::{Access, Change, Event, Options, Session, Store, is_connection_lost};
use zookeeper_client::Error;

use super::{Answer, serve, unknown};
use crate::world::network::Route;
use crate::world::process::Process;
use crate::world::server::Power;
use crate::world::units::Unit;
use crate::world::{State, world};

const UNIT: &str = "patroni";
/// The time for which a request for a switchover waits for the new leader.
const SWITCHOVER: Duration = Duration::from_secs(20);

#[derive(Default)]
struct Patroni {
    /// The member that has taken the entry last.
    leader: Option<NodeId>,
    /// The replica for which commits wait. With synchronous commits, only it can replace the leader.
    standby: Option<NodeId>,
    /// The target of a switchover, and the time at which that is given up.
    candidate: Option<(NodeId, Duration)>,
    members: BTreeMap<NodeId, Member>,
}

/// The last round of a member.
struct Member {
    boot: Power,
    time: Duration,
    has_lock: bool,
}

/// Makes all members begin a round.
#[derive(Default)]
struct Wake(watch::Sender<()>);

fn with<R>(work: impl FnOnce(&mut Patroni) -> R) -> R {
    world().model::<State<Patroni>>().with(work)
}

fn runs(node: NodeId) -> bool {
    world().server(node).process(UNIT).is_some_and(|process| process.is_running())
}

impl Patroni {
    /// A member that runs, and has reached ZooKeeper in time.
    fn member(&self, node: NodeId) -> Option<&Member> {
        let world = world();
        let times = &world.config.settings.postgres.patroni;
        let limit = times.loop_wait.as_duration() + times.retry_timeout.as_duration();
        let is_recent = |it: &&Member| world.elapsed() <= it.time + limit;
        let member = self.members.get(&node).filter(is_recent)?;
        (member.boot == world.server(node).power() && runs(node)).then_some(member)
    }

    fn leader(&self) -> Option<NodeId> {
        self.leader.filter(|node| self.member(*node).is_some_and(|it| it.has_lock))
    }

    fn streams(&self, node: NodeId) -> bool {
        let route = |to| Route { from: node, to, network: NetworkName::Cluster };
        self.member(node).is_some()
            && self.leader().is_some_and(|it| it != node && world().network.connects(route(it)))
    }

    fn candidate(&self) -> Option<NodeId> {
        self.candidate.filter(|(_, end)| world().elapsed() < *end).map(|(node, _)| node)
    }

    fn may_lead(&self, node: NodeId) -> bool {
        let is_free =
            !world().config.settings.postgres.patroni.synchronous || self.leader.is_none();
        let is_complete = is_free || [self.leader, self.standby].contains(&Some(node));
        self.candidate().map_or(is_complete, |candidate| candidate == node)
    }

    fn note(&mut self, node: NodeId, has_lock: bool) {
        let (boot, time) = (world().server(node).power(), world().elapsed());
        self.members.insert(node, Member { boot, time, has_lock });
        if has_lock && self.leader.replace(node) != Some(node) {
            (self.standby, self.candidate) = (None, None);
            world().note(format_args!("Postgres on node {node} leads"));
        }
        let synchronous = world().config.settings.postgres.patroni.synchronous;
        if has_lock && synchronous && !self.standby.is_some_and(|it| self.streams(it)) {
            self.standby = self.members.keys().copied().find(|it| self.streams(*it));
        }
    }
}

/// The member that has the leader's entry and runs.
pub fn patroni_leader() -> Option<NodeId> {
    with(|patroni| patroni.leader())
}

/// The role of the member on a node; `None`: it neither leads nor streams.
pub fn patroni_role(node: NodeId) -> Option<ServiceRole> {
    with(|patroni| {
        if patroni.leader() == Some(node) {
            return Some(ServiceRole::Leader);
        }
        let is_standby = patroni.standby == Some(node);
        let role = if is_standby { ServiceRole::SyncStandby } else { ServiceRole::Replica };
        patroni.streams(node).then_some(role)
    })
}

pub(super) fn unit() -> Unit {
    let time = Duration::from_secs(5);
    Unit { name: UNIT, after: time, restart: time, run: || Box::pin(run()) }
}

async fn run() -> Result<()> {
    let settings = trilith_controller::settings().map_err(anyhow::Error::msg)?;
    let folder = settings.database.context("the settings have no folder for Patroni")?;
    let session = world().config.settings.postgres.patroni.ttl.as_duration();
    let (servers, accounts) = (settings.zookeeper, Vec::new());
    let options = Options { servers, certificates: SECRETS.into(), accounts, session };
    loop {
        if let Ok(store) = Store::connect_as(&options, PATRONI).await {
            // The session outlasts a connection.
            while follow(store.session(), &folder)
                .await
                .err()
                .is_none_or(|it| is_connection_lost(&it))
            {
                sleep(Duration::from_millis(500)).await;
            }
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// The access for all clients with Patroni's certificate.
fn members() -> Access {
    Access::Certificate { subject: format!("CN={PATRONI}"), write: true }
}

/// Takes part until the connection ends.
async fn follow(session: &dyn Session, folder: &str) -> Result<(), Error> {
    session.create_folder(folder, &[members()]).await?;
    let (mut events, path) = (session.watch(folder).await?, format!("{folder}/{LEADER}"));
    let mut wake = world().model::<Wake>().0.subscribe();
    let pause = world().config.settings.postgres.patroni.loop_wait.as_duration();
    loop {
        match round(session, &path).await {
            Ok(()) | Err(Error::NodeExists | Error::NoNode | Error::BadVersion) => {}
            Err(error) => return Err(error),
        }
        let has_ended = tokio::select! {
            event = events.next() => matches!(event, Event::Session(_)),
            _ = wake.changed() => false,
            () = sleep(pause) => false,
        };
        if has_ended {
            return Ok(());
        }
    }
}

async fn round(session: &dyn Session, path: &str) -> Result<(), Error> {
    let process = Process::current();
    let (node, name) = (process.server.id, process.server.name.as_str().as_bytes());
    let (holder, stat) = match session.get(path).await {
        Err(Error::NoNode) => {
            with(|patroni| patroni.note(node, false));
            if !with(|patroni| patroni.may_lead(node)) {
                return Ok(());
            }
            let (path, data, access) = (path.to_owned(), name.to_vec(), vec![members()]);
            return session.write(Change::Create { path, data, access, ephemeral: true }).await;
        }
        found => found?,
    };
    let steps_down = with(|patroni| patroni.candidate().is_some_and(|it| it != node));
    let has_lock = stat.ephemeral_owner == session.id() && !steps_down;
    with(|patroni| patroni.note(node, has_lock));
    if holder == name && !has_lock {
        session.write(Change::Delete { path: path.to_owned(), version: stat.version }).await?;
    }
    Ok(())
}

pub(super) fn connect(address: SocketAddr) -> io::Result<Stream> {
    let owner = world().owner(address.ip()).filter(|(node, _)| runs(*node));
    let (node, _) = owner.ok_or(io::ErrorKind::ConnectionRefused)?;
    Ok(serve(move |request, body| answer(node, request, body)))
}

async fn answer(node: NodeId, request: String, body: Value) -> Answer {
    let status = match request.as_str() {
        "GET /primary" if patroni_leader() == Some(node) => StatusCode::OK,
        "GET /primary" => StatusCode::SERVICE_UNAVAILABLE,
        "POST /switchover" => switch(named(&body["leader"]), named(&body["candidate"])).await,
        _ => return unknown("Patroni", &request, &body),
    };
    (status, Value::Null)
}

fn named(name: &Value) -> Option<NodeId> {
    world().servers.values().find(|it| *name == it.name.as_str()).map(|it| it.id)
}

async fn switch(from: Option<NodeId>, to: Option<NodeId>) -> StatusCode {
    let synchronous = world().config.settings.postgres.patroni.synchronous;
    let needed = if synchronous { ServiceRole::SyncStandby } else { ServiceRole::Replica };
    let fits =
        |to: &NodeId| from == patroni_leader() && patroni_role(*to).as_ref() == Some(&needed);
    let Some(to) = to.filter(fits) else { return StatusCode::PRECONDITION_FAILED };
    let end = world().elapsed() + SWITCHOVER;
    with(|patroni| patroni.candidate = Some((to, end)));
    world().model::<Wake>().0.send_replace(());
    while world().elapsed() < end {
        sleep(Duration::from_secs(1)).await;
        if patroni_leader() == Some(to) {
            return StatusCode::OK;
        }
    }
    StatusCode::SERVICE_UNAVAILABLE
}
