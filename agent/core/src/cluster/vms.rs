//! VMs as objects of the cluster: their records, where they run, and what happens to them next.
//!
//! The records are in ZooKeeper ([`super::records`]). The API (`trilith-api`, on coordinators) creates and changes them as
//! people ask. The controller (`trilith-controller`, on the coordinator with the lock) makes volumes, chooses what
//! starts where, and removes what was deleted; [`decision::next`] decides all of that. On each node, the controller
//! writes the orders for the agent, which runs QEMU, and reports what the agent sees.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::cluster::drain::Progress;
use crate::types::names::{ImageName, NodeId, NodeName, Sha256, SshKey, VmId, VmName};
use crate::types::status::hosting::Hosting;
use crate::types::vms::features::Features;
use crate::types::vms::live::Control;
use crate::types::vms::{Attached, Power, Seen, Spec, is_default};

pub mod api; // requests and answers of the API
pub mod certificates; // Microsoft's certificates in the UEFI variables of a VM
pub mod changes; // the rules for changes that people request
pub mod cpus; // the common CPU features
pub mod decision; // what the controller does next
pub mod disks; // disks that move to another pool, or leave their VM
pub mod extents; // a disk without its holes
pub mod file; // the format of files for `trilith vm apply`
pub mod format; // records that older releases cannot handle
pub mod image_file; // the format of an uploaded disk image
pub mod moves; // requests to move VMs, and drained nodes
pub mod placement; // the node for each VM
pub mod pools; // the space in Ceph
pub mod seed; // the files with which cloud-init sets up a VM
pub mod snapshots; // snapshots of VMs
pub mod space; // keeps pools from filling up
pub mod stops; // the time for a shutdown
pub mod storage; // commands to the program that changes volumes
pub mod targets; // other nodes that may have a QEMU of a VM
pub mod tasks; // changes with their progress and results
pub mod templates; // saved options for new VMs
pub mod usage; // the space of each VM, and leftovers without a record
pub mod volume; // volumes that are no part of a VM

/// The format of new records. That of a VM can be higher: see [`mod@format`].
pub const FORMAT: u16 = 1;

/// The record of a VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Vm {
    /// The format of the record.
    pub format: u16,
    /// Its ID.
    #[schema(value_type = String)]
    pub id: VmId,
    /// Its name.
    #[schema(value_type = String)]
    pub name: VmName,
    /// Its description.
    pub spec: Spec,
    /// What it should do.
    pub power: Power,
    /// The node on which it runs or will start.
    pub place: Place,
    /// The other nodes that may have a QEMU of it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub targets: targets::Targets,
    /// Progress of its volumes.
    pub volumes: Volumes,
    /// Whether its UEFI variables must be replaced when its volumes are prepared, because Secure Boot was switched.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stale_variables: bool,
    /// The volumes that are attached to it. No other record of a VM has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub attached: Vec<Attached>,
    /// When it was created, in seconds since 1970-01-01 UTC.
    pub created: u64,
    /// The name of the operator or token that created it.
    pub creator: String,
    /// The request to move it to another node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moving: Option<moves::Moving>,
    /// The operation with a snapshot that is under way, or the last one if it has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<snapshots::Operation>,
    /// Its snapshots that the controller deletes after their use.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub temporary: Vec<snapshots::temporary::Temporary>,
    /// The state of the file systems in its snapshots. It has an entry of its own, which the controller adds for its decisions.
    #[serde(skip)]
    pub freezes: snapshots::freezes::Results,
    /// When the last scheduled snapshot was due, in seconds since 1970-01-01 UTC; 0: there was none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scheduled: u64,
    /// Why the last change could not be carried out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// Notes of the controller; a new VM has none.
    #[serde(default, skip_serializing_if = "decision::History::is_empty")]
    pub history: decision::History,
    /// Requests to it while it runs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub control: Control,
    /// The VM that it is a clone of, until its volumes exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
    /// The time until which a deleted VM stays in the trash, in seconds since 1970-01-01 UTC. [`PURGED`]: its removal may
    /// have begun. A VM with this field has no entry in `names`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept_until: Option<u64>,
    /// The public SSH keys for the metadata service, if it was created with a port.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub keys: Vec<SshKey>,
    /// Whether the controller has yet to add Microsoft's certificates of 2023 to its UEFI variables.
    #[serde(default, skip_serializing_if = "is_default")]
    pub enrolls: bool,
    /// Its permission to start, if it has a replica in another cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicated: Option<super::replicas::Replicated>,
    /// The operation with one of its disks that is under way, or the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub disk_work: Option<Box<disks::Work>>,
    /// Whether it needs the label `trilith.router` to be a router of the nodes. Missing: it was created before all nodes had format 14.
    #[serde(default, skip_serializing_if = "is_default")]
    pub confined: bool,
}

/// The value of [`Vm::kept_until`] from which on a VM cannot be restored.
pub const PURGED: u64 = 0;

/// The VM from which a clone gets its volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Origin {
    /// Its ID.
    #[schema(value_type = String)]
    pub vm: VmId,
    /// The number of its disks.
    pub disks: usize,
    /// The snapshot that the clone copies; missing: the VM is off, and both share their blocks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<snapshots::Snapshot>,
}

impl Vm {
    /// A new VM that should run on this node, without creator and time.
    pub fn new(id: VmId, name: VmName, spec: Spec, node: NodeId) -> Self {
        Self {
            format: FORMAT,
            id,
            name,
            spec,
            power: Power::On,
            place: Place { node, start: None, starts: 0 },
            targets: targets::Targets::default(),
            volumes: Volumes::Wanted,
            stale_variables: false,
            attached: Vec::new(),
            created: 0,
            creator: String::new(),
            moving: None,
            snapshot: None,
            temporary: Vec::new(),
            freezes: Vec::new(),
            scheduled: 0,
            problem: None,
            history: decision::History::default(),
            control: Control::default(),
            origin: None,
            kept_until: None,
            keys: Vec::new(),
            enrolls: false,
            replicated: None,
            disk_work: None,
            confined: false,
        }
    }

    /// Whether it is in the trash: it was deleted, its QEMU has ended, and its name is free.
    pub fn is_in_trash(&self) -> bool {
        self.kept_until.is_some() && self.place.start.is_none()
    }

    /// Whether it stands still when its node has no lease, so that it can start elsewhere. The frames of a device of the
    /// node or of a virtual function pass no filter.
    pub fn is_protected(&self) -> bool {
        self.spec.ha && self.spec.devices.is_empty() && self.spec.functions().next().is_none()
    }

    /// Whether it is off, and no node may start it.
    pub fn is_off(&self) -> bool {
        self.place.start.is_none() && self.power != Power::On
    }
}

/// The node of a VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Place {
    /// The node.
    #[schema(value_type = u16)]
    pub node: NodeId,
    /// The start that this node may carry out; `None`: the VM is off, and no node may start it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<Start>,
    /// The number of the last start.
    #[serde(default)]
    pub starts: u64,
}

impl Place {
    /// Whether the start with this number is over, so that no node may have a QEMU of it.
    pub fn is_over(&self, start: u64) -> bool {
        start < self.starts || (start == self.starts && self.start.is_none())
    }
}

/// Permission to start a VM once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Start {
    /// The kernel's ID of the boot of the node in which it may start. After a restart of the node, QEMU is certainly
    /// gone, and the controller gives a new permission.
    pub boot: String,
    /// Its number, [`Place::starts`].
    pub number: u64,
}

/// Progress of a VM's volumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Volumes {
    /// The controller will create them.
    Wanted,
    /// All exist.
    Ready,
    /// The VM was deleted: the controller removes them once QEMU has ended, and then the record.
    Deleted,
}

/// The record of an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Image {
    /// The format of the record.
    pub format: u16,
    /// Its name.
    #[schema(value_type = String)]
    pub name: ImageName,
    /// The size of a disk with this image in bytes.
    pub size: u64,
    /// SHA-256 of the file that was added, or of the raw disk of a VM.
    #[schema(value_type = String)]
    pub sha256: Sha256,
    /// When it was added, in seconds since 1970-01-01 UTC.
    pub created: u64,
    /// The name of the operator or token that added it.
    pub creator: String,
    /// A digest of the entry with which `trilith vm apply` has added it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub source: Option<Sha256>,
}

/// What a node reports about its VMs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeVms {
    /// The newest format of a VM's record that it can handle; 0 from releases that know only the first one.
    #[serde(default)]
    pub format: u16,
    /// Whether its release has yet to pass the health check, so that it may return to the former one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub on_trial: bool,
    /// Its short name.
    #[schema(value_type = String)]
    pub name: NodeName,
    /// The kernel's ID of its boot.
    pub boot: String,
    /// Its capacity, and all VMs that run there, also those without a record; `None`: libvirt does not answer.
    #[schema(value_type = Option<Object>)]
    pub hosting: Option<Hosting>,
    /// The CPU features that VMs can have there. They stay on record while libvirt does not answer.
    #[serde(default, skip_serializing_if = "Features::is_empty")]
    #[schema(value_type = String)]
    pub features: Features,
    /// The use of its CPUs in the last hour, in per cent.
    #[serde(default)]
    pub load: u8,
    /// The recent use of its CPUs by VMs; `None`: it has no VMs, or no new measurement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub usage: Option<placement::balance::usage::Usage>,
    /// Why its controller begins no automatic move, beyond what the records tell. It counts only while the node has the lock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balancing_waits: Option<String>,
    /// The VMs that its agent has started in this boot, or that have moved here.
    #[schema(value_type = BTreeMap<String, Seen>)]
    pub vms: BTreeMap<VmId, Seen>,
    /// The progress of the VMs that move away because people have requested it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, Progress>)]
    pub moving: BTreeMap<VmId, Progress>,
    /// The VMs that it migrates, or will once these nodes are among their [`targets::Targets`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, u16>)]
    pub leaving: BTreeMap<VmId, NodeId>,
    /// The starts of VMs on any node whose ports this coordinator has found open.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, u64>)]
    pub ready: BTreeMap<VmId, u64>,
    /// Its shutdown, if that has begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub stopping: Option<super::shutdown::Stopping>,
    /// Whether it has the upstream network.
    #[serde(default, skip_serializing_if = "crate::types::vms::is_default")]
    #[schema(value_type = Object)]
    pub upstream: super::upstream::Upstream,
    /// The state of its keeper; `None`: its release has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub keeper: Option<super::keeper::Status>,
    /// Its server, by which its BMC is recognised.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(value_type = Object)]
    pub server: super::fencing::bmc::Server,
    /// The state of the networks of its VMs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub networks: crate::types::networks::catalog::Report,
}

impl NodeVms {
    /// The report that replaces this one in a later boot in which libvirt has never answered. Such a node has no VM of the
    /// cluster: none starts or arrives before the boot is on record. `None`: this report is from that boot, or the node has
    /// never reported.
    pub fn without_libvirt(self, boot: String) -> Option<Self> {
        let fencing_off = self.keeper.as_ref().is_some_and(|it| it.fencing_off);
        (self.boot != boot && !self.boot.is_empty()).then(|| Self {
            format: format::NEWEST,
            boot,
            hosting: None,
            load: 0,
            usage: None,
            balancing_waits: None,
            vms: BTreeMap::new(),
            moving: BTreeMap::new(),
            leaving: BTreeMap::new(),
            ready: BTreeMap::new(),
            stopping: None,
            upstream: super::upstream::Upstream::default(),
            keeper: Some(super::keeper::Status { fencing_off, ..super::keeper::Status::default() }),
            networks: crate::types::networks::catalog::Report::default(),
            ..self
        })
    }

    /// Whether the node has no VMs, and can start none.
    pub fn is_unusable(&self) -> bool {
        self.hosting.is_none() && self.vms.is_empty()
    }
}
