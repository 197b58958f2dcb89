//! Requests to a running VM, and how far its node has carried them out. Both begin again with each start.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::is_default;
use crate::names::VolumeId;

/// Requests to a running VM. They are counted, so that a node carries out each one once.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Control {
    /// The number of changes of its hardware.
    pub changes: u64,
    /// The number of resets.
    pub resets: u64,
    /// Whether its CPUs stand still.
    pub suspended: bool,
    /// The source of its generation ID. It changes when its disks return to an earlier state, and outlasts its starts.
    #[serde(skip_serializing_if = "is_default")]
    pub generation: u64,
}

/// The requests that were carried out. libvirt stores this with the running VM, so it survives a restart of the agent
/// and moves with the VM.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Done {
    /// The last requests.
    pub control: Control,
    /// Why the last change of the hardware has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The last snapshot for which a request to freeze the file systems has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub freeze: Option<String>,
    /// Whether the file systems may still be frozen.
    pub frozen: bool,
    /// Whether they were frozen until that snapshot was complete; missing: this is not known yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held: Option<bool>,
    /// The boot of the node and the number of the QEMU process there that has got its virtual functions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plugged: Option<String>,
    /// The copy of a disk that moves to another pool.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub mirror: Option<Box<Mirror>>,
}

impl Done {
    /// Whether the VM must stay suspended, because its record may name another copy of a disk than QEMU uses.
    pub fn is_held(&self) -> bool {
        self.mirror.as_ref().is_some_and(|it| matches!(it.phase, Phase::Held | Phase::Switched))
    }
}

/// The request to copy a disk of a running VM, and to keep the copy equal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorOrder {
    /// The present volume.
    pub from: String,
    /// The new volume. No other request has it.
    pub to: String,
    /// Whether QEMU should change to the new volume.
    pub switches: bool,
}

/// The answer to a [`MirrorOrder`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    /// The new volume.
    pub to: String,
    /// The progress.
    pub phase: Phase,
}

/// The progress of a [`Mirror`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// QEMU copies the data.
    Begun,
    /// Both volumes are equal, and get each write.
    Ready,
    /// The VM is being suspended, and QEMU changes to the new volume.
    Held,
    /// QEMU uses the new volume. The VM is suspended, so both are still equal.
    Switched,
    /// QEMU keeps the present volume for good, for this reason.
    Failed(String),
}

/// Details of a running VM.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct Live {
    /// The requests that were carried out.
    #[serde(skip_serializing_if = "is_default")]
    pub done: Done,
    /// The number of the controller's question that was asked before this observation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answered: Option<i64>,
    /// Whether QEMU has paused it because a disk has failed.
    #[serde(skip_serializing_if = "is_default")]
    pub disk_error: bool,
    /// Whether QEMU's guest agent runs in it.
    #[serde(skip_serializing_if = "is_default")]
    pub agent: bool,
    /// The addresses of its network cards, as the guest agent reports them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub addresses: Vec<IpAddr>,
    /// Whether it should be off, and the request to shut down has reached it or keeps failing.
    #[serde(skip_serializing_if = "is_default")]
    pub asked: bool,
    /// Whether it should be off, and has written to a disk in the last 90 seconds.
    #[serde(skip_serializing_if = "is_default")]
    pub writes: bool,
    /// The IDs of the attached volumes that QEMU has open.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub volumes: Vec<VolumeId>,
    /// The copied part of a disk that moves to another pool, in per cent.
    #[serde(skip_serializing_if = "is_default")]
    pub mirrored: u8,
}
