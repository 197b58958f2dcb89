//! People whose certificates are revoked. The authority's certificates have no list of their own for this, so the cluster
//! refuses all certificates with the name of such a person.

pub use crate::records::stored::access::RevokedOperator;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The file in which `trilith-controller` writes the names of all revoked operators for the agent of its node: a list in
/// JSON.
pub const FILE: &str = "/run/trilith-controller/revoked.json";

/// A list of people whose certificates are revoked, sorted by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RevokedList {
    /// The people.
    pub operators: Vec<RevokedOperator>,
}
