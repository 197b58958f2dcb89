//! Checks whether this coordinator can serve requests, so that the floating addresses lead to one that can.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use tokio::net::TcpStream;
use tokio::sync::watch::{Receiver, Sender};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tracing::{info, warn};
use trilith_cluster::vms::api::PORT;
use trilith_host::Boxed;
use trilith_http::HttpError;
use trilith_node::ceph::Ceph;
use trilith_node::services::owned::rollout::SECRETS;
use trilith_node::var_space::Var;
use trilith_protocol::keeper::health::{Check, Health, PERIOD};
use trilith_types::status::SubjectStatus;
use trilith_types::subject::Subject as _;

use crate::host;

/// The time limit of each question, and the time between two checks.
const LIMIT: Duration = Duration::from_millis(PERIOD);

/// The port of the API on this node, in the simulator.
pub trait ApiPort: Send + Sync {
    /// Whether the API answers a request to this address.
    fn answers(&self, address: IpAddr) -> Boxed<bool>;
}

/// Checks until the program ends. `addresses`: those of this node. `session`: whether there is one in ZooKeeper.
pub(super) async fn watch(
    addresses: Vec<IpAddr>,
    session: Receiver<bool>,
    ill: Sender<Option<&'static str>>,
) {
    let (begin, mut health, mut checks) = (Instant::now(), Health::default(), interval(LIMIT));
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        checks.tick().await;
        let (api, var, ceph) =
            tokio::join!(api_answers(&addresses), subject(Var::NAME), subject(Ceph::NAME));
        let check =
            Check { api, session: *session.borrow(), subjects: var.as_ref().zip(ceph.as_ref()) };
        let now = begin.elapsed().as_millis().try_into().unwrap_or_default();
        let illness = health.note(check.finding(), now);
        if *ill.borrow() == illness {
            continue;
        }
        if let Some(why) = illness {
            warn!("this node should not be the primary: {why}");
        } else {
            info!("this node can be the primary again");
        }
        ill.send_replace(illness);
    }
}

async fn subject(name: &str) -> Option<SubjectStatus> {
    host::status(&format!("/status?subject={name}"), LIMIT).await.ok()?.subjects.remove(name)
}

/// The API listens only on the upstream network; the kernel refuses connections to the other addresses at once.
async fn api_answers(addresses: &[IpAddr]) -> bool {
    for address in addresses {
        if timeout(LIMIT, answers(*address)).await.unwrap_or_default() {
            return true;
        }
    }
    false
}

async fn answers(address: IpAddr) -> bool {
    match trilith_host::model::<dyn ApiPort>() {
        Some(port) => port.answers(address).await,
        None => ask(address).await.is_ok(),
    }
}

async fn ask(address: IpAddr) -> Result<(), HttpError> {
    let stream = TcpStream::connect((address, PORT)).await?;
    let stream =
        trilith_tls::anonymous(Path::new(SECRETS))?.connect(address.into(), stream).await?;
    let request = Request::get("/v1").header("host", "trilith").body(Body::empty());
    trilith_http::ask(stream, request.unwrap_or_default(), LIMIT).await.map(drop)
}
