//! A run as data: a cluster, and the faults and the actions of an operator with their times.

use std::fmt;

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::NetworkName;
use trilith_types::yaml;

use crate::cluster::Shape;

pub mod generate; // the plan of a seed
pub mod shrink; // the steps that a violation needs

/// One run. VMs are named by their numbers: `vm1`, `vm2` and so on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// The seed of the random choices of the models.
    pub seed: u64,
    /// The cluster.
    pub cluster: Shape,
    /// The number of VMs that run before the first step.
    pub vms: u16,
    /// The steps, in the order of their times.
    pub steps: Vec<Step>,
}

/// An event with its time. It is skipped if its VM or its process does not exist then.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The milliseconds since the first VMs run. The time of a [`Wait`] counts neither here nor in `lasts`.
    pub at: u64,
    /// The milliseconds until a fault ends; `None`: it stays until the cluster has had the time to cope with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lasts: Option<u64>,
    /// The event.
    #[serde(flatten)]
    pub event: Event,
}

/// The kinds of steps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Event {
    /// A fault.
    Fault(Fault),
    /// A request of the operator.
    Action(Action),
    /// A pause of the plan.
    Wait(Wait),
}

/// The clock of the plan stands still until a cue, so later steps and the ends of faults are timed from that.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Wait {
    /// The cue.
    pub until: Cue,
    /// The milliseconds after which the plan continues without it.
    pub most: u64,
}

/// A change or a state of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Cue {
    /// A QEMU appears.
    Qemu,
    /// A QEMU begins to execute.
    Execution,
    /// A fence is recorded.
    Fence,
    /// A node goes offline.
    Offline,
    /// A node comes online.
    Online,
    /// All VMs execute that should, except those with a stalled disk.
    Running,
    /// The rule `vm-stuck` waits for no VM.
    Coped,
    /// The VMs run and do not move, and each node without a fault is online and has no fence.
    Rest,
}

/// A fault. Without a `network`, it concerns all. `boot` is the time of the server's boots from then on, in seconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Fault {
    /// The ports of nodes lose packets. They return one after the other, `stagger` milliseconds apart.
    Cut { nodes: Vec<Who>, network: Option<NetworkName>, way: Way, stagger: u64 },
    /// These nodes reach only each other.
    Partition { nodes: Vec<Who>, network: Option<NetworkName> },
    /// The packets that a node sends arrive late.
    Delay { node: Who, network: Option<NetworkName>, millis: u64 },
    /// The process of a unit gets SIGSTOP.
    Stop { node: Who, unit: String },
    /// The process of a unit gets SIGKILL.
    Kill { node: Who, unit: String },
    /// The QEMU of a VM crashes.
    KillQemu { vm: u16 },
    /// Servers lose their power. With a duration of 0, this is a reset.
    PowerCut { nodes: Vec<Who>, boot: u64 },
    /// A node restarts in order.
    Reboot { node: Who, boot: u64 },
    /// The system clock of a node steps, and steps back at the end.
    Clock { node: Who, millis: i64 },
    /// ZooKeeper elects a leader.
    Elect,
    /// The sessions of a node in ZooKeeper expire.
    Expire { node: Who },
    /// A server of ZooKeeper lags behind the leader.
    Lag { node: Who, millis: u64 },
    /// A service takes this time for each request.
    Slow { service: Service, millis: u64 },
    /// A service loses a part of its answers.
    LoseAnswers { service: Service, percent: u8 },
    /// The placement group of the disk of a VM is inactive.
    Stall { vm: u16 },
    /// The data fills each OSD to this percentage, as long as all are in.
    Fill { percent: u32 },
    /// The BMC of a node refuses requests.
    Refuse { node: Who },
    /// The target of the backups does not answer.
    LoseTarget,
    /// The guest agent of a VM does not run on any release that is newer than that of the VM's present node.
    BreakVm { vm: u16 },
    /// The UPS has no mains power.
    Mains,
}

/// A request of the operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Action {
    /// Creates a VM.
    Create { vm: u16 },
    /// Starts a VM.
    Start { vm: u16 },
    /// Shuts a VM down.
    Stop { vm: u16 },
    /// Suspends a VM.
    Suspend { vm: u16 },
    /// Lets a suspended VM continue.
    Resume { vm: u16 },
    /// Moves a VM. Without a node, the cluster chooses one.
    Move { vm: u16, to: Option<Who> },
    /// Deletes a VM.
    Delete { vm: u16 },
    /// Takes a snapshot of a VM.
    Snapshot { vm: u16 },
    /// Drains a node.
    Drain { node: Who },
    /// Ends the drain of a node.
    Undrain { node: Who },
    /// Gives the floating address to a node.
    Primary { node: Who },
    /// Sets a hold.
    Hold { seconds: u64 },
    /// Ends the hold.
    EndHold,
    /// Backs all VMs up.
    Backup,
    /// Begins the rollout of the next release, or tries an incomplete one again.
    Upgrade,
    /// Aborts the rollout.
    Abort,
    /// Shuts the whole cluster down.
    Shutdown,
    /// Switches all servers on.
    SwitchOn,
}

/// The packets that a cut drops, as seen from its nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Way {
    /// All packets.
    Both,
    /// Those that they send.
    Out,
    /// Those that they receive.
    In,
    /// All packets, and the nodes see that their links have no carrier.
    Cable,
}

/// A service with knobs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Service {
    /// The ensemble of ZooKeeper.
    Zookeeper,
    /// Ceph's monitors and OSDs.
    Ceph,
}

/// A node, which is looked up when its step begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Who {
    /// The node with this ID: `n4`.
    Node(u16),
    /// The node in the record of a VM: `host of vm2`.
    Host(u16),
    /// The node that a VM had at the last request about it: `source of vm2`.
    Source(u16),
    /// The holder of the floating address: `primary`.
    Primary,
    /// The node whose controller has the lock: `decider`.
    Decider,
    /// The leader of ZooKeeper: `leader`.
    Leader,
}

impl Fault {
    /// Whether it has no duration.
    pub fn is_instant(&self) -> bool {
        matches!(
            self,
            Self::Kill { .. }
                | Self::KillQemu { .. }
                | Self::Reboot { .. }
                | Self::Elect
                | Self::Expire { .. }
        )
    }

    /// Whether VMs must start while it lasts, as long as the quorums hold and their own disks answer.
    pub fn is_tolerable(&self) -> bool {
        matches!(
            self,
            Self::Cut { network: None, way: Way::Both | Way::Cable, .. }
                | Self::PowerCut { .. }
                | Self::Slow { service: Service::Zookeeper, .. }
                | Self::Stall { .. }
                | Self::Refuse { .. }
                | Self::LoseTarget
                | Self::BreakVm { .. }
        )
    }

    /// Whether it can delay the reports of nodes that answer.
    pub fn delays_reports(&self) -> bool {
        match self {
            Self::Slow { service, .. } | Self::LoseAnswers { service, .. } => {
                *service == Service::Zookeeper
            }
            Self::KillQemu { .. } | Self::Reboot { .. } | Self::Clock { .. } | Self::Mains => false,
            other => !other.is_tolerable(),
        }
    }
}

impl Plan {
    /// Reads a plan in YAML.
    pub fn parse(text: &str) -> Result<Self> {
        let plan: Self = yaml::from_str(text)?;
        ensure!(plan.steps.is_sorted_by_key(|step| step.at), "sort the steps by their times");
        plan.cluster.config()?;
        Ok(plan)
    }

    /// The plan in YAML, with one line for each step.
    pub fn yaml(&self) -> String {
        let Self { seed, cluster, vms, steps } = self;
        let steps: Vec<String> = steps.iter().map(|step| format!("  {},\n", line(step))).collect();
        format!(
            "seed: {seed}\ncluster: {}\nvms: {vms}\nsteps: [\n{}]\n",
            line(cluster),
            steps.concat()
        )
    }
}

/// A part of a plan as one line of YAML. Its texts need no quotes.
pub fn line(value: &impl Serialize) -> String {
    // Plain values can always be serialised.
    let json = serde_json::to_string(value).unwrap_or_default();
    json.replace('"', "").replace(':', ": ").replace(',', ", ")
}

impl fmt::Display for Who {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(id) => write!(to, "n{id}"),
            Self::Host(vm) => write!(to, "host of vm{vm}"),
            Self::Source(vm) => write!(to, "source of vm{vm}"),
            Self::Primary => to.write_str("primary"),
            Self::Decider => to.write_str("decider"),
            Self::Leader => to.write_str("leader"),
        }
    }
}

impl From<Who> for String {
    fn from(who: Who) -> Self {
        who.to_string()
    }
}

impl TryFrom<String> for Who {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let number = text.trim_start_matches(|it: char| !it.is_ascii_digit()).parse().unwrap_or(1);
        let all = [Self::Node, Self::Host, Self::Source].map(|who| who(number));
        let mut all = all.into_iter().chain([Self::Primary, Self::Decider, Self::Leader]);
        let help = "write n4, host of vm2, source of vm2, primary, decider or leader";
        all.find(|who| who.to_string() == text).ok_or(format!("`{text}` is no node: {help}"))
    }
}
