//! The faults of the campaign: chooses them, begins them and ends them.

use std::fmt;
use std::time::Duration;

use anyhow::Result;
use fastrand::Rng;
use trilith_node::ports::KEEPER;
use trilith_tests::api::trilith;
use trilith_tests::lab::{Container, Cut, Lab};

use super::power::{self, Behaviour, Power};

const NODES: [&str; 4] = ["n1", "n2", "n3", "n4"];
/// The number of coordinators. They are the first nodes.
const COORDINATORS: usize = 3;
/// The times in seconds for which faults last: less than the lease of a node, a little more, and until its VMs run
/// elsewhere.
const LENGTHS: [u64; 5] = [2, 2, 6, 6, LONG];
const LONG: u64 = 20;

const KEEPER_UNIT: &str = "trilith-keeper";
const MONITOR: &str = "ceph-mon@*";

/// The kind of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    PowerCut,
    /// The node loses all networks.
    Isolated,
    /// It is cut off from the other nodes, and clients still reach it.
    ReachedOnlyByClients,
    /// Its keeper sends, and receives nothing.
    KeeperDeaf,
    /// It loses the upstream network only.
    LosesUpstream,
    /// The node with the BMC loses all networks, until the cluster has tried to switch it off.
    Hangs(Behaviour),
    /// A program gets no time, as if its disk hangs. Without its keeper, nothing freezes the VMs of a node.
    Stopped(&'static str),
    /// A program is killed, and systemd starts it again.
    Killed(&'static str),
    /// An operator makes the node the primary.
    Handover,
    /// An operator moves a VM to the node.
    Move,
    /// All nodes lose all networks.
    SwitchRestarts,
    CoordinatorsLosePower,
    SiteLosesPower,
}

/// Each kind with its share. Faults after which nodes must boot take the most time, so they are rarer.
pub(super) const KINDS: [(Kind, usize); 25] = [
    (Kind::Stopped("trilith-controller"), 4),
    (Kind::Stopped("trilithd"), 2),
    (Kind::Stopped("libvirtd"), 2),
    (Kind::Stopped("zookeeper"), 3),
    (Kind::Stopped(MONITOR), 3),
    (Kind::Stopped("ceph-osd@*"), 2),
    (Kind::LosesUpstream, 2),
    (Kind::Hangs(Behaviour::Works), 1),
    (Kind::Hangs(Behaviour::Ignores), 1),
    (Kind::Hangs(Behaviour::Silent), 1),
    (Kind::PowerCut, 4),
    (Kind::Isolated, 4),
    (Kind::ReachedOnlyByClients, 4),
    (Kind::KeeperDeaf, 4),
    (Kind::Stopped(KEEPER_UNIT), 4),
    (Kind::Killed(KEEPER_UNIT), 3),
    (Kind::Killed("trilith-controller"), 5),
    (Kind::Killed("trilithd"), 2),
    (Kind::Killed("libvirtd"), 2),
    (Kind::Killed("zookeeper"), 2),
    (Kind::Handover, 5),
    (Kind::Move, 8),
    (Kind::SwitchRestarts, 2),
    (Kind::CoordinatorsLosePower, 1),
    (Kind::SiteLosesPower, 1),
];

/// One fault.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fault {
    pub(super) kind: Kind,
    pub(super) node: &'static str,
    /// The number of the VM for a move.
    vm: usize,
    /// The time from its beginning to the next fault, or to the end of all.
    pub(super) pause: Duration,
}

/// One or two faults that end together.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) faults: Vec<Fault>,
    /// Whether there is a `trilith cluster hold` during them.
    pub(super) is_held: bool,
}

impl Round {
    /// The same seed and number give the same round. With the seed 0, each kind comes alone and in turn.
    pub(super) fn choose(seed: u32, number: u32) -> Self {
        let mut random = Rng::with_seed(u64::from(seed) << 32 | u64::from(number));
        let kinds: Vec<Kind> = KINDS.iter().flat_map(|(kind, share)| vec![*kind; *share]).collect();
        let in_turn = KINDS[number.saturating_sub(1) as usize % KINDS.len()].0;
        let [first, last] = [(); 2].map(|()| kinds[random.usize(..kinds.len())]);
        let hanging = [first, last].into_iter().find(|kind| matches!(kind, Kind::Hangs(_)));
        if let Some(alone) = if seed == 0 { Some(in_turn) } else { hanging } {
            let fault = Fault::choose(alone, Duration::from_secs(LONG), &mut random);
            return Self { faults: vec![fault], is_held: false };
        }
        let mut pauses = vec![(last, Duration::from_secs(LENGTHS[random.usize(..LENGTHS.len())]))];
        if random.bool() {
            pauses.insert(0, (first, Duration::from_millis(random.u64(..7000))));
        }
        let is_held = random.u8(..10) == 0;
        let fault = |(kind, pause)| Fault::choose(kind, pause, &mut random);
        Self { faults: pauses.into_iter().map(fault).collect(), is_held }
    }

    /// Whether it lasts until the cluster has used the BMC.
    pub(super) fn needs_bmc(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault.kind, Kind::Hangs(_)))
    }

    /// Whether this VM is moved to the node with the BMC, before that node hangs.
    pub(super) fn brings_to_bmc(&self, vm: &str) -> bool {
        self.faults
            .iter()
            .any(|it| matches!(it.kind, Kind::Hangs(_)) && vm == format!("w{}", it.vm))
    }

    pub(super) fn has(&self, kind: Kind) -> bool {
        self.faults.iter().any(|fault| fault.kind == kind)
    }

    /// Whether a fault keeps this node from getting its lease, while the others can fence it.
    pub(super) fn silences(&self, node: &str) -> bool {
        self.faults.iter().any(|fault| fault.silences() && fault.node == node)
    }

    pub(super) fn cuts_power_of(&self, node: &str) -> bool {
        self.faults.iter().any(|fault| fault.without_power().contains(&node))
    }

    /// The node whose VMs must run elsewhere before the fault ends.
    pub(super) fn lost_node(&self) -> Option<&'static str> {
        let [fault] = self.faults[..] else { return None };
        (fault.silences() && fault.pause.as_secs() == LONG && !self.is_held).then_some(fault.node)
    }
}

impl Fault {
    fn choose(kind: Kind, pause: Duration, random: &mut Rng) -> Self {
        let nodes = match kind {
            Kind::Hangs(_) => &[power::NODE][..],
            Kind::Handover | Kind::Killed("zookeeper") | Kind::Stopped("zookeeper" | MONITOR) => {
                &NODES[..COORDINATORS]
            }
            _ => &NODES[..],
        };
        let node = nodes[random.usize(..nodes.len())];
        Self { kind, node, vm: random.usize(1..=super::guests::COUNT), pause }
    }

    fn silences(self) -> bool {
        use Kind::{Hangs, Isolated, KeeperDeaf, PowerCut, ReachedOnlyByClients, Stopped};
        matches!(
            self.kind,
            PowerCut
                | Isolated
                | ReachedOnlyByClients
                | KeeperDeaf
                | Hangs(_)
                | Stopped(KEEPER_UNIT)
        )
    }

    fn without_power(self) -> Vec<&'static str> {
        match self.kind {
            Kind::PowerCut => vec![self.node],
            Kind::CoordinatorsLosePower => NODES[..COORDINATORS].to_vec(),
            Kind::SiteLosesPower => NODES.to_vec(),
            _ => Vec::new(),
        }
    }

    /// Begins the fault. This fails if its node is off, or the cluster refuses a command.
    pub(super) fn begin(self, lab: &Lab, power: &Power) -> Result<()> {
        let (name, node) = (self.node, lab.node(self.node)?);
        let cut = |node: &str, from| lab.cut(Cut { node: node.into(), from, network: None });
        let others = || NODES.iter().filter(|it| **it != name).map(ToString::to_string).collect();
        let text = match self.kind {
            Kind::PowerCut | Kind::CoordinatorsLosePower | Kind::SiteLosesPower => {
                let is_on = |name: &&str| lab.node(name).is_ok_and(|node| node.is_on());
                return self.without_power().into_iter().filter(is_on).try_for_each(|it| lab.kill(it));
            }
            Kind::Isolated => return cut(name, Vec::new()),
            Kind::LosesUpstream => {
                let network = Some("upstream".into());
                return lab.cut(Cut { node: name.into(), from: Vec::new(), network });
            }
            Kind::Hangs(behaviour) => {
                Power::introduce(lab)?;
                // A node without VMs is not fenced. The move is refused if the VM is there already, or others fill the node.
                let _ = trilith(lab, &format!("vm move w{} --to {name}", self.vm));
                power.set(behaviour)?;
                return cut(name, Vec::new());
            }
            Kind::ReachedOnlyByClients => return cut(name, others()),
            Kind::SwitchRestarts => return NODES.iter().try_for_each(|node| cut(node, Vec::new())),
            Kind::KeeperDeaf => node.shell(&format!(
                "nft 'table inet deaf {{ chain in {{ type filter hook input priority -1; tcp sport {KEEPER} drop; \
                 tcp dport {KEEPER} drop; }}; }}'"
            )),
            Kind::Stopped(KEEPER_UNIT) => node.shell("systemctl service-watchdogs no").and_then(|_| signal(&node, "STOP", KEEPER_UNIT)),
            Kind::Stopped(unit) => signal(&node, "STOP", unit),
            Kind::Killed(unit) => signal(&node, "KILL", unit),
            Kind::Handover => trilith(lab, &format!("cluster primary {name}")),
            Kind::Move => trilith(lab, &format!("vm move w{} --to {name} --detach", self.vm)),
        };
        text.map(drop)
    }
}

fn signal(node: &Container<'_>, signal: &str, unit: &str) -> Result<String> {
    // A pattern that matches no unit is no error for `kill`.
    node.shell(&format!(
        "systemctl is-active '{unit}' && systemctl kill --kill-whom=main --signal={signal} '{unit}'"
    ))
}

/// Ends all faults except power cuts.
pub(super) fn end(lab: &Lab, round: &Round, power: &Power) -> Result<()> {
    for fault in &round.faults {
        let node = lab.node(fault.node)?;
        // The node may be off, or its fault may not have begun. One that stays keeps the cluster from coming to rest.
        let _ = match fault.kind {
            Kind::KeeperDeaf => node.shell("nft delete table inet deaf"),
            Kind::Stopped(unit) => signal(&node, "CONT", unit),
            _ => continue,
        };
    }
    lab.heal(&[])?;
    power.set(Behaviour::Works)
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |it: &Fault| format!("{:?} at {}, {:.1?}", it.kind, it.node, it.pause);
        let faults: Vec<_> = self.faults.iter().map(text).collect();
        write!(f, "{}{}", faults.join(", "), if self.is_held { ", during a hold" } else { "" })
    }
}
