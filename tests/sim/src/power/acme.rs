//! A certificate authority behind the gateway of the upstream network. It answers a whole order, without a challenge.

use std::time::Duration;

use tokio::time::sleep;
use trilith_api::Authority;
use trilith_cluster::certificate::{Failed, Outcome, Validity};
use trilith_host::Boxed;
use trilith_types::names::NodeId;

use super::Services;
use super::bmc::pass;
use crate::world::process::Process;
use crate::world::{State, world};

/// The seconds for which a certificate is valid.
pub const LIFETIME: u64 = 900;
/// The duration of an order.
const WORK: Duration = Duration::from_secs(10);

/// The state of the authority.
#[derive(Default)]
pub struct Issuer {
    /// All orders, with their times in seconds.
    pub orders: Vec<(NodeId, u64)>,
    /// The refusal of the next order.
    pub refusal: Option<Failed>,
}

/// Reads or changes the state.
pub fn with<R>(work: impl FnOnce(&mut Issuer) -> R) -> R {
    world().model::<State<Issuer>>().with(work)
}

impl Authority for Services {
    fn order(&self) -> Boxed<Outcome> {
        Box::pin(order(Process::current().server.id))
    }
}

async fn order(from: NodeId) -> Outcome {
    pass(Some(from), None).await;
    let begins = world().time().as_secs();
    let refusal = with(|issuer| {
        issuer.orders.push((from, begins));
        issuer.refusal.take()
    });
    sleep(WORK).await;
    pass(None, Some(from)).await;
    let validity = Validity { begins, ends: begins + LIFETIME };
    refusal.map_or_else(|| Ok(("not a real one".to_owned().into(), validity)), Err)
}
