//! A body whose rest is read after a refusal. Many clients read the answer only after they have sent everything, and would
//! see a broken connection instead of the reason.

use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use futures_util::StreamExt as _;
use http_body_util::BodyExt as _;
use tokio::time::timeout;
use trilith_host::task::spawn;

/// The longest time for the rest.
const LIMIT: Duration = Duration::from_mins(1);

/// A body that is read to its end when it is dropped.
struct Patient(Body);

impl Drop for Patient {
    fn drop(&mut self) {
        let rest = std::mem::take(&mut self.0).into_data_stream();
        spawn(timeout(LIMIT, rest.all(|data| async move { data.is_ok() })));
    }
}

/// The same body, whose unread rest is discarded without an error for the client. Only for identified clients.
pub(crate) fn patient(body: Body) -> Body {
    if body.is_end_stream() {
        return body;
    }
    let pieces = futures_util::stream::unfold(Patient(body), |mut it| async move {
        let frame = it.0.frame().await?;
        Some((frame.map(|frame| frame.into_data().unwrap_or_default()), it))
    });
    Body::from_stream(pieces.fuse())
}
