//! The orders of the controller for the agent of its node.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::features::Features;
use super::live::{Control, MirrorOrder};
use super::{Attached, Power, Spec, is_default};
use crate::names::{VmId, VmName};

/// The file in which `trilith-controller` writes the [`Orders`] for the agent of its node, in JSON.
pub const ORDERS: &str = "/run/trilith-controller/vms.json";

/// The VMs that a node should run, for its agent. Only an agent starts QEMU, and only for an order with its own boot ID.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Orders {
    /// The kernel's ID of the boot of this node that the orders are for.
    pub boot: String,
    /// The VMs whose place is this node.
    pub vms: BTreeMap<VmId, Order>,
    /// The CPU features of this node that VMs start without, because other nodes lack them.
    #[serde(default, skip_serializing_if = "Features::is_empty")]
    pub hidden: Features,
    /// The VMs whose state on this node the controller asks for.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inquiries: BTreeMap<VmId, Inquiry>,
    /// The starts whose QEMU on this node must end: they are over, or have stayed on another node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub outdated: BTreeMap<VmId, u64>,
    /// Whether the node shuts down: a start that has not begun is reported as stopped.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_closed: bool,
}

/// The request to report a VM from a new observation, even if the node does not have it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inquiry {
    /// The number of its start.
    pub start: u64,
    /// The value for [`super::live::Live::answered`].
    pub number: i64,
}

/// A VM that a node should run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// Its name.
    pub name: VmName,
    /// The number of this start. Each start of the VM has a higher number than the one before, on any node. An agent
    /// starts each number at most once, so a VM that has ended stays off until the controller decides otherwise.
    pub start: u64,
    /// What it should do.
    pub power: Power,
    /// Its description.
    pub spec: Spec,
    /// The volumes that it should have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub attached: Vec<Attached>,
    /// Requests to the running VM.
    #[serde(default, skip_serializing_if = "is_default")]
    pub control: Control,
    /// The snapshot that waits until the file systems of the VM are frozen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub freeze: Option<String>,
    /// The disk that moves to another pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirror: Option<MirrorOrder>,
}
