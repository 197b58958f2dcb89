//! The rounds of a standby. A round counts from the transaction on that adds its seal to the record.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::warn;
use trilith_core::cluster::replicas::orders::Order;
use trilith_core::cluster::replicas::protocol::{Answer, Offer};
use trilith_core::cluster::replicas::seals::MOST;
use trilith_core::cluster::replicas::{Replica, Role, Seal, Terms};
use trilith_core::types::names::{ClusterName, VmId};

use super::{edit, find, moves, new_store, put, worker, write};
use crate::api::now;
use crate::call::Call;
use crate::claims::Claim;
use crate::failure::Failure;
use crate::peers::{self, link::Connection};
use crate::records::Records;
use crate::routes::pools;

/// The longest wait for the end of an earlier try, whose connection ends within 11 seconds of silence.
const PATIENCE: Duration = Duration::from_secs(20);
/// The time between two looks at the free space.
const ROOM: Duration = Duration::from_secs(5);

/// A round that this node has accepted.
pub(crate) struct Accepted<'a> {
    call: &'a Call,
    replica: Replica,
    offer: Offer,
    _claim: Claim<VmId>,
}

/// The replica that gets the rounds with these terms, which may be a new one.
fn standby(records: &Records, peer: &ClusterName, terms: &Terms) -> Result<Replica, Failure> {
    let replica = if records.replicas.contains_key(terms.id.as_str()) {
        find(records, &terms.id)?.clone()
    } else if records.vm(&terms.id).is_some() {
        return Err(Failure::conflict(format!(
            "it has a VM with the ID of {}: delete that with `--purge`",
            terms.name
        )));
    } else {
        has_room(records, peer)?;
        Replica::new(terms.clone(), peer.clone(), Role::Standby, new_store(), now())
    };
    replica.accepts(peer, terms)?;
    Ok(replica)
}

/// Refuses more than the maximum of replicated VMs with a peer.
pub(crate) fn has_room(records: &Records, peer: &ClusterName) -> Result<(), Failure> {
    let fits = records.replicas.values().filter(|it| it.value.peer == *peer).count() < MOST;
    fits.then_some(()).ok_or_else(|| {
        Failure::conflict(format!(
            "two clusters can replicate {MOST} VMs, and that number is reached"
        ))
    })
}

/// Answers whether a round, and a move after it, would be accepted.
pub(crate) fn check(
    call: &Call,
    peer: &ClusterName,
    terms: &Terms,
    is_move: bool,
) -> Result<Answer, Failure> {
    let records = call.records()?;
    let replica = standby(&records, peer, terms)?;
    if is_move {
        moves::check(call, &records, &replica)?;
    }
    Ok(Answer::Done)
}

/// Checks an offer. Returns `None` if its round is sealed already.
pub(crate) async fn accept<'a>(
    call: &'a Call,
    peer: &ClusterName,
    mut offer: Offer,
) -> Result<Option<Accepted<'a>>, Failure> {
    offer.check()?;
    offer.seal.created = now().saturating_sub(offer.age);
    let (Offer { terms, seal, .. }, end) = (&offer, Instant::now() + PATIENCE);
    let claim = loop {
        match (
            call.api.peers.receiving.claim(&terms.id, peer.as_str()),
            standby(&*call.records()?, peer, terms)?,
        ) {
            (_, replica) if replica.seals.iter().any(|it| it.name == seal.name) => return Ok(None),
            (Ok(claim), _) => break claim,
            _ if Instant::now() > end => return Err(Failure::away("it is busy with other rounds")),
            _ => {}
        }
        // Claims do not report their end.
        sleep(Duration::from_millis(50)).await;
    };
    // The write also proves that the copy of the records has all seals.
    write(call, &terms.id, |records| {
        let (mut replica, peer) =
            (standby(records, peer, terms)?, peers::find(records, peer.as_str())?);
        if replica.seals.iter().any(|it| it.name == seal.name) {
            return Err(Failure::away("another node has sealed the round meanwhile"));
        }
        replica.choose_pools(peer, seal);
        Ok(vec![put(&call.api, records, &replica)])
    })
    .await?;
    let round = Accepted {
        call,
        replica: find(&*call.records()?, &terms.id)?.clone(),
        offer,
        _claim: claim,
    };
    round.replica.accepts(peer, &round.offer.terms)?;
    if !round.offer.is_last {
        round.check_room().await?;
    }
    Ok(Some(round))
}

impl Accepted<'_> {
    /// Receives the round, seals it, and removes the oldest seals.
    pub(crate) async fn receive(self, connection: Connection) {
        if let Err(error) = self.complete(connection).await {
            warn!("a round of {} from {}: {error}", self.offer.terms.name, self.replica.peer);
        }
    }

    async fn complete(&self, mut connection: Connection) -> Result<(), Failure> {
        let (Offer { terms, seal, is_last, .. }, Replica { store, pools, seals, .. }) =
            (&self.offer, &self.replica);
        let base = seals.last().map(|it| it.name.clone());
        let order = Order::Receive {
            store: store.clone(),
            pools: pools.clone(),
            seal: seal.clone().into(),
            base,
        };
        connection.send(&Answer::Ready).await?;
        let progress = watch::Sender::default();
        let sent = tokio::select! {
            sent = worker::relay(order, connection.0, &progress) => sent?,
            Err(error) = self.watch() => return Err(error),
        };
        edit(self.call, &terms.id, |records, it| {
            self.goes_on(records)
                .map(|()| it.replica.seal(terms.clone(), Seal { sent, ..seal.clone() }))
        })
        .await?;
        let kept: Vec<String> = find(&*self.call.records()?, &terms.id)?
            .seals
            .iter()
            .map(|it| it.name.clone())
            .collect();
        if *is_last || !kept.contains(&seal.name) {
            Ok(())
        } else {
            worker::order(Order::Prune(store.clone(), kept)).await
        }
    }

    fn goes_on(&self, records: &Records) -> Result<(), Failure> {
        let is_paired = peers::find(records, self.replica.peer.as_str())?.key.is_some();
        let is_same = is_paired && find(records, &self.offer.terms.id)?.continues(&self.replica);
        is_same
            .then_some(())
            .ok_or_else(|| Failure::conflict("the replica or the peer has changed"))
    }

    /// Returns only with the reason why the round must end.
    async fn watch(&self) -> Result<(), Failure> {
        loop {
            self.call
                .api
                .records
                .wait(ROOM, |it| !it.as_deref().is_ok_and(|it| self.goes_on(it).is_ok()))
                .await;
            self.goes_on(&*self.call.records()?)?;
            // An election of Ceph's monitors is no reason.
            self.check_room().await.or_else(|it| if it.is_refusal() { Err(it) } else { Ok(()) })?;
        }
    }

    async fn check_room(&self) -> Result<(), Failure> {
        let all = pools::read(&*self.call.records()?).await?;
        self.replica.lacks_room(&all).map_or(Ok(()), |reason| Err(Failure::conflict(reason)))
    }
}
