//! The requests by which `trilith apply` offers a node bundle to an agent, and makes the agent keep it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use trilith_config::secrets::Secret;
use trilith_types::names::NodeId;

/// Path of a node's API for its configuration, for operators with an admin certificate: `GET`
/// returns [`Configuration`], `POST` takes an [`Offer`].
pub const PATH: &str = "/v1/configuration";
/// Path to keep an offered bundle. `POST` takes a [`Keep`].
pub const KEEP: &str = "/v1/configuration/keep";

/// Seconds in which an offered bundle must be kept. Afterwards the node returns to the bundle before.
pub const TRIAL: u64 = 45;

/// A bundle that a node has taken back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakenBack {
    /// Its edition.
    pub edition: String,
    /// Why the node did not keep it.
    pub why: String,
}

/// A new bundle for a node.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Offer {
    /// The text of the bundle.
    pub bundle: Secret,
    /// Seconds until the node uses it. Several nodes can so change at the same time.
    #[serde(default)]
    pub delay: u64,
    /// The nodes that have this configuration already, or get it at the same time. They are in the query of the request
    /// ([`Offer::path`]), because earlier releases refuse unknown keys in its body.
    #[serde(skip)]
    pub changed: BTreeSet<NodeId>,
}

/// The query of a request with an [`Offer`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct OfferQuery {
    /// The IDs of [`Offer::changed`], separated by commas.
    #[serde(default)]
    pub changed: String,
}

impl Offer {
    /// The path of the request, with its query.
    pub fn path(&self) -> String {
        let ids: Vec<String> = self.changed.iter().map(ToString::to_string).collect();
        format!("{PATH}?changed={}", ids.join(","))
    }

    /// Adds the values in the query of the request.
    #[must_use]
    pub fn with(self, query: &OfferQuery) -> Self {
        let numbers = query.changed.split(',').filter_map(|id| id.parse::<u16>().ok());
        let changed = numbers.filter_map(|id| NodeId::try_from(id).ok()).collect();
        Self { changed, ..self }
    }
}

/// The request to keep an offered bundle.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Keep {
    /// The edition of the bundle.
    pub edition: String,
}
