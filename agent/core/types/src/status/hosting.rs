//! The VMs that run on a node, and the memory that is free for others.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::names::size;
use crate::networks::functions::Counts;
use crate::vms::features::Features;

/// The memory that QEMU needs in addition to the VM's own, in bytes: tables, caches, video and threads, rounded up.
pub const OVERHEAD: u64 = 256 << 20;

/// The version of a machine type of QEMU, such as (10, 0).
pub type MachineVersion = (u16, u16);

/// The capacity of a node for VMs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hosting {
    /// The number of CPUs that VMs may use.
    pub cpus: usize,
    /// The memory that is free for further VMs, in bytes.
    pub room: u64,
    /// The memory that its VMs take beyond what it has for them, in bytes.
    #[serde(default, skip_serializing_if = "crate::vms::is_default")]
    pub deficit: u64,
    /// The version of QEMU, as a number from `virConnectGetVersion`.
    pub qemu: u32,
    /// The oldest machine type that this QEMU has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_machine: Option<MachineVersion>,
    /// The node's processor with all its features. Processors with the same text are equal for a VM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub processor: Option<String>,
    /// The CPU features that VMs can have here; empty: they are unknown, or the node runs no VMs.
    #[serde(default, skip_serializing_if = "Features::is_empty")]
    pub features: Features,
    /// Why the node has no KVM, unless the cluster file allows emulation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub without_kvm: Option<String>,
    /// The common CPU features of the cluster that the node lacks. Only its report in the records has them.
    #[serde(default, skip_serializing_if = "Features::is_empty")]
    pub missing_features: Features,
    /// The virtual functions of its trunks, in use or not.
    #[serde(default, skip_serializing_if = "Counts::is_empty")]
    pub functions: Counts,
    /// The running VMs, by UUID.
    #[serde(rename = "machines", default, skip_serializing_if = "BTreeMap::is_empty")]
    pub vms: BTreeMap<String, Vm>,
}

/// A running VM.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vm {
    /// The name of the VM.
    pub name: String,
    /// Its memory, in bytes.
    pub memory: u64,
    /// The number of its CPUs.
    pub cpus: usize,
    /// Whether its CPU has the model and all features of the node's processor (`host-passthrough`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub passthrough: bool,
    /// The CPU features of its node that it does not have; `None`: its CPU has no model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub without: Option<Features>,
    /// The virtual functions that it has.
    #[serde(default, skip_serializing_if = "Counts::is_empty")]
    pub functions: Counts,
    /// Why it cannot be live-migrated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stuck: Option<String>,
    /// Whether it has a key for Ceph with which VMs no longer start.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub old_key: bool,
    /// Its machine type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<MachineVersion>,
}

/// The number of a VM's CPUs for each CPU of its node, at most. VMs share the CPUs of their node.
const SHARED: usize = 4;

impl Hosting {
    /// Whether the node gets no VMs because it lacks KVM or CPU features. Those that it has run on.
    pub fn is_unfit(&self) -> bool {
        self.without_kvm.is_some() || !self.missing_features.is_empty()
    }

    /// Whether a VM with this number of CPUs can run here. With more than [`Hosting::cpus`], it never gets all of them at
    /// the same time, but a small node can still run a usual VM.
    pub fn can_run(&self, cpus: usize) -> bool {
        cpus <= self.cpus.saturating_mul(SHARED)
    }

    /// Whether this QEMU still has the machine type of a running VM; true if that is unknown.
    pub fn has_machine_type(&self, vm: &Vm) -> bool {
        vm.machine.is_none() || self.oldest_machine <= vm.machine
    }

    /// Whether a VM with `host-passthrough` can move between the two nodes.
    pub fn has_same_processor(&self, other: &Self) -> bool {
        self.processor.is_some() && self.processor == other.processor
    }

    /// The CPU features of a VM on this node that the other node lacks. Empty if it has all, or if that is unknown.
    pub fn missing_features(&self, vm: &Vm, other: &Self) -> Features {
        match &vm.without {
            Some(unused) if !other.features.is_empty() && other.features != self.features => {
                self.features.without(unused).without(&other.features)
            }
            _ => Features::default(),
        }
    }
}

impl Vm {
    /// The memory that the VM takes on a node, in bytes.
    pub fn takes(&self) -> u64 {
        self.memory.saturating_add(OVERHEAD)
    }
}

impl fmt::Display for Hosting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of memory free for VMs, {} CPUs", size(self.room), self.cpus)
    }
}
