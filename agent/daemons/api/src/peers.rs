//! Connections with peer clusters ([`trilith_cluster::replicas::protocol`]). One coordinator works for each peer.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::AbortHandle;
use trilith_cluster::backups::jobs::AUTOMATIC;
use trilith_cluster::replicas::changes::peers::is_own;
use trilith_cluster::replicas::peers::Peer;
use trilith_host::task::JoinSet;
use trilith_types::names::ClusterName;

use crate::api::{Api, Shared, now};
use crate::records::{Records, Writer};
use crate::replicas;

mod answer; // answers the questions of a peer
pub(crate) mod contact; // exchanges epochs, and permits starts
pub(crate) mod link; // opens connections
mod listen; // accepts connections
mod tls; // the key of this cluster

/// The longest time between two looks at the records: rounds and invitations depend on the time.
const PERIOD: Duration = Duration::from_secs(1);

/// A task that runs as long as the records call for it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Duty {
    Listen(IpAddr),
    /// The name of a peer, and its key.
    Contact(ClusterName, Option<String>),
    /// The ID of a replicated VM, and the position of a step.
    Steps(String, usize),
}

/// Starts and ends all work for peers. A cluster that has invited none does not listen.
pub(crate) async fn run(api: Shared, addresses: Vec<IpAddr>) {
    let (mut handle, mut tasks, mut running) =
        (api.records.clone(), JoinSet::new(), BTreeMap::<Duty, AbortHandle>::new());
    let is_witness = api.settings.nodes.get(&api.settings.node).is_some_and(|it| it.witness);
    while api.is_coordinator() && !is_witness {
        let wanted = api.records.state().map_or_default(|it| duties(&api, &it, &addresses));
        // Steps end by themselves.
        let is_over = |duty: &Duty, it: &mut AbortHandle| {
            it.is_finished() || !matches!(duty, Duty::Steps(..)) && !wanted.contains(duty)
        };
        running.extract_if(.., is_over).for_each(|(_, it)| it.abort());
        for duty in wanted {
            running
                .entry(duty)
                .or_insert_with_key(|duty| tasks.spawn(perform(Arc::clone(&api), duty.clone())));
        }
        while tasks.try_join_next().is_some() {}
        if tokio::time::timeout(PERIOD, handle.changed()).await == Ok(false) {
            return;
        }
    }
}

fn duties(api: &Api, records: &Records, addresses: &[IpAddr]) -> Vec<Duty> {
    let peers = records.peers.values().map(|it| &it.value);
    let calls = |it: &Peer| {
        it.addresses.is_empty() && it.invitation.as_ref().is_none_or(|(_, end)| now() < *end)
    };
    let listeners =
        addresses.iter().filter(|_| peers.clone().any(calls)).copied().map(Duty::Listen);
    let own = peers
        .clone()
        .filter(|it| is_own(api.cluster(records), &it.name))
        .map(|it| Duty::Contact(it.name.clone(), it.key.clone()));
    let steps = records.replicas.keys().flat_map(|id| {
        replicas::due(api, records, id)
            .into_iter()
            .enumerate()
            .filter_map(|(at, step)| step.map(|_| Duty::Steps(id.clone(), at)))
    });
    listeners.chain(own).chain(steps).collect()
}

async fn perform(api: Shared, duty: Duty) {
    let writer = Writer::new(&api, AUTOMATIC);
    match duty {
        Duty::Listen(ip) => listen::listen(&api, ip).await,
        Duty::Contact(name, _) => {
            _ = tokio::join!(contact::keep(&writer, &name), answer::wait(&api, &name));
        }
        Duty::Steps(id, position) => replicas::work(&writer, &id, position).await,
    }
}
