//! Live migration by a coordinator ([`trilith_protocol::drain::relay`]): the requests of this node to coordinators, and
//! the migrations that it carries out itself.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::Request;
use axum::routing::post;
use axum::{Json, Router};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::info;
use trilith_host::program::Program;
use trilith_host::{Boxed, task};
use trilith_http::HttpError;
use trilith_node::peers::PORT;
use trilith_node::render::rollout::settings::Settings;
use trilith_protocol::drain::relay::{FROM, Migration, Outcome, PATH, coordinators};
use trilith_types::names::{NodeId, NodeName};

use crate::tls;

/// The program that is a client of libvirt on both nodes.
pub const PROGRAM: &str = "/usr/lib/trilith/trilith-drain";
/// The time after which a coordinator counts as failed, if its kernel does not answer. It is short, because the migration
/// must be aborted before all memory is copied.
pub const SILENCE: Duration = Duration::from_secs(3);

/// The migrations for other nodes that may run at the same time on a coordinator. Each has a process.
struct Running(Arc<Semaphore>);

/// The agents of the coordinators, which the simulator replaces.
pub trait Agents: Send + Sync {
    /// Sends the request to the agent of a coordinator, and waits for the end of the migration.
    fn ask(&self, coordinator: NodeName, it: Migration) -> Boxed<Result<Outcome, HttpError>>;
}

/// The routes on the controller's socket.
pub(crate) fn routes(settings: Settings) -> Router {
    let routes = Router::new().route(PATH, post(request));
    routes.route(&format!("{FROM}/{{node}}"), post(migrate)).with_state(Arc::new(settings))
}

/// Has a VM of this node migrated by the first coordinator that answers, or migrates it if this node needs none.
async fn request(
    State(settings): State<Arc<Settings>>,
    Json(it): Json<Migration>,
) -> Json<Outcome> {
    let mut refusal = None;
    for name in coordinators(&settings, &it.to) {
        let answer = match trilith_host::model::<dyn Agents>() {
            Some(agents) => agents.ask(name.clone(), it.clone()).await,
            None => ask(format!("{name}.{}", settings.domain), &it).await,
        };
        refusal = match answer {
            Ok(outcome) => return Json(outcome),
            Err(error @ (HttpError::Connect(_) | HttpError::Refused { .. })) => {
                Some(format!("no coordinator has moved it; {name}: {error}"))
            }
            Err(error) => return Json(Outcome::Interrupted(format!("{name}: {error}"))),
        };
    }
    match refusal {
        Some(why) => Json(Outcome::Failed(why)),
        None => migrate(State(Arc::clone(&settings)), Path(settings.node), Json(it)).await,
    }
}

/// [`Agents::ask`] on a real node.
async fn ask(host: String, migration: &Migration) -> Result<Outcome, HttpError> {
    let connect = async {
        let stream = TcpStream::connect((host.as_str(), PORT)).await?;
        let second = Duration::from_secs(1);
        let socket = SockRef::from(&stream);
        socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(second).with_interval(second))?;
        socket.set_tcp_user_timeout(Some(SILENCE))?;
        tls::connect(host.clone().try_into().map_err(io::Error::other)?, stream).await
    };
    let stream = timeout(SILENCE, connect).await.map_err(io::Error::from)??;
    let body = serde_json::to_string(migration).map_err(io::Error::from)?;
    let request = Request::post(PATH).header("host", "trilith").body(Body::from(body));
    let answer = trilith_http::ask(stream, request.unwrap_or_default(), Duration::MAX).await?;
    let unknown =
        |error| Outcome::Interrupted(format!("cannot parse the answer of {host}: {error}"));
    Ok(serde_json::from_slice(&answer).unwrap_or_else(unknown))
}

/// Migrates a VM of any node. Once the migration has begun, it continues without the request.
async fn migrate(
    State(settings): State<Arc<Settings>>,
    Path(from): Path<NodeId>,
    Json(migration): Json<Migration>,
) -> Json<Outcome> {
    let is_own = from == settings.node;
    let is_known = settings.nodes.values().any(|node| node.name == migration.to);
    let Some(from) = settings.nodes.get(&from).filter(|_| is_known).map(|it| it.name.clone())
    else {
        return Json(Outcome::Failed(
            "the coordinator's cluster file lacks one of the nodes".into(),
        ));
    };
    let running = trilith_host::local(|| Running(Arc::new(Semaphore::new(4))));
    // This node moves one VM at a time, and its shutdown must not wait for the moves of others.
    let permit = if is_own { None } else { Some(Arc::clone(&running.0).acquire_owned().await) };
    let task = task::spawn(async move {
        let outcome = run(&from, &migration).await;
        drop(permit);
        outcome
    });
    Json(task.await.unwrap_or_else(|error| Outcome::Interrupted(error.to_string())))
}

async fn run(from: &NodeName, Migration { vm, to, steady }: &Migration) -> Outcome {
    info!("moving VM {vm} from {from} to {to}");
    let arguments = ["between", vm.as_str(), from.as_str(), to.as_str()];
    let program = Program::new(PROGRAM, arguments.into_iter().chain(steady.then_some("steady")));
    match program.output(&[]).await {
        Ok(output) if output.status.success() => Outcome::Moved,
        Ok(output) if output.status.code().is_some() => {
            Outcome::Failed(String::from_utf8_lossy(&output.stderr).trim().to_owned())
        }
        Ok(output) => Outcome::Interrupted(format!("{PROGRAM} has ended: {}", output.status)),
        Err(error) => Outcome::Failed(format!("cannot start {PROGRAM}: {error}")),
    }
}
