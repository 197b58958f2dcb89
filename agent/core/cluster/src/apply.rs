//! A changed cluster file comes to running nodes (`trilith apply`): what changes on each node, in which order the nodes
//! get their new bundles, and which changes are refused.
//!
//! A node tries a new bundle for a limited time. It keeps it only if it still reaches the other
//! nodes and its gateway ([`trilith_node::reach`]), and if the operator, who needs a new connection
//! for this, tells it to. A node that does not answer gets its bundle from the coordinators when it
//! returns ([`pending`]).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_config::bundle::Bundle;
use trilith_config::recovery::Label;
use trilith_protocol::configuration::TakenBack;
use trilith_types::names::NodeId;
use trilith_types::status::{NodeStatus, Recovery};

pub mod coordinators; // the list of coordinators changes one node at a time
mod difference; // what changes on one node
pub mod losses; // changes that need a confirmation
pub mod pending; // bundles of nodes that did not answer
mod refusals; // changes that would lose a quorum or data
pub mod replacement; // the conditions for replacing the secrets of a lost server
mod settled; // whether a node works as well as before
mod stages; // the order of the nodes
pub mod stranded; // nodes that VMs depend on
pub mod survival; // a minority of the coordinators continues alone
#[cfg(test)]
mod tests;

pub use difference::{Difference, Effect};
pub use refusals::{refusals, staged_bgp_password};
pub use settled::unsettled;
pub use stages::{Stage, stages};

/// The nodes whose agents answer, with their status.
pub type Alive<'a> = BTreeMap<NodeId, &'a NodeStatus>;

/// The configuration that a node has in force.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configuration {
    /// The node's ID.
    pub node: NodeId,
    /// The edition of the bundle ([`trilith_config::edition::Edition`]).
    pub edition: String,
    /// The text of the cluster file.
    pub cluster_file: String,
    /// The fingerprint of the node's secrets ([`trilith_config::secrets::NodeSecrets::fingerprint`]).
    pub secrets: String,
    /// The fingerprint of the random password of BGP; `None` from earlier releases.
    #[serde(default)]
    pub bgp: Option<String>,
    /// Whether the node tries this bundle and will return to the one before unless it is kept.
    #[serde(default)]
    pub on_trial: bool,
    /// The bundle that the node has taken back last, since its agent started.
    #[serde(default)]
    pub taken_back: Option<TakenBack>,
    /// The newest [format](crate::records::format) that the node knows; 0: one before the eleventh.
    #[serde(default)]
    pub format: u16,
    /// The label of the node's recovery kit.
    #[serde(default)]
    pub recovery: Option<Label>,
}

impl Configuration {
    /// Whether the node is known to have another password of BGP than the one with this fingerprint.
    pub fn lacks_bgp(&self, fingerprint: &str) -> bool {
        self.bgp.as_ref().is_some_and(|it| it != fingerprint)
    }

    /// The state of the recovery code, as far as this node knows it.
    pub fn recovery_code(&self) -> Recovery {
        match &self.recovery {
            None => Recovery::Missing,
            Some(label) if label.confirmed => Recovery::Confirmed,
            Some(_) => Recovery::Unconfirmed,
        }
    }

    /// Whether the node needs a bundle for the kit with this label. Older releases do not report theirs.
    pub fn lacks_kit(&self, label: Option<&Label>) -> bool {
        self.format >= crate::records::format::FOURTEENTH && self.recovery.as_ref() != label
    }

    /// The configuration of a bundle, given its text.
    pub fn of(bundle: &Bundle, text: &str) -> Self {
        let cluster_file = trilith_config::bundle::peek(text).map(|(_, cluster)| cluster);
        Self {
            node: bundle.node,
            edition: bundle.edition.to_string(),
            cluster_file: cluster_file.unwrap_or_default(),
            secrets: bundle.secrets.fingerprint(),
            bgp: Some(bundle.secrets.bgp.fingerprint()),
            on_trial: false,
            taken_back: None,
            format: crate::records::format::NEWEST,
            recovery: bundle.secrets.recovery.as_ref().map(|kit| kit.label.clone()),
        }
    }
}
