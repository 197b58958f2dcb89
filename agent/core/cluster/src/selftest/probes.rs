//! The measurements of the agents for `trilith cluster test`, and the decisions that follow from them. All paths take POST
//! requests of admins.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::{Config, NetworkName, Node};
use trilith_protocol::clock;
use trilith_types::names::NodeId;

use super::{Check, Fault, Line, Measured, Outcome, Reason};

/// Answers with the [`Host`].
pub const HOST: &str = "/v1/test/host";
/// Takes the number of an OSD, and answers with its [`Writes`].
pub const OSD: &str = "/v1/test/osd";
/// Answers with a [`Link`] for each of the node's [`routes`].
pub const LINKS: &str = "/v1/test/links";
/// Takes the ID of a node, and answers with its [`Power`]. Only the coordinator that fences can; the others answer with 503.
pub const POWER: &str = "/v1/test/power";

/// The highest median of synchronous writes, in microseconds. An election of Ceph's monitors needs several in a row within
/// their lease of 2 s, and each write of a VM waits for one. A hard disk takes 10 to 50 ms.
const MEDIAN: u64 = 100_000;
/// The slowest write to `/var`: ZooKeeper warns of a slower one, and it is half of the monitors' lease.
const WORST_VAR: u64 = 1_000_000;
/// The slowest write to an OSD: Ceph reports a slower one as a slow operation of its store.
pub const WORST_OSD: u64 = 5_000_000;
/// The highest loss in per cent. Each lost packet can stall a connection for 200 ms, a tenth of the monitors' lease.
const LOSS: u32 = 1;
/// The lowest throughput in Mbit/s. A busy link of 1 Gbit/s reaches it, and one that has fallen back to 100 Mbit/s cannot.
const SPEED: u32 = 200;
/// The number of following nodes that each node tries. So up to nine nodes try all pairs.
const PEERS: usize = 8;

/// The hardware of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent observations")]
pub struct Host {
    /// Whether the node is a container.
    pub is_container: bool,
    /// Whether its VMs can have a BIOS.
    pub has_bios: bool,
    /// Whether a VM has run under KVM; `None`: the agent has not tried yet.
    pub kvm: Option<bool>,
    /// Whether the kernel has IOMMU groups.
    pub has_iommu: bool,
    /// Whether a network card has virtual functions.
    pub has_functions: bool,
    /// Whether a [real](trilith_protocol::keeper::guard::is_real) watchdog runs.
    pub has_watchdog: bool,
    /// Whether most coordinators have had the node's time.
    pub is_clock_confirmed: bool,
    /// The problem of its clock.
    pub clock: Option<clock::Fault>,
    /// Whether no time server has answered the last requests.
    pub are_time_servers_silent: bool,
    /// The writes to `/var`; `None`: it is in memory.
    pub var: Option<Writes>,
    /// The OSDs that run.
    pub osds: BTreeSet<u32>,
    /// The OSDs on its disks that do not serve.
    pub osds_down: BTreeSet<u32>,
    /// The number of disks with OSDs.
    pub osd_disks: usize,
}

/// Synchronous writes of 4 KiB, one after the other.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Writes {
    /// The duration of each, in microseconds.
    pub times: Vec<u64>,
    /// The error that has ended them.
    pub error: Option<String>,
}

/// Another node on a core network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    /// The network.
    pub network: NetworkName,
    /// The other node.
    pub peer: NodeId,
    /// Its address.
    pub address: IpAddr,
    /// The size of the largest packets that both nodes accept.
    pub mtu: u16,
    /// Whether the throughput is measured: to the next node, on the networks that carry moves and Ceph.
    pub is_loaded: bool,
}

/// The measurements on a [`Route`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// The network.
    pub network: NetworkName,
    /// The other node.
    pub peer: NodeId,
    /// The size of the large packets.
    pub mtu: u16,
    /// Whether one of them was answered.
    pub passes_mtu: bool,
    /// The number of small packets.
    pub sent: u32,
    /// Those without a reply.
    pub lost: u32,
    /// The throughput in Mbit/s; `None`: the route is not loaded.
    pub speed: Option<u32>,
}

/// The result of a login to the BMC and the outlets of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Power {
    /// All devices answer, and belong to the node.
    Works,
    /// The coordinator's cluster file has no such device.
    Unknown,
    /// The problem, as text for people.
    Fails(String),
}

/// The routes that a node measures: on each of its networks, those to the following nodes in a circle.
pub fn routes(config: &Config, id: NodeId) -> Vec<Route> {
    let mut routes = Vec::new();
    for own in config.node(id).into_iter().flat_map(|node| &node.networks) {
        let is_inner = own.carries(NetworkName::Cluster) || own.carries(NetworkName::Storage);
        let others = config.nodes.range(id..).skip(1).chain(config.nodes.range(..id));
        let found = others.filter_map(|(peer, other)| {
            let there = other.network(own.name)?;
            let address = there.addresses.first()?.address.addr();
            let mtu = u16::try_from(u32::from(there.mtu.min(own.mtu))).unwrap_or(u16::MAX);
            Some(Route { network: own.name, peer: *peer, address, mtu, is_loaded: false })
        });
        let found = found.take(PEERS).enumerate();
        routes.extend(found.map(|(at, it)| Route { is_loaded: is_inner && at == 0, ..it }));
    }
    routes
}

fn unless(is_well: bool, fault: Fault) -> Outcome {
    if is_well { Outcome::Passed } else { Outcome::Failed(fault) }
}

impl Host {
    /// The lines for KVM, IOMMU, watchdog and clock. `needs_servers`: the node is a coordinator, and has time servers.
    pub fn lines(&self, node: &Node, needs_servers: bool) -> [Line; 4] {
        let hardware = |works: bool, fault: Fault| {
            if !works && self.is_container {
                Outcome::NotTested(Reason::Container)
            } else {
                unless(works, fault)
            }
        };
        let kvm = match self.kvm {
            _ if !node.runs_vms => Outcome::NotTested(Reason::NoVms),
            None => Outcome::NotTested(Reason::NotYet),
            Some(works) => hardware(works, Fault::NoKvm),
        };
        let is_needed = self.has_functions || node.vm_devices.values().any(|it| it.pci().is_some());
        let iommu = match hardware(self.has_iommu, Fault::NoIommu) {
            Outcome::Failed(_) if !is_needed => Outcome::NotTested(Reason::IommuUnused),
            outcome => outcome,
        };
        [
            (Check::Kvm, kvm),
            (Check::Iommu, iommu),
            (Check::Watchdog, hardware(self.has_watchdog, Fault::NoWatchdog)),
            (Check::Clock, self.time(needs_servers)),
        ]
        .map(|(check, outcome)| Line::new(check, outcome).on(node.id))
    }

    /// The lines for the OSDs that cannot be measured.
    pub fn absent_osds(&self, node: &Node) -> Vec<Line> {
        let line = |fault| Line::new(Check::Osd, Outcome::Failed(fault)).on(node.id);
        let wanted: usize = node.osds.iter().map(|rule| usize::from(rule.count.get())).sum();
        let down =
            self.osds_down.iter().map(|it| Line { number: Some(*it), ..line(Fault::OsdDown) });
        down.chain((self.osd_disks < wanted).then(|| line(Fault::NoOsd))).collect()
    }

    fn time(&self, needs_servers: bool) -> Outcome {
        match self.clock {
            Some(clock::Fault::Unconfirmed) => Outcome::Failed(Fault::ClockDiffers),
            Some(clock::Fault::ServersDiffer) if needs_servers => {
                Outcome::Failed(Fault::TimeServersDiffer)
            }
            // A new node has no fault for this yet.
            _ if needs_servers && self.are_time_servers_silent => {
                Outcome::Failed(Fault::NoTimeServer)
            }
            Some(_) | None if self.is_clock_confirmed => Outcome::Passed,
            Some(_) | None => Outcome::NotTested(Reason::NotYet),
        }
    }
}

impl Writes {
    /// The line for the OSD with this number, or for `/var`.
    pub fn line(&self, osd: Option<u32>) -> Line {
        let (check, limit) = osd.map_or((Check::Var, WORST_VAR), |_| (Check::Osd, WORST_OSD));
        let mut times = self.times.clone();
        times.sort_unstable();
        let values = times.get(times.len() / 2).copied().zip(times.last().copied());
        let outcome = match values {
            Some((median, worst)) if median > MEDIAN || worst >= limit => {
                Outcome::Failed(Fault::SlowWrites)
            }
            values => unless(values.is_some() && self.error.is_none(), Fault::CannotWrite),
        };
        let measured =
            values.map(|(median_us, worst_us)| Measured::Latency { median_us, worst_us });
        Line { number: osd, measured, ..Line::new(check, outcome) }
    }
}

impl Link {
    fn line(self, check: Check, outcome: Outcome, measured: Option<Measured>) -> Line {
        let (network, peer) = (Some(self.network), Some(self.peer));
        Line { network, peer, measured, ..Line::new(check, outcome) }
    }

    fn answers(self) -> bool {
        self.lost < self.sent
    }

    fn size(self) -> Line {
        if !self.answers() {
            return self.line(Check::Mtu, Outcome::NotTested(Reason::Depends), None);
        }
        let outcome = unless(self.passes_mtu, Fault::LargePacketsLost);
        self.line(Check::Mtu, outcome, Some(Measured::Size { bytes: self.mtu }))
    }

    fn loss(self) -> Line {
        let Self { sent, lost, .. } = self;
        let fault = if self.answers() { Fault::PacketsLost } else { Fault::Unreachable };
        let is_well = self.answers() && lost.saturating_mul(100) <= sent.saturating_mul(LOSS);
        self.line(Check::Loss, unless(is_well, fault), Some(Measured::Loss { sent, lost }))
    }

    fn throughput(self) -> Option<Line> {
        let mbit_per_s = self.speed?;
        Some(if self.passes_mtu {
            let outcome = unless(mbit_per_s >= SPEED, Fault::SlowLink);
            self.line(Check::Throughput, outcome, Some(Measured::Speed { mbit_per_s }))
        } else {
            self.line(Check::Throughput, Outcome::NotTested(Reason::Depends), None)
        })
    }
}

/// The lines for the links of a node. For each network and check, these are all that have not passed, or else the worst one.
pub fn link_lines(links: &[Link]) -> Vec<Line> {
    if links.is_empty() {
        let line = |check| Line::new(check, Outcome::NotTested(Reason::OneNode));
        return [Check::Mtu, Check::Loss, Check::Throughput].map(line).to_vec();
    }
    let mut all = Vec::new();
    for network in NetworkName::ALL {
        let mut links: Vec<Link> =
            links.iter().copied().filter(|it| it.network == network).collect();
        links.sort_by_key(|it| (std::cmp::Reverse(it.lost), it.peer));
        all.extend(notable(links.iter().map(|it| it.size()).collect()));
        all.extend(notable(links.iter().map(|it| it.loss()).collect()));
        all.extend(links.iter().filter_map(|it| it.throughput()));
    }
    all
}

fn notable(mut lines: Vec<Line>) -> Vec<Line> {
    if lines.iter().all(|it| it.outcome == Outcome::Passed) {
        lines.truncate(1);
    } else {
        lines.retain(|it| it.outcome != Outcome::Passed);
    }
    lines
}
