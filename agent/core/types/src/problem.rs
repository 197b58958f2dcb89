//! A problem: why a part of the node differs from its desired state.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Why a part of the node differs from its desired state, as text for people.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, utoipa::ToSchema,
)]
#[schema(as = Reason)]
pub struct Problem {
    /// The object with the problem: a link, an address, a unit. The health check after an upgrade compares these names
    /// with those of the old release, so they must not change.
    pub object: String,
    /// What is wrong, and what helps.
    pub reason: String,
}

/// Makes a problem.
pub fn problem(object: &str, reason: String) -> Problem {
    Problem { object: object.into(), reason }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.object, self.reason)
    }
}

/// The urgency of a problem, the highest first.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    schemars::JsonSchema,
    utoipa::ToSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Urgency {
    /// Something does not work.
    Outage,
    /// Everything that the cluster needs works, and a further failure may be an outage.
    Risk,
    /// It becomes a problem later.
    Later,
}

impl fmt::Display for Urgency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
