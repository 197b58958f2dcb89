//! The cluster as its own source of releases ([`trilith_lifecycle::update::source`]): takes files from operators, serves
//! them to nodes, and finds them on the coordinators for this node's updater. It also keeps the last check for Debian's fixes.

use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::http::header::RANGE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Json, Router, middleware};
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{self, FuturesUnordered, StreamExt as _};
use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _, SeekFrom};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;
use trilith_lifecycle::update::fixes::{self, Fixes};
use trilith_lifecycle::update::peers::Run;
use trilith_lifecycle::update::source::{Listing, Missing, PATH, SENT};
use trilith_node::peers::PORT;
use trilith_types::names::{NodeId, Sha256};

use crate::configuration::only_admins;
use crate::error::chain;
use crate::peers::{Dialer, http};
use crate::share::request;
use crate::system::releases::{Store, StoreError};

/// The large files that are being sent. Each needs buffers, and a thousand nodes may ask at once.
static SENDING: Semaphore = Semaphore::const_new(16);
/// The longest wait for a place among them. The updater then asks again.
const QUEUE: Duration = Duration::from_secs(15);
/// The time limit for the head of a coordinator's answer. That of the updater is longer.
const LIMIT: Duration = Duration::from_secs(25);
/// The number of bytes to read at a time.
const PIECE: u64 = 64 << 10;

/// An error response.
type Refusal = (StatusCode, String);

/// The routes for operators. They read files like nodes, to recover a lost folder of releases.
pub(crate) fn for_operators(store: Store) -> Router {
    Router::new()
        .route(PATH, post(offer))
        .route(&format!("{PATH}/{{digest}}/{{offset}}"), post(receive).get(serve))
        .route(fixes::PATH, post(note_fixes))
        .with_state(store)
        .layer(middleware::from_fn(only_admins))
}

/// The routes for the other nodes.
pub(crate) fn for_nodes(store: Store) -> Router {
    Router::new().route(&format!("{PATH}/{{folder}}/{{name}}"), get(serve)).with_state(store)
}

/// The routes for the local socket.
pub(crate) fn local(store: Store, dialer: watch::Receiver<Option<Dialer>>) -> Router {
    let checked =
        async |State(store): State<Store>| blocking(move || store.fixes()).await.map(Json);
    let checks = Router::new().route(fixes::PATH, get(checked)).with_state(store.clone());
    let files = Router::new().route(&format!("{PATH}/{{folder}}/{{name}}"), get(find));
    files.with_state((store, dialer)).merge(checks)
}

/// Runs work on the disk in another thread.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> Result<T, Refusal> {
    let done = tokio::task::spawn_blocking(work).await.map_err(|error| failed(&error))?;
    done.map_err(|error| match error {
        StoreError::Io { .. } => failed(&error),
        refusal => (StatusCode::CONFLICT, refusal.to_string()),
    })
}

fn failed(error: &(dyn std::error::Error + 'static)) -> Refusal {
    (StatusCode::INTERNAL_SERVER_ERROR, chain(error).to_string())
}

async fn offer(
    State(store): State<Store>,
    Json(listing): Json<Listing>,
) -> Result<Json<Missing>, Refusal> {
    blocking(move || store.offer(&listing)).await.map(Json)
}

async fn receive(
    State(store): State<Store>,
    Path((digest, offset)): Path<(Sha256, u64)>,
    piece: Bytes,
) -> Result<(), Refusal> {
    blocking(move || store.receive(&digest, offset, &piece)).await
}

async fn note_fixes(State(store): State<Store>, Json(fixes): Json<Fixes>) -> Result<(), Refusal> {
    blocking(move || store.note_fixes(&fixes)).await
}

async fn serve(
    State(store): State<Store>,
    Path((folder, name)): Path<(String, String)>,
    headers: HeaderMap,
) -> Result<Response, Refusal> {
    give(store, format!("{folder}/{name}"), headers).await
}

/// Serves a file of this node's store, or a range of it.
async fn give(store: Store, path: String, headers: HeaderMap) -> Result<Response, Refusal> {
    let (sent, found) = blocking(move || store.open(&path)).await?;
    let sent = [(SENT, sent.to_string())];
    let Some((file, size)) = found else {
        return Ok((StatusCode::NOT_FOUND, sent).into_response());
    };
    let (code, run) = match headers.get(RANGE) {
        None => (StatusCode::OK, Run { from: 0, size }),
        Some(range) => {
            let run = range.to_str().ok().and_then(Run::of_any_header);
            let run = run.filter(|it| it.from.saturating_add(it.size) <= size);
            let outside =
                || (StatusCode::RANGE_NOT_SATISFIABLE, "the file has no such range".into());
            (StatusCode::PARTIAL_CONTENT, run.ok_or_else(outside)?)
        }
    };
    let permit = timeout(QUEUE, SENDING.acquire_many((run.size > 4 * PIECE).into())).await;
    let busy = |_| (StatusCode::SERVICE_UNAVAILABLE, "too many nodes are downloading".to_owned());
    let (permit, mut file) = (permit.map_err(busy)?, tokio::fs::File::from_std(file));
    file.seek(SeekFrom::Start(run.from)).await.map_err(|error| failed(&error))?;
    let pieces = stream::try_unfold((file.take(run.size), permit), async |(mut file, permit)| {
        let mut piece = vec![0; usize::try_from(PIECE.min(file.limit())).unwrap_or_default()];
        let length = file.read_exact(&mut piece).await?;
        std::io::Result::Ok((length > 0).then_some((piece, (file, permit))))
    });
    Ok((code, sent, Body::from_stream(pieces)).into_response())
}

/// Asks this node and all coordinators for a file.
async fn find(
    State((store, dialer)): State<(Store, watch::Receiver<Option<Dialer>>)>,
    Path((folder, name)): Path<(String, String)>,
    uri: axum::http::Uri,
    headers: HeaderMap,
) -> Response {
    let (path, dialer) = (format!("{folder}/{name}"), dialer.borrow().clone());
    let own = give(store, path.clone(), headers.clone()).boxed();
    let others = dialer.iter().flat_map(|dialer| {
        dialer.coordinators().map(|id| ask(dialer, id, (uri.path(), &headers)).boxed())
    });
    choose([own].into_iter().chain(others).collect(), folder == "metadata").await
}

async fn ask(
    dialer: &Dialer,
    node: NodeId,
    (path, headers): (&str, &HeaderMap),
) -> Result<Response, Refusal> {
    let away = |why: String| (StatusCode::BAD_GATEWAY, format!("node {node}: {why}"));
    let answer = timeout(LIMIT, http::open(dialer, (node, PORT), request(path, headers)?)).await;
    let answer = answer.map_err(|_| away("no answer".into()))?;
    Ok(answer.map_err(|error| away(error.to_string()))?.map(Body::new))
}

/// Returns the first answer with the file. For metadata it is that from the last upload, because a coordinator may have missed
/// one. Without the file, the refusal of a node that may have it comes before "not found".
async fn choose(
    mut answers: FuturesUnordered<BoxFuture<'_, Result<Response, Refusal>>>,
    is_metadata: bool,
) -> Response {
    let rank = |answer: &Response| {
        let sent = answer.headers().get(SENT).and_then(|it| it.to_str().ok()?.parse::<u64>().ok());
        // A node that does not answer comes last, because each query of a source ends with a root that does not exist.
        let order = [StatusCode::BAD_GATEWAY, StatusCode::NOT_FOUND]
            .iter()
            .position(|it| *it == answer.status());
        (sent.filter(|_| is_metadata), answer.status().is_success(), order.unwrap_or(usize::MAX))
    };
    let mut best = StatusCode::BAD_GATEWAY.into_response();
    while let Some(answer) = answers.next().await {
        best = std::cmp::max_by_key(best, answer.into_response(), rank);
        if best.status().is_success() && !is_metadata {
            break;
        }
    }
    best
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    /// The status and the time of the choice among such answers. The status 0 never comes.
    async fn chosen(answers: &[(u16, u64)], is_metadata: bool) -> (u16, String) {
        let answer = |(code, sent): &(u16, u64)| match StatusCode::from_u16(*code) {
            Ok(code) if code.is_server_error() => ready(Err((code, String::new()))).boxed(),
            Ok(code) => ready(Ok((code, [(SENT, sent.to_string())]).into_response())).boxed(),
            Err(_) => pending().boxed(),
        };
        let best = choose(answers.iter().map(answer).collect(), is_metadata).await;
        let sent = best.headers().get(SENT).map(|it| it.to_str().unwrap().to_owned());
        (best.status().as_u16(), sent.unwrap_or_default())
    }

    #[tokio::test]
    async fn metadata_are_those_of_the_last_upload_and_other_files_wait_for_no_coordinator() {
        assert_eq!(
            chosen(&[(200, 9), (502, 0), (200, 10), (404, 0)], true).await,
            (200, "10".into())
        );
        assert_eq!(chosen(&[(200, 9), (404, 10)], true).await.0, 404, "a root of former keys");
        assert_eq!(chosen(&[(404, 4), (0, 0), (206, 3)], false).await, (206, "3".into()));
    }

    #[tokio::test]
    async fn a_busy_coordinator_is_not_taken_for_a_missing_file() {
        assert_eq!(chosen(&[(404, 0), (503, 0), (404, 0)], false).await.0, 503);
        assert_eq!(chosen(&[(404, 0), (502, 0)], false).await.0, 404);
    }
}
