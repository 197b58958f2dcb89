//! The report of a node about its VMs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_protocol::drain::Progress;
use trilith_protocol::keeper::Status;
use trilith_types::names::{NodeId, NodeName, VmId};
use trilith_types::networks::catalog::Report;
use trilith_types::status::hosting::Hosting;
use trilith_types::vms::features::Features;
use trilith_types::vms::{Seen, is_default};
use utoipa::ToSchema;

use crate::records::format;
use crate::records::stored::fencing::Server;
use crate::records::stored::shutdown::Stopping;
use crate::records::stored::upstream::Upstream;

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
    pub stopping: Option<Stopping>,
    /// Whether it has the upstream network.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(value_type = Object)]
    pub upstream: Upstream,
    /// The state of its keeper; `None`: its release has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub keeper: Option<Status>,
    /// Its server, by which its BMC is recognised.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(value_type = Object)]
    pub server: Server,
    /// The state of the networks of its VMs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub networks: Report,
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
            upstream: Upstream::default(),
            keeper: Some(Status { fencing_off, ..Status::default() }),
            networks: Report::default(),
            ..self
        })
    }

    /// Whether the node has no VMs, and can start none.
    pub fn is_unusable(&self) -> bool {
        self.hosting.is_none() && self.vms.is_empty()
    }
}

/// The change of [`Usage::used`], for each CPU, from which a node reports it.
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
