//! The rounds of a standby. A round counts from the transaction on that adds its seal to the record.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::warn;
use trilith_cluster::records::{Refusal, Snapshot};
use trilith_cluster::replicas::changes::actions::check_move;
use trilith_cluster::replicas::changes::{find, peers, standby};
use trilith_cluster::replicas::orders::Order;
use trilith_cluster::replicas::protocol::{Answer, Offer};
use trilith_cluster::replicas::{Replica, Seal, Terms};
use trilith_types::names::{ClusterName, VmId};

use super::{author, edit, worker, write};
use crate::api::now;
use crate::claims::Claim;
use crate::peers::link::Connection;
use crate::pools;
use crate::records::Writer;
use crate::work::WorkError;

/// The longest wait for the end of an earlier try, whose connection ends within 11 seconds of silence.
const PATIENCE: Duration = Duration::from_secs(20);
/// The time between two looks at the free space.
const ROOM: Duration = Duration::from_secs(5);

/// A round that this node has accepted.
pub(crate) struct Accepted<'a> {
    writer: &'a Writer,
    replica: Replica,
    offer: Offer,
    _claim: Claim<VmId>,
}

/// Answers whether a round, and a move after it, would be accepted.
pub(crate) fn check(
    writer: &Writer,
    peer: &ClusterName,
    terms: &Terms,
    is_move: bool,
) -> Result<Answer, WorkError> {
    let records = writer.records()?;
    let replica = standby(&records, peer, terms, author(&writer.name))?;
    if is_move {
        check_move(writer.api.cluster(&records), author(&writer.name), &replica)?;
    }
    Ok(Answer::Done)
}

/// Checks an offer. Returns `None` if its round is sealed already.
pub(crate) async fn accept<'a>(
    writer: &'a Writer,
    peer: &ClusterName,
    mut offer: Offer,
) -> Result<Option<Accepted<'a>>, WorkError> {
    offer.check()?;
    offer.seal.created = now().saturating_sub(offer.age);
    let (Offer { terms, seal, .. }, end) = (&offer, Instant::now() + PATIENCE);
    let claim = loop {
        match (
            writer.api.peers.receiving.claim(&terms.id, peer.as_str()),
            standby(&*writer.records()?, peer, terms, author(&writer.name))?,
        ) {
            (_, replica) if replica.seals.iter().any(|it| it.name == seal.name) => return Ok(None),
            (Ok(claim), _) => break claim,
            _ if Instant::now() > end => {
                return Err(Refusal::unavailable("it is busy with other rounds").into());
            }
            _ => {}
        }
        // Claims do not report their end.
        sleep(Duration::from_millis(50)).await;
    };
    // The write also proves that the copy of the records has all seals.
    write(writer, &terms.id, |records| {
        let (mut replica, peer) = (
            standby(records, peer, terms, author(&writer.name))?,
            peers::find(records, peer.as_str())?,
        );
        if replica.seals.iter().any(|it| it.name == seal.name) {
            return Err(Refusal::unavailable("another node has sealed the round meanwhile"));
        }
        // An older node would drop fields from the seals.
        writer.api.cluster(records).require(seal.vm.record.format)?;
        replica.choose_pools(peer, seal);
        Ok(records.put(&replica))
    })
    .await?;
    let round = Accepted {
        writer,
        replica: find(&*writer.records()?, &terms.id)?.clone(),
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

    async fn complete(&self, mut connection: Connection) -> Result<(), WorkError> {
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
        edit(self.writer, &terms.id, |cluster, it| {
            self.goes_on(cluster.records)
                .map(|()| it.replica.seal(terms.clone(), Seal { sent, ..seal.clone() }))
        })
        .await?;
        let kept: Vec<String> = find(&*self.writer.records()?, &terms.id)?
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

    fn goes_on(&self, records: &Snapshot) -> Result<(), Refusal> {
        let is_paired = peers::find(records, self.replica.peer.as_str())?.key.is_some();
        let is_same = is_paired && find(records, &self.offer.terms.id)?.continues(&self.replica);
        is_same
            .then_some(())
            .ok_or_else(|| Refusal::conflict("the replica or the peer has changed"))
    }

    /// Returns only with the reason why the round must end.
    async fn watch(&self) -> Result<(), WorkError> {
        loop {
            self.writer
                .api
                .records
                .wait(ROOM, |it| !it.as_deref().is_ok_and(|it| self.goes_on(it).is_ok()))
                .await;
            self.goes_on(&*self.writer.records()?)?;
            // An election of Ceph's monitors is no reason.
            self.check_room().await.or_else(|it| if it.is_refusal() { Err(it) } else { Ok(()) })?;
        }
    }

    async fn check_room(&self) -> Result<(), WorkError> {
        let all = pools::measure(&*self.writer.records()?).await?;
        self.replica.lacks_room(&all).map_or(Ok(()), |reason| Err(Refusal::Conflict(reason).into()))
    }
}
