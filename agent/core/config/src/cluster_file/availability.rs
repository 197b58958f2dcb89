//! The settings of high availability.

use serde::{Deserialize, Serialize};
use trilith_types::names::Period;

/// Whether and when silent nodes are fenced and restarted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Policy {
    /// Whether VMs need a lease, and silent nodes are fenced.
    pub fencing: bool,
    /// The silence after which a node is fenced without proof of its end.
    pub fence_after: Period,
    /// The longest silence of a server that restarts.
    pub boot_time: Period,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            fencing: true,
            fence_after: Period::seconds(60),
            boot_time: Period::seconds(15 * 60),
        }
    }
}
