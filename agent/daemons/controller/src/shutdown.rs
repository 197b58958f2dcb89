//! The routes for the shutdown of this node ([`trilith_cluster::shutdown`]): the command of an operator, and advice for
//! the program that ends the VMs.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::timeout;
use tracing::info;
use trilith_cluster::rollout::command::OperatorCommand;
use trilith_cluster::shutdown::{Action, Command, PATH};
use trilith_node::render::rollout::settings::Settings;
use trilith_protocol::shutdown::{ADVICE, Advice, Answer};

use crate::commands::Order;
use crate::host;

/// The time that the part for VMs has for its advice.
const PROMPT: Duration = Duration::from_secs(2);
/// The time limit for reading the state of the cluster. The agent waits longer.
const LOOK: Duration = Duration::from_secs(45);

/// The questions for advice.
#[derive(Default)]
struct Questions {
    /// Wakes the part for VMs.
    asked: Notify,
    /// Its last answer. Each open question has a receiver.
    answer: watch::Sender<Answer>,
}

type Failure = (StatusCode, String);

#[derive(Clone)]
struct Node {
    /// Whether the cluster has no other node, which could suffer.
    is_alone: bool,
    orders: mpsc::Sender<Order>,
}

/// The routes on the controller's socket.
pub(crate) fn routes(settings: &Settings, orders: mpsc::Sender<Order>) -> Router {
    Router::new()
        .route(PATH, get(|| async { boot() }).post(obey))
        .route(ADVICE, get(|| async { Json(ask().await) }))
        .with_state(Node { is_alone: settings.nodes.len() == 1, orders })
}

fn questions() -> Arc<Questions> {
    trilith_host::local(Questions::default)
}

/// Waits for a question. Cancel-safe.
pub(crate) async fn asked() {
    questions().asked.notified().await;
}

/// Whether a question is open.
pub(crate) fn is_asked() -> bool {
    !questions().answer.is_closed()
}

/// Answers the open questions. Without any, no advice is computed.
pub(crate) fn answer(has_vms: bool, advice: impl FnOnce() -> Option<Advice>) {
    let questions = questions();
    let advice = if questions.answer.is_closed() { None } else { advice() };
    questions.answer.send_replace(Answer { has_vms, advice });
}

async fn ask() -> Answer {
    let questions = questions();
    questions.answer.send_modify(|answer| answer.advice = None);
    let mut answers = questions.answer.subscribe();
    questions.asked.notify_one();
    // After the time limit, the answer has no advice.
    drop(timeout(PROMPT, answers.wait_for(|answer| answer.advice.is_some())).await);
    answers.borrow().clone()
}

async fn obey(
    State(node): State<Node>,
    Json(said): Json<OperatorCommand<Command>>,
) -> Result<Json<String>, Failure> {
    let OperatorCommand { command: Command { action, force }, who } = said;
    if force || node.is_alone {
        host::shut_down(action).map_err(failed)?;
    } else {
        let unknown = || vec!["ZooKeeper: it does not answer this node".to_owned()];
        let reasons = timeout(LOOK, attempt(&node, action)).await.ok().flatten();
        let reasons = reasons.unwrap_or_else(unknown);
        if !reasons.is_empty() {
            return Err((StatusCode::CONFLICT, reasons.join("\n")));
        }
    }
    info!(operator = who, "{who}: {action}{}", if force { " --force" } else { "" });
    boot()
}

/// Begins the shutdown, or returns the reasons against it; `None`: the state of the cluster is unknown.
async fn attempt(node: &Node, action: Action) -> Option<Vec<String>> {
    let (answer, answered) = oneshot::channel();
    node.orders.send(Order::Shutdown(action, answer)).await.ok()?;
    Some(answered.await.ok()?.ok()?.iter().map(ToString::to_string).collect())
}

fn boot() -> Result<Json<String>, Failure> {
    host::boot().map(Json).map_err(failed)
}

fn failed(error: impl Display) -> Failure {
    (StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
}
