//! Chooses the coordinator that sends the alerts.
//!
//! This needs no majority: the last coordinator must report that the others have failed. So each part of a split network has a
//! leader. When they meet, the one that has led a majority most recently stays.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_types::names::NodeId;

/// The position of a coordinator.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Standing {
    /// Whether it leads.
    pub leads: bool,
    /// The number of updates that its ledger has got from leaders with a majority.
    pub version: u64,
}

/// The next step of a coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Choice {
    /// Lead, with the ledger of this coordinator.
    Lead(NodeId),
    /// Copy the state of this leader. A former leader hands its ledger over first.
    Follow(NodeId),
    /// Another coordinator is about to lead.
    Wait,
}

/// Chooses for the coordinator `own`. `all`: the coordinators that answer, with this one.
pub fn choose(own: NodeId, all: &BTreeMap<NodeId, Standing>) -> Choice {
    let best = all.iter().max_by_key(|(id, it)| (it.leads, it.version, Reverse(**id)));
    match best {
        Some((id, it)) if it.leads && *id != own => Choice::Follow(*id),
        Some((id, it)) if it.leads || all.keys().next() == Some(&own) => Choice::Lead(*id),
        _ => Choice::Wait,
    }
}
