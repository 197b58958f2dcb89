//! The recovery kit: the operator's folder, encrypted and authenticated with keys that follow from the [recovery code](Code).
//!
//! Only `trilith` seals and opens a kit. For nodes it is opaque: they get it with their bundles, hand it to anybody who asks,
//! and copy it to the targets of backups. In a bundle it is a comment of the signed text, which agents of older releases ignore.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use trilith_types::names::NodeId;
use utoipa::ToSchema;

use super::cluster_file::Config;
use crate::edition::Edition;

mod code; // the recovery code, and its form on paper

pub use code::{BadCode, Code};

/// The beginning of the comment in a bundle.
const MARK: &str = "# recovery kit: ";
/// The number of nodes that have the kit, if the cluster has fewer coordinators.
const HOLDERS: usize = 3;

/// A sealed copy of the operator's folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = RecoveryKit)]
pub struct Kit {
    /// The edition of the bundles that it came with.
    #[schema(value_type = String)]
    pub edition: Edition,
    /// What a node reports about it.
    pub label: Label,
    /// The encrypted folder in base64. Only this field is authenticated.
    pub sealed: String,
}

/// The readable facts about a kit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = RecoveryKitLabel)]
pub struct Label {
    /// A keyed hash of the content, which shows whether the folder has changed.
    pub digest: String,
    /// Whether the owner has typed the code back.
    pub confirmed: bool,
}

impl Kit {
    /// The kit in JSON, on one line.
    pub fn text(&self) -> String {
        // Serializing plain values cannot fail.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// The line for a bundle.
    pub(super) fn comment(&self) -> String {
        format!("{MARK}{}\n", self.text())
    }

    /// Reads the kit from the comments at the beginning of a bundle.
    pub(super) fn of(body: &str) -> Option<Self> {
        let mut comments = body.lines().take_while(|line| line.starts_with('#'));
        serde_json::from_str(comments.find_map(|line| line.strip_prefix(MARK))?).ok()
    }
}

/// The nodes that get the kit: all coordinators, and other nodes until no single loss can take it.
pub fn holders(config: &Config) -> BTreeSet<NodeId> {
    let others = config.nodes.keys().filter(|id| !config.coordinators.contains(id));
    let others = others.take(HOLDERS.saturating_sub(config.coordinators.len()));
    config.coordinators.iter().chain(others).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_file::load;

    #[test]
    fn the_kit_survives_the_loss_of_the_only_coordinator() {
        let text = include_str!("../../../../tests/clusters/valid/eight.yaml");
        let mut config = load(text).unwrap();
        assert_eq!(holders(&config), config.coordinators);
        let last = *config.nodes.keys().next_back().unwrap();
        config.coordinators = [last].into();
        assert!(holders(&config).len() == 3 && holders(&config).contains(&last));
    }
}
