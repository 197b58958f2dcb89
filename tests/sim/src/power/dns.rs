//! The site's DNS server, behind the gateway of the upstream network. It has every zone, and accepts every key.

use std::collections::BTreeMap;
use std::future::pending;

use trilith_dns::{DnsError, Model};
use trilith_host::Boxed;
use trilith_types::dns::{Update, Zone};
use trilith_types::names::NodeId;

use super::Services;
use super::bmc::pass;
use crate::world::process::Process;
use crate::world::{State, world};

/// The state of the server.
#[derive(Default)]
pub struct NameServer {
    /// The zones by their names.
    pub zones: BTreeMap<String, Zone>,
    /// Whether requests get no answer.
    pub is_silent: bool,
}

/// Reads or changes the state.
pub fn with<R>(work: impl FnOnce(&mut NameServer) -> R) -> R {
    world().model::<State<NameServer>>().with(work)
}

impl Model for Services {
    fn transfer(&self, zone: String) -> Boxed<Result<Zone, DnsError>> {
        Box::pin(exchange(Process::current().server.id, zone, Update::default()))
    }

    fn update(&self, zone: String, update: Update) -> Boxed<Result<(), DnsError>> {
        let from = Process::current().server.id;
        Box::pin(async move { exchange(from, zone, update).await.map(drop) })
    }
}

/// Returns the zone after an update.
async fn exchange(from: NodeId, zone: String, update: Update) -> Result<Zone, DnsError> {
    pass(Some(from), None).await;
    if with(|server| server.is_silent) {
        return pending().await;
    }
    let answer = with(|server| {
        let zone = server.zones.entry(zone).or_default();
        update.apply(zone).then(|| zone.clone())
    });
    pass(None, Some(from)).await;
    answer.ok_or(DnsError::Changed)
}
