//! Requests to `trilith-replica`, and the bytes between that program and a peer.

use std::future::pending;
use std::io;

use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::io::{
    AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader, copy_buf,
};
use tokio::net::UnixStream;
use tokio::sync::{Semaphore, watch};
use trilith_cluster::backups::orders::{Progress, Reply};
use trilith_cluster::records::Refusal;
use trilith_cluster::replicas::orders::{FOR_PEER, Order, SOCKET};

use super::Task;
use crate::backups::groups::protected;
use crate::peers::link::broken;
use crate::work::WorkError;

/// The bytes that are copied at a time.
const BUFFER: usize = 256 << 10;
/// The permits for orders without a peer. Each is a process.
static ORDERS: Semaphore = Semaphore::const_new(16);

/// Carries out an order that needs no peer.
pub(super) async fn order<T: DeserializeOwned>(order: Order) -> Result<T, WorkError> {
    let _permit = ORDERS.acquire().await;
    relay(order, tokio::io::empty(), &watch::Sender::default()).await
}

/// The same for an order that needs the locks of the VM's volumes. It is aborted if the node of the VM is cut off.
pub(super) async fn change<T: DeserializeOwned>(
    task: &Task<'_>,
    change: Order,
) -> Result<T, WorkError> {
    protected(
        &task.writer.api.records,
        task.writer.api.witnesses,
        &task.replica.terms.id,
        order(change),
    )
    .await?
}

/// Carries out an order, and connects it with a peer. An error is a refusal only if a volume or a snapshot is missing.
pub(super) async fn relay<T: DeserializeOwned>(
    order: Order,
    peer: impl AsyncRead + AsyncWrite,
    progress: &watch::Sender<Progress>,
) -> Result<T, WorkError> {
    let (input, mut output) = UnixStream::connect(SOCKET).await.map_err(ended)?.into_split();
    output.write_all(format!("{}\n", json!(order)).as_bytes()).await.map_err(ended)?;
    let (from_peer, to_peer) = tokio::io::split(peer);
    let inwards = async move {
        // The program reports the end of its input.
        let _ = copy_buf(&mut BufReader::with_capacity(BUFFER, from_peer), &mut output).await;
        drop(output);
        pending().await
    };
    let last = tokio::select! {
        last = outwards(input, to_peer, progress) => last?,
        never = inwards => never,
    };
    match last {
        Reply::Done(value) => serde_json::from_value(value).map_err(ended),
        Reply::Failed(reason) | Reply::Refused(reason) | Reply::Full(reason) => {
            Err(WorkError::failed(reason))
        }
        Reply::Missing | Reply::Progress(_) => {
            Err(Refusal::conflict("a volume or its snapshot was deleted or changed meanwhile")
                .into())
        }
    }
}

/// Reads frames until the last reply.
async fn outwards(
    input: impl AsyncRead + Unpin,
    mut peer: impl AsyncWrite + Unpin,
    progress: &watch::Sender<Progress>,
) -> Result<Reply, WorkError> {
    let (mut input, mut content) = (BufReader::new(input), Vec::with_capacity(BUFFER));
    loop {
        let (kind, length) =
            (input.read_u8().await.map_err(ended)?, input.read_u32().await.map_err(ended)?);
        content.clear();
        (&mut input).take(length.into()).read_to_end(&mut content).await.map_err(ended)?;
        if kind == FOR_PEER {
            peer.write_all(&content).await.and(peer.flush().await).map_err(broken)?;
            continue;
        }
        match serde_json::from_slice(&content).map_err(ended)? {
            Reply::Progress(now) => _ = progress.send_replace(now),
            last => return Ok(last),
        }
    }
}

fn ended(error: impl Into<io::Error>) -> WorkError {
    WorkError::failed(format!("trilith-replica has ended ({}): see its journal", error.into()))
}
