//! Checks BMCs and PDUs while all is well, so that people know before a failure which node cannot be switched off.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use tokio::time::{Instant, timeout};
use trilith_cluster::fencing::bmc::{Problems, Servers};
use trilith_cluster::records::{Key, Snapshot, Transaction};
use trilith_cluster::selftest::probes::{POWER, Power};
use trilith_host::task::JoinSet;
use trilith_node::render::rollout::settings::NodeEntry;
use trilith_types::names::NodeId;

use super::failures::Failures;
use crate::power::{Device, Switch};

/// The pause between two checks of all nodes, and between those of the nodes with a problem.
const PAUSES: (Duration, Duration) = (Duration::from_mins(5), Duration::from_secs(30));

/// The time limit of a check on request. The agent waits a little longer for the answer.
const LIMIT: Duration = Duration::from_secs(45);

/// The nodes, and the servers that they have reported.
type Known = (Arc<BTreeMap<NodeId, NodeEntry>>, Servers);

/// The inputs of the last check, as long as this coordinator makes the checks.
fn inputs() -> Arc<Mutex<Weak<Known>>> {
    trilith_host::local(Mutex::default)
}

/// The running check. It ends with this value.
#[derive(Default)]
pub(super) struct Bmcs {
    task: JoinSet<Problems>,
    /// The time of the next check; `None`: now.
    due: Option<Instant>,
    /// The time from which a check includes all nodes.
    all_due: Option<Instant>,
    /// The result of the last one.
    problems: Option<Problems>,
    /// The value of [`inputs`].
    known: Option<Arc<Known>>,
}

impl Bmcs {
    /// Begins a check if one is due. Returns the change of the record, if it differs from the last result.
    pub(super) fn round(
        &mut self,
        nodes: &Arc<BTreeMap<NodeId, NodeEntry>>,
        failures: &Failures<'_>,
        records: &Snapshot,
    ) -> Option<Transaction> {
        if let Some(Ok(problems)) = self.task.try_join_next() {
            self.due = Some(Instant::now() + PAUSES.1);
            self.problems = Some(problems);
        }
        if self.task.is_empty() && self.due.is_none_or(|due| due <= Instant::now()) {
            let only = self.problems.clone().filter(|_| self.all_due > Some(Instant::now()));
            if only.is_none() {
                self.all_due = Some(Instant::now() + PAUSES.0);
            }
            let known = self.known.insert(Arc::new((Arc::clone(nodes), failures.servers())));
            *inputs().lock().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(known);
            self.task.spawn(check(Arc::clone(nodes), failures.servers(), only));
        }
        let (problems, key) = (self.problems.as_ref()?, Key::bmcs());
        records.readable(&key).ok()?;
        (records.bmcs != *problems).then(|| records.put_at(&key, problems))
    }
}

/// The routes on the controller's socket.
pub(crate) fn routes() -> Router {
    Router::new().route(POWER, post(check_now))
}

/// Checks one node for `trilith cluster test`. Only the coordinator that makes the regular checks answers, so that both share
/// the pauses after a refused login.
async fn check_now(Json(id): Json<NodeId>) -> Result<Json<Power>, (StatusCode, &'static str)> {
    let known = inputs().lock().unwrap_or_else(PoisonError::into_inner).upgrade();
    let known = known.ok_or((StatusCode::SERVICE_UNAVAILABLE, "another coordinator fences"))?;
    let (nodes, servers) = Arc::unwrap_or_clone(known);
    if nodes.get(&id).is_none_or(|node| node.bmc.is_none() && node.outlets.is_empty()) {
        return Ok(Json(Power::Unknown));
    }
    let checked = timeout(LIMIT, check(nodes, servers, Some([(id, String::new())].into())));
    let Ok(mut problems) = checked.await else {
        let why = format!("its BMC or PDU does not answer within {} s", LIMIT.as_secs());
        return Ok(Json(Power::Fails(why)));
    };
    Ok(Json(problems.remove(&id).map_or(Power::Works, Power::Fails)))
}

async fn check(
    nodes: Arc<BTreeMap<NodeId, NodeEntry>>,
    servers: Servers,
    only: Option<Problems>,
) -> Problems {
    let mut problems = Problems::new();
    for (id, node) in
        nodes.iter().filter(|(id, _)| only.as_ref().is_none_or(|it| it.contains_key(id)))
    {
        let mut reasons = Vec::new();
        for device in Device::all_of(node) {
            let opened = Switch::open(device, (*id, node), &servers).await;
            reasons.extend(opened.err().map(|error| error.to_string()));
        }
        problems.extend((!reasons.is_empty()).then(|| (*id, reasons.join("; "))));
    }
    problems
}
