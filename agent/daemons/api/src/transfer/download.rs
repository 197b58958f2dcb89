//! Sends the content of a volume, raw or as extents.

use std::io;
use std::sync::Arc;

use axum::body::Body;
use axum::http::HeaderMap;
use axum::http::header::{ACCEPT, CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use futures_util::stream::try_unfold;
use futures_util::{StreamExt as _, TryStreamExt as _};
use tracing::warn;
use trilith_protocol::volumes::extents;

use crate::access::refused;
use crate::api::Shared;
use crate::door::Client;
use crate::failure::Failure;
use crate::programs::Export;
use crate::records::Records;

/// The answer with a volume of this size in bytes. It ends before the last byte as soon as `is_unchanged` is false for the
/// records, or the client has lost its rights.
pub(crate) fn answer(
    (api, client): (Shared, Client),
    request: &HeaderMap,
    (volume, size): (String, u64),
    is_unchanged: impl Fn(&Records) -> bool + Send + 'static,
) -> Result<Response, Failure> {
    let claim = api.exports.claim(&trilith_host::uuid(), client.name());
    let claim =
        claim.map_err(|_| Failure::away("this node is sending other disks: try again later"))?;
    let is_sparse = request.get(ACCEPT).is_some_and(|it| it == extents::MEDIA_TYPE);
    let export =
        Export::start(&volume, is_sparse).map_err(|error| Failure::internal(error.to_string()))?;
    let shared = Arc::clone(&api);
    // Each piece is checked after it was read, because a change is in the records before it reaches the volume.
    let pieces = try_unfold(export, Export::next).map_err(io::Error::other).map(move |piece| {
        let _held = &claim;
        let is_valid = shared.records().is_ok_and(|records| is_unchanged(&records));
        if is_valid { piece } else { Err(io::Error::other("its record has changed")) }
    });
    let pieces =
        pieces.inspect_err(move |error| warn!("the export of {volume} has ended: {error}"));
    let body = Body::from_stream(pieces.take_until(async move { refused(&api, &client).await }));
    if is_sparse {
        let size = [(extents::SIZE, size.to_string())];
        return Ok(([(CONTENT_TYPE, extents::MEDIA_TYPE)], size, body).into_response());
    }
    let headers =
        [(CONTENT_TYPE, "application/octet-stream".to_owned()), (CONTENT_LENGTH, size.to_string())];
    Ok((headers, body).into_response())
}
