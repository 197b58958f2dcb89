//! The results of `trilith cluster test`, with which a site tries its servers.
//!
//! A [`Line`] is `Copy` and has only numbers and fixed words. So a report cannot contain a name, an address or a secret.

use std::fmt;

use serde::Serialize;
use trilith_config::cluster_file::NetworkName;
use trilith_types::names::NodeId;

pub mod guest; // the test's own VM
pub mod probes; // measurements of the nodes, and their limits
#[cfg(test)]
mod tests;

/// The result of one check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Line {
    /// What was checked.
    pub check: Check,
    /// The node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// The network between the node and its peer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub network: Option<NetworkName>,
    /// The other node with the worst result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer: Option<NodeId>,
    /// The number of the OSD, or the position of the receiver or target among all, from 1 in the order of their names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub number: Option<u32>,
    /// The result.
    #[serde(flatten)]
    pub outcome: Outcome,
    /// The values from which the result follows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub measured: Option<Measured>,
}

/// The subject of a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Check {
    /// The agent of a node answers.
    Agent,
    /// VMs run under KVM.
    Kvm,
    /// The IOMMU is on.
    Iommu,
    /// A hardware watchdog runs.
    Watchdog,
    /// The clock agrees with the coordinators and the time servers.
    Clock,
    /// The latency of synchronous writes to `/var`.
    Var,
    /// The same for an OSD.
    Osd,
    /// Packets of the size of the MTU arrive.
    Mtu,
    /// The share of lost packets.
    Loss,
    /// The throughput to the next node.
    Throughput,
    /// The BMC and the outlets accept the login, and belong to the node.
    Bmc,
    /// A receiver of alerts accepts a test message.
    Receiver,
    /// A target for backups can be listed.
    Target,
    /// The VM starts.
    Start,
    /// The VM writes to its disk, and reads the data.
    Write,
    /// The VM moves to a node, and has its data there.
    Move,
    /// A rollback returns the data of a snapshot.
    Snapshot,
    /// The VM is backed up to a target.
    Backup,
    /// A copy from that backup starts, and has the data.
    Restore,
    /// All objects of the test are removed.
    Cleanup,
}

/// The three kinds of lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(tag = "result", content = "reason", rename_all = "kebab-case")]
pub enum Outcome {
    /// All is well.
    Passed,
    /// A person has to act.
    Failed(Fault),
    /// The check was not possible, or not needed.
    NotTested(Reason),
}

/// Why a check has failed. Its text says what to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the text of each variant documents it")]
pub enum Fault {
    #[error("the node does not answer: see `trilith status`")]
    Silent,
    #[error("VMs do not run under KVM: switch on VT-x or AMD-V (SVM) in the firmware")]
    NoKvm,
    #[error("VMs cannot get PCI devices: switch on VT-d or AMD-Vi (IOMMU) in the firmware")]
    NoIommu,
    #[error("no hardware watchdog resets the node if it hangs: switch one on in the firmware")]
    NoWatchdog,
    #[error("no time server answers: check `time.servers`, and that UDP port 123 is open")]
    NoTimeServer,
    #[error("the time servers have another time: compare them with `chronyc sources` on the node")]
    TimeServersDiffer,
    #[error("most coordinators do not confirm the clock: see `chronyc sources` on the node")]
    ClockDiffers,
    #[error("the write has failed: see `trilith node NODE disks` and the node's logs")]
    CannotWrite,
    #[error(
        "writes are too slow: check the disk, its cable and its controller, or use an SSD with power-loss protection"
    )]
    SlowWrites,
    #[error("a disk that the rules count has no OSD: see `trilith node NODE disks`")]
    NoOsd,
    #[error("the OSD is down: see `trilith node NODE disks`")]
    OsdDown,
    #[error("the other node answers no packet: check cables, VLANs and `trilith node NODE net`")]
    Unreachable,
    #[error(
        "only smaller packets arrive: raise the MTU on the switches between both nodes, or write a smaller `mtu`"
    )]
    LargePacketsLost,
    #[error(
        "packets are lost: check cables, transceivers, and the error counters of the switch ports"
    )]
    PacketsLost,
    #[error(
        "the link is too slow for Ceph and for moves: check that all ports run at 1 Gbit/s or more"
    )]
    SlowLink,
    #[error(
        "the cluster cannot switch the node off: correct `bmc` or `outlets` and their secrets, then run `trilith apply`"
    )]
    NoPowerControl,
    #[error(
        "the message was not delivered: correct `alerts.receivers`, then run `trilith alert test`"
    )]
    Undelivered,
    #[error("the target cannot be used: check the target, its free space and `backups.targets`")]
    TargetFails,
    #[error(
        "the cluster has not carried out the request: see `trilith status` and `trilith task list`"
    )]
    RequestFails,
    #[error(
        "the VM does not answer on its console: see `trilith logs` for errors of QEMU and Ceph"
    )]
    GuestSilent,
    #[error(
        "the VM does not read what it has written: keep real data off the cluster, and report this"
    )]
    WrongData,
    #[error(
        "objects of the test remain: run `trilith cluster test --cleanup` when `trilith status` is well"
    )]
    Remains,
}

/// Why a check was left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the text of each variant documents it")]
pub enum Reason {
    #[error("the node is a container")]
    Container,
    #[error("the node takes no VMs")]
    NoVms,
    #[error("it is off, and the node has no PCI devices for VMs")]
    IommuUnused,
    #[error("the cluster has no result yet: try again in a minute")]
    NotYet,
    #[error("/var is in memory")]
    InMemory,
    #[error("the cluster file has none")]
    NotConfigured,
    #[error("the nodes do not know it: run `trilith apply`")]
    NotApplied,
    #[error("there is no other node")]
    OneNode,
    #[error("the target is only read")]
    ReadOnly,
    #[error("the target is busy with another job")]
    Busy,
    #[error("the test's VM needs a BIOS, which arm64 does not have")]
    NoBios,
    #[error("it needs a check that has not passed")]
    Depends,
    #[error(
        "another test runs, or was killed: after its end, `trilith cluster test --cleanup` removes what it has left"
    )]
    SecondRun,
    #[error("the test was interrupted")]
    Interrupted,
}

/// A measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Measured {
    /// Synchronous writes.
    Latency {
        /// The median, in microseconds.
        median_us: u64,
        /// The slowest one, in microseconds.
        worst_us: u64,
    },
    /// The size of the largest packets that were sent.
    Size {
        /// Their length with the IP header.
        bytes: u16,
    },
    /// Echo requests.
    Loss {
        /// Their number.
        sent: u32,
        /// Those without a reply.
        lost: u32,
    },
    /// A throughput that the link has at least.
    Speed {
        /// Megabits per second, in both directions at once.
        mbit_per_s: u32,
    },
}

impl Line {
    /// A line about the whole cluster, without a measurement.
    pub fn new(check: Check, outcome: Outcome) -> Self {
        Self { check, node: None, network: None, peer: None, number: None, outcome, measured: None }
    }

    /// The same line about a node.
    #[must_use]
    pub fn on(self, node: NodeId) -> Self {
        Self { node: Some(node), ..self }
    }

    /// Whether a person has to act.
    pub fn has_failed(&self) -> bool {
        matches!(self.outcome, Outcome::Failed(_))
    }
}

impl Check {
    /// Its name for people.
    pub fn title(self) -> &'static str {
        match self {
            Self::Agent => "agent",
            Self::Kvm => "KVM",
            Self::Iommu => "IOMMU",
            Self::Watchdog => "watchdog",
            Self::Clock => "clock",
            Self::Var => "writes to /var",
            Self::Osd => "writes to OSD",
            Self::Mtu => "MTU",
            Self::Loss => "loss",
            Self::Throughput => "throughput",
            Self::Bmc => "BMC or outlets",
            Self::Receiver => "alert receiver",
            Self::Target => "backup target",
            Self::Start => "VM start",
            Self::Write => "VM write",
            Self::Move => "VM move",
            Self::Snapshot => "VM snapshot",
            Self::Backup => "VM backup",
            Self::Restore => "VM restore",
            Self::Cleanup => "cleanup",
        }
    }
}

impl Outcome {
    /// Its kind, and what to do or the reason.
    pub fn words(self) -> (&'static str, Option<String>) {
        match self {
            Self::Passed => ("passed", None),
            Self::Failed(fault) => ("FAILED", Some(fault.to_string())),
            Self::NotTested(reason) => ("not tested", Some(reason.to_string())),
        }
    }
}

impl fmt::Display for Measured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = |us: u64| format!("{}.{} ms", us / 1000, us % 1000 / 100);
        match *self {
            Self::Latency { median_us, worst_us } => {
                write!(f, "median {}, slowest {}", ms(median_us), ms(worst_us))
            }
            Self::Size { bytes } => write!(f, "{bytes} bytes"),
            Self::Loss { sent, lost } => write!(f, "{lost} of {sent} packets lost"),
            Self::Speed { mbit_per_s } => write!(f, "{mbit_per_s} Mbit/s"),
        }
    }
}
