//! The answer to a request that is refused or fails. PVC's clients expect a status and one message.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use trilith_types::names::BadValue;

/// Why a request has no other answer.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// It is refused, or has failed.
    #[error("{message}")]
    Refused {
        /// The status of the answer.
        status: StatusCode,
        /// What failed, why, and what to do.
        message: String,
    },
    /// The client must repeat it at this URL.
    #[error("only {0} can do this")]
    Elsewhere(String),
}

impl Failure {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self::Refused { status, message: message.into() }
    }

    /// The request is wrong.
    pub(crate) fn bad(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    /// There is no such thing.
    pub(crate) fn missing(what: &str, name: &str) -> Self {
        Self::new(StatusCode::NOT_FOUND, format!("there is no {what} {name:?}"))
    }

    /// The present state does not permit the request.
    pub(crate) fn conflict(message: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, message)
    }

    /// This node cannot answer at the moment, but others may.
    pub(crate) fn away(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }
}

impl From<BadValue> for Failure {
    fn from(BadValue(reason): BadValue) -> Self {
        Self::bad(reason)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let body = Json(crate::message(&self));
        match self {
            Self::Refused { status, .. } => (status, body).into_response(),
            Self::Elsewhere(url) => {
                (StatusCode::TEMPORARY_REDIRECT, [("location", url)], body).into_response()
            }
        }
    }
}
