//! The order in which VMs start, as after a power failure.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::types::names::VmName;

/// The class of the VMs that start last.
pub const LAST_CLASS: u8 = 9;
/// The class of a VM for which none is given.
pub const USUAL_CLASS: u8 = 5;

/// The place of a VM among the VMs that should start at the same time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Startup {
    /// Its class, 0 to 9. VMs of a lower class start first, and get room first when a node has failed.
    #[schema(maximum = 9, default = 5)]
    pub class: u8,
    /// The names of the VMs that must be ready before it starts. It does not wait for VMs that are meant to be off.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub after: BTreeSet<VmName>,
    /// When it counts as ready itself.
    pub ready: Ready,
}

impl Default for Startup {
    fn default() -> Self {
        Self { class: USUAL_CLASS, after: BTreeSet::new(), ready: Ready::default() }
    }
}

/// The sign that a VM is ready.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Ready {
    /// QEMU runs.
    #[default]
    Running,
    /// QEMU's guest agent runs in it.
    Agent,
}
