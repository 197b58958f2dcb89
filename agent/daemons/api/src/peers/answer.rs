//! Answers the questions of a peer.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncBufReadExt as _;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use trilith_cluster::replicas::changes::peers::find;
use trilith_cluster::replicas::protocol::{Answer, Greeting, Question};
use trilith_types::names::ClusterName;

use super::link::Connection;
use super::{PERIOD, contact};
use crate::api::Shared;
use crate::records::Writer;
use crate::replicas::{moves, receive};
use crate::work::WorkError;

/// Maximum of questions under way, on each address and from each peer that this cluster connects to.
pub(super) const MOST: usize = 64;
/// The longest wait for a question. A peer asks for the claims much more often.
const SILENCE: Duration = Duration::from_secs(15);

/// Keeps one connection waiting at a peer that this cluster has joined.
pub(super) async fn wait(api: &Shared, name: &ClusterName) {
    let mut answers = JoinSet::new();
    loop {
        while answers.try_join_next().is_some() {}
        let peer = api.records.state().ok().and_then(|it| find(&it, name.as_str()).ok().cloned());
        if let Some(peer) = peer.filter(|it| !it.addresses.is_empty() && answers.len() < MOST)
            && let Ok(mut connection) = api.peers.dial(&peer, &Greeting::Waits).await
            && matches!(timeout(SILENCE, connection.0.fill_buf()).await, Ok(Ok([_, ..])))
        {
            answers.spawn(answer(Arc::clone(api), name.clone(), connection));
        } else {
            // Nothing reports that the peer is back. The exchange of the claims notes the reason.
            sleep(PERIOD).await;
        }
    }
}

/// Reads one question, and answers it.
pub(super) async fn answer(api: Shared, peer: ClusterName, mut connection: Connection) {
    let writer = Writer::new(&api, &format!("peer:{peer}"));
    let answer = match connection.read(SILENCE).await {
        Ok(Question::Claims(theirs)) => contact::answer(&writer, &peer, &theirs).await,
        Ok(Question::Check { terms, is_move }) => receive::check(&writer, &peer, &terms, is_move),
        Ok(Question::HandOver { terms, seal, start }) => {
            moves::take_over(&writer, &peer, (&terms, &seal), start).await
        }
        Ok(Question::Offer(offer)) => match receive::accept(&writer, &peer, *offer).await {
            Ok(Some(round)) => return round.receive(connection).await,
            done => done.map(|_| Answer::Done),
        },
        Err(error) => Err(error),
    };
    // The peer asks again if it has no answer.
    let _ = connection.send(&answer.unwrap_or_else(|it| failure(&it))).await;
}

/// The answer for an error.
pub(super) fn failure(error: &WorkError) -> Answer {
    if error.is_refusal() {
        Answer::Refused(error.to_string())
    } else {
        Answer::Failed(error.to_string())
    }
}
