//! The socket for commands of operators. The agent authenticates operators and forwards their commands; only root can
//! connect to the socket.

use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use hyper::server::conn::http1::Builder;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use serde::Deserialize;
use tokio::net::UnixListener;
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;
use trilith_cluster::rollout::command::{Command, Operator, OperatorCommand};
use trilith_cluster::rollout::majors::{Majors, command as major};
use trilith_cluster::rollout::{Request, View};
use trilith_cluster::shutdown::Action;
use trilith_host::net::Listener;
use trilith_host::{clock, task};
use trilith_node::render::rollout::settings::PATH;
use trilith_types::problem::Problem;

/// The pause after a connection could not be accepted.
const AGAIN: Duration = Duration::from_secs(1);

/// A request on the socket, with the channel for its answer.
pub(crate) enum Order {
    /// Show the state of the cluster.
    Look(Detail, oneshot::Sender<Result<View, String>>),
    /// Shut this node down, unless there are reasons against it. These are the answer.
    Shutdown(Action, oneshot::Sender<Result<Vec<Problem>, String>>),
    /// Change the rollout.
    Say(Command, Operator, oneshot::Sender<Result<Request, CommandError>>),
    /// Change a major version.
    Major(OperatorCommand<major::Command>, oneshot::Sender<Result<Majors, CommandError>>),
}

/// The query of a request for the state of the cluster.
#[derive(Clone, Copy, Default, Deserialize)]
pub(crate) struct Detail {
    /// Whether to leave out the moves of VMs while there is no rollout. Their cost is the number of VMs times that of nodes.
    #[serde(default)]
    pub(crate) brief: bool,
}

/// Why a command did not change the rollout.
pub(crate) enum CommandError {
    /// The command makes no sense in the present state. Other nodes would refuse it as well.
    Refused(String),
    /// This node cannot reach ZooKeeper.
    Away(String),
}

type Orders = mpsc::Sender<Order>;

/// Opens the socket with access for root only.
pub(crate) fn listen(path: &Path) -> io::Result<UnixListener> {
    let beside = path.with_extension("new");
    match std::fs::remove_file(&beside) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(&beside)?;
    std::fs::set_permissions(&beside, std::fs::Permissions::from_mode(0o600))?;
    std::fs::rename(&beside, path)?;
    Ok(listener)
}

/// Answers requests until the program stops. `more`: the routes that are not about the rollout.
pub(crate) async fn serve(mut listener: Listener, orders: Orders, more: Router) {
    let routes = Router::new()
        .route(PATH, get(give).post(take))
        .route(major::PATH, post(take_major))
        .with_state(orders)
        .merge(more);
    loop {
        let Ok(stream) = listener.accept().await else {
            sleep(AGAIN).await;
            continue;
        };
        let service = TowerToHyperService::new(routes.clone());
        // The client notices a connection that fails.
        task::spawn(Builder::new().serve_connection(TokioIo::new(stream), service).with_upgrades());
    }
}

fn away() -> (StatusCode, String) {
    (
        StatusCode::SERVICE_UNAVAILABLE,
        "trilith-controller is stopping on this node: try again".to_owned(),
    )
}

async fn give(
    State(orders): State<Orders>,
    Query(detail): Query<Detail>,
) -> Result<Json<View>, (StatusCode, String)> {
    let (answer, answered) = oneshot::channel();
    orders.send(Order::Look(detail, answer)).await.map_err(|_| away())?;
    let view = answered.await.map_err(|_| away())?;
    view.map(Json).map_err(|why| (StatusCode::SERVICE_UNAVAILABLE, why))
}

async fn take(
    State(orders): State<Orders>,
    Json(said): Json<OperatorCommand>,
) -> Result<Json<Request>, (StatusCode, String)> {
    let OperatorCommand { command, who } = said;
    let at = clock::system().as_secs();
    forward(&orders, |answer| Order::Say(command, Operator { who, at }, answer)).await
}

async fn take_major(
    State(orders): State<Orders>,
    Json(said): Json<OperatorCommand<major::Command>>,
) -> Result<Json<Majors>, (StatusCode, String)> {
    forward(&orders, |answer| Order::Major(said, answer)).await
}

/// Hands a command to the main loop, and waits for the changed record.
async fn forward<T>(
    orders: &Orders,
    order: impl FnOnce(oneshot::Sender<Result<T, CommandError>>) -> Order,
) -> Result<Json<T>, (StatusCode, String)> {
    let (answer, answered) = oneshot::channel();
    orders.send(order(answer)).await.map_err(|_| away())?;
    let request = answered.await.map_err(|_| away())?;
    request.map(Json).map_err(|unsaid| match unsaid {
        CommandError::Refused(why) => (StatusCode::CONFLICT, why),
        CommandError::Away(why) => (StatusCode::SERVICE_UNAVAILABLE, why),
    })
}
