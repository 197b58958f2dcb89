//! The stored types of VMs, images and volumes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use trilith_protocol::drain::Progress;
use trilith_protocol::volumes::snapshots::Snapshot;
use trilith_types::names::{
    INSTEAD, ImageName, NodeId, NodeName, Sha256, SshKey, TemplateName, VmId, VmName,
};
use trilith_types::status::hosting::Hosting;
use trilith_types::vms::features::Features;
use trilith_types::vms::live::Control;
use trilith_types::vms::{Attached, Power, Seen, Spec, is_default};
use utoipa::ToSchema;

use super::replicas::Replicated;
use crate::records::format::{self, FORMAT};
use disks::Work;
use moves::Moving;
use snapshots::{Operation, Results, Temporary};

pub(crate) mod disks; // the work on a single disk
pub(crate) mod moves; // requests for moves
pub(crate) mod snapshots; // requests for snapshots
pub(crate) mod tasks; // tasks
pub(crate) mod volume; // volumes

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
    pub targets: Targets,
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
    pub moving: Option<Moving>,
    /// The operation with a snapshot that is under way, or the last one if it has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<Operation>,
    /// Its snapshots that the controller deletes after their use.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub temporary: Vec<Temporary>,
    /// The state of the file systems in its snapshots. It has an entry of its own, which the controller adds for its decisions.
    #[serde(skip)]
    pub freezes: Results,
    /// When the last scheduled snapshot was due, in seconds since 1970-01-01 UTC; 0: there was none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scheduled: u64,
    /// Why the last change could not be carried out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// Notes of the controller; a new VM has none.
    #[serde(default, skip_serializing_if = "History::is_empty")]
    pub history: History,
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
    pub replicated: Option<Replicated>,
    /// The operation with one of its disks that is under way, or the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub disk_work: Option<Box<Work>>,
    /// Whether it needs the label `trilith.router` to be a router of the nodes. Missing: it was created before all nodes had format 14.
    #[serde(default, skip_serializing_if = "is_default")]
    pub confined: bool,
}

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
    pub snapshot: Option<Snapshot>,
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
            targets: Targets::default(),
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
            history: History::default(),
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
    pub usage: Option<Usage>,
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
    /// The VMs that it migrates, or will once these nodes are among their [`crate::records::stored::vms::Targets`].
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
    pub stopping: Option<crate::records::stored::shutdown::Stopping>,
    /// Whether it has the upstream network.
    #[serde(default, skip_serializing_if = "trilith_types::vms::is_default")]
    #[schema(value_type = Object)]
    pub upstream: crate::records::stored::upstream::Upstream,
    /// The state of its keeper; `None`: its release has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub keeper: Option<trilith_protocol::keeper::Status>,
    /// Its server, by which its BMC is recognised.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(value_type = Object)]
    pub server: crate::records::stored::fencing::Server,
    /// The state of the networks of its VMs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub networks: trilith_types::networks::catalog::Report,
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
            upstream: crate::records::stored::upstream::Upstream::default(),
            keeper: Some(trilith_protocol::keeper::Status {
                fencing_off,
                ..trilith_protocol::keeper::Status::default()
            }),
            networks: trilith_types::networks::catalog::Report::default(),
            ..self
        })
    }

    /// Whether the node has no VMs, and can start none.
    pub fn is_unusable(&self) -> bool {
        self.hosting.is_none() && self.vms.is_empty()
    }
}

/// A wrong value in a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Fault {
    /// The place of the value, as a JSON pointer (RFC 6901).
    pub pointer: String,
    /// What is wrong.
    pub reason: String,
    /// What to write instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instead: Option<String>,
}

impl Fault {
    /// A wrong value. The reason may end with the text to write instead, as the messages of [`trilith_types::names`] do.
    pub fn new(pointer: impl Into<String>, reason: impl Into<String>) -> Self {
        let (pointer, reason) = (pointer.into(), reason.into());
        match reason.split_once(INSTEAD) {
            Some((rule, instead)) => {
                Self { pointer, reason: rule.to_owned(), instead: Some(instead.to_owned()) }
            }
            None => Self { pointer, reason, instead: None },
        }
    }
}

/// The CPU features that VMs get.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Common {
    /// The features for each vendor. No VM moves between vendors while it runs.
    pub vendors: BTreeMap<String, Features>,
}

impl Common {
    /// The features that all of these nodes have.
    pub(crate) fn of<'a>(nodes: impl Iterator<Item = &'a NodeVms>) -> Self {
        let mut vendors: BTreeMap<String, Features> = BTreeMap::new();
        for NodeVms { features, .. } in nodes {
            let Some(vendor) = features.vendor() else { continue };
            let shared = vendors.entry(vendor.to_owned()).or_insert_with(|| features.clone());
            *shared = shared.without(&shared.without(features));
        }
        Self { vendors }
    }

    fn for_node(&self, own: &Features) -> Option<&Features> {
        self.vendors.get(own.vendor()?)
    }

    /// The features of a node that its VMs do not get; `None`: none are stored for its vendor.
    pub fn hidden(&self, own: &Features) -> Option<Features> {
        self.for_node(own).map(|common| own.without(common))
    }

    /// Completes the report of a node, and returns the features that it offers: none, if they are those of an emulator that
    /// may run no VM. `has_older`: whether any node runs a release without `vms.emulation`. Such a node refuses a cluster
    /// file with that key, so emulation is allowed until the end of the rollout.
    pub fn assess(&self, hosting: &mut Hosting, has_older: impl FnOnce() -> bool) -> Features {
        hosting.without_kvm.take_if(|_| has_older());
        let is_offered = hosting.without_kvm.is_none();
        let offered = if is_offered { hosting.features.clone() } else { Features::default() };
        hosting.missing_features = self.missing(&offered);
        offered
    }

    pub(crate) fn missing(&self, own: &Features) -> Features {
        self.for_node(own).map_or_default(|common| common.without(own))
    }
}

/// Seconds after which a VM is switched off whose OS does not react to the request to shut down.
pub const PATIENCE: u64 = trilith_types::vms::SHUTDOWN_TIMEOUT;

/// Notes of the controller about a VM.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct History {
    /// The last request to shut down, as long as the VM may still react to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop: Option<Stop>,
    /// Number of failures in a row: crashes, failed starts, and volumes that could not be created or removed.
    pub failures: u32,
    /// Time of the last failure, in seconds since 1970-01-01 UTC.
    pub failed: u64,
    /// The last failure as text for people; `None`: a person need not act yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl History {
    /// Whether there is nothing to note.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The history with only the request to shut down.
    pub(crate) fn without_failures(&self) -> Self {
        Self { stop: self.stop.clone(), ..Self::default() }
    }
}

/// A request to shut down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Stop {
    /// Time at which the request has reached the VM, in seconds since 1970-01-01 UTC; `None`: not yet.
    pub since: Option<u64>,
    /// Seconds until the VM is switched off if its OS does not react; `None`: it is never switched off.
    pub limit: Option<u64>,
    /// Whether the VM starts again afterwards.
    pub restart: bool,
}

impl Default for Stop {
    fn default() -> Self {
        Self { since: None, limit: Some(PATIENCE), restart: false }
    }
}

/// The number of the last rollout whose [`repairs`] are complete.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repaired(pub u64);

/// The change of that use from which a node reports it.
pub(crate) const STEP: u64 = 10;
/// The smallest demand of a VM whose move would relieve its node.
pub(crate) const NOTABLE: u64 = 25;

/// The use of a node's CPUs by its present VMs in the last ten minutes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The CPU time of all VMs.
    pub used: u64,
    /// If VMs have waited in each minute: the time that each busy one got or waited for, by its name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub waiting: BTreeMap<String, u64>,
}

impl Usage {
    /// Whether the difference is not worth a new report.
    pub(crate) fn resembles(&self, other: &Self, cpus: u64) -> bool {
        let is_near = |name: &String| {
            let [old, new] = [self, other].map(|it| it.waiting.get(name).copied().unwrap_or(0));
            old.abs_diff(new) <= (old / 4).max(2 * NOTABLE)
        };
        self.used.abs_diff(other.used) < STEP * cpus
            && self.waiting.is_empty() == other.waiting.is_empty()
            && self.waiting.keys().chain(other.waiting.keys()).all(is_near)
    }
}

/// The measures that are in force.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Measures {
    /// The OSDs whose flag `noout` is set here, or is about to be.
    pub held: BTreeSet<u64>,
    /// The VMs that were suspended here, each with the number of its start.
    pub paused: BTreeMap<VmId, u64>,
}

impl Measures {
    /// Whether a VM is suspended because a pool is full.
    pub fn pauses(&self, vm: &Vm) -> bool {
        vm.control.suspended
            && running_start(vm).is_some_and(|start| self.paused.get(&vm.id) == Some(&start))
    }
}

/// The number of the start of a VM that should run.
pub(crate) fn running_start(vm: &Vm) -> Option<u64> {
    vm.place.start.as_ref().filter(|_| vm.power == Power::On).map(|start| start.number)
}

/// The progress of the running rollbacks, in percent.
pub type Rollbacks = BTreeMap<VmId, u8>;

/// The other nodes that may have a QEMU of the present start.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Targets {
    /// The nodes.
    #[schema(value_type = Vec<u16>)]
    pub nodes: BTreeSet<NodeId>,
    /// The open question. No migration begins while there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub question: Option<Question>,
}

/// A question about the place of a VM, with a number that no earlier one had.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Question {
    /// To the VM's own node, after a move that has failed or was cancelled: does it still run there?
    Stayed(i64),
    /// To the targets, after the VM has disappeared from its own node: has it arrived?
    Arrived(i64),
}

/// The options in a template. cloud-init's user data is not among them, because it often has secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TemplateOptions {
    /// The description of the VMs.
    pub spec: Spec,
    /// Public SSH keys for the login.
    #[serde(default)]
    #[schema(value_type = Vec<String>)]
    pub ssh_keys: Vec<SshKey>,
}

/// The record of a template.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Template {
    /// The format of the record.
    pub format: u16,
    /// Its name.
    #[schema(value_type = String)]
    pub name: TemplateName,
    /// The options.
    pub options: TemplateOptions,
    /// When it was saved, in seconds since 1970-01-01 UTC.
    pub created: u64,
    /// The name of the operator or token that saved it.
    pub creator: String,
}
