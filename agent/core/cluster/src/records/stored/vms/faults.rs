//! The wrong values of a request.

use serde::{Deserialize, Serialize};
use trilith_types::names::INSTEAD;
use utoipa::ToSchema;

/// A wrong value in a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Fault {
    /// The place of the value, as a JSON pointer (RFC 6901).
    pub pointer: String,
    /// What is wrong.
    pub reason: String,
    /// What to write instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instead: Option<String>,
}

impl Fault {
    /// A wrong value. The reason may end with the text to write instead, as the messages of [`trilith_types::names`] do.
    pub fn new(pointer: impl Into<String>, reason: impl Into<String>) -> Self {
        let (pointer, reason) = (pointer.into(), reason.into());
        match reason.split_once(INSTEAD) {
            Some((rule, instead)) => {
                Self { pointer, reason: rule.to_owned(), instead: Some(instead.to_owned()) }
            }
            None => Self { pointer, reason, instead: None },
        }
    }
}
