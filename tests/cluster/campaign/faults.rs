//! The faults of the campaign: chooses them, begins them and ends them.

use std::fmt;
use std::time::Duration;

use anyhow::Result;
use fastrand::Rng;
use trilith_core::node::render::ports::KEEPER;
use trilith_tests::api::trilith;
use trilith_tests::lab::{Container, Cut, Lab};

const NODES: [&str; 4] = ["n1", "n2", "n3", "n4"];
/// The number of coordinators. They are the first nodes.
const COORDINATORS: usize = 3;
/// The times in seconds for which faults last: less than the lease of a node, a little more, and until its VMs run
/// elsewhere.
const LENGTHS: [u64; 5] = [2, 2, 6, 6, LONG];
const LONG: u64 = 20;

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
    /// Its keeper gets no time, so that nothing freezes its VMs.
    KeeperStopped,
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
const KINDS: [(Kind, usize); 15] = [
    (Kind::PowerCut, 4),
    (Kind::Isolated, 4),
    (Kind::ReachedOnlyByClients, 4),
    (Kind::KeeperDeaf, 4),
    (Kind::KeeperStopped, 4),
    (Kind::Killed("trilith-keeper"), 3),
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
    /// The same seed and number give the same round.
    pub(super) fn choose(seed: u32, number: u32) -> Self {
        let mut random = Rng::with_seed(u64::from(seed) << 32 | u64::from(number));
        let kinds: Vec<Kind> = KINDS.iter().flat_map(|(kind, share)| vec![*kind; *share]).collect();
        let mut pauses = vec![Duration::from_secs(LENGTHS[random.usize(..LENGTHS.len())])];
        if random.bool() {
            pauses.insert(0, Duration::from_millis(random.u64(..7000)));
        }
        let is_held = random.u8(..10) == 0;
        let fault = |pause| {
            let kind = kinds[random.usize(..kinds.len())];
            let is_for_coordinators = [Kind::Handover, Kind::Killed("zookeeper")].contains(&kind);
            let nodes = if is_for_coordinators { &NODES[..COORDINATORS] } else { &NODES[..] };
            let node = nodes[random.usize(..nodes.len())];
            Fault { kind, node, vm: random.usize(1..=super::guests::COUNT), pause }
        };
        Self { faults: pauses.into_iter().map(fault).collect(), is_held }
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
    fn silences(self) -> bool {
        use Kind::{Isolated, KeeperDeaf, KeeperStopped, PowerCut, ReachedOnlyByClients};
        [PowerCut, Isolated, ReachedOnlyByClients, KeeperDeaf, KeeperStopped].contains(&self.kind)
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
    pub(super) fn begin(self, lab: &Lab) -> Result<()> {
        let (name, node) = (self.node, lab.node(self.node)?);
        let cut = |node: &str, from| lab.cut(Cut { node: node.into(), from, network: None });
        let others = || NODES.iter().filter(|it| **it != name).map(ToString::to_string).collect();
        let text = match self.kind {
            Kind::PowerCut | Kind::CoordinatorsLosePower | Kind::SiteLosesPower => {
                let is_on = |name: &&str| lab.node(name).is_ok_and(|node| node.is_on());
                return self.without_power().into_iter().filter(is_on).try_for_each(|it| lab.kill(it));
            }
            Kind::Isolated => return cut(name, Vec::new()),
            Kind::ReachedOnlyByClients => return cut(name, others()),
            Kind::SwitchRestarts => return NODES.iter().try_for_each(|node| cut(node, Vec::new())),
            Kind::KeeperDeaf => node.shell(&format!(
                "nft 'table inet deaf {{ chain in {{ type filter hook input priority -1; tcp sport {KEEPER} drop; \
                 tcp dport {KEEPER} drop; }}; }}'"
            )),
            Kind::KeeperStopped => signal(&node, "STOP", "trilith-keeper"),
            Kind::Killed(unit) => signal(&node, "KILL", unit),
            Kind::Handover => trilith(lab, &format!("cluster primary {name}")),
            Kind::Move => trilith(lab, &format!("vm move w{} --to {name} --detach", self.vm)),
        };
        text.map(drop)
    }
}

fn signal(node: &Container<'_>, signal: &str, unit: &str) -> Result<String> {
    node.shell(&format!("systemctl kill --kill-whom=main --signal={signal} {unit}"))
}

/// Ends all faults except power cuts.
pub(super) fn end(lab: &Lab, round: &Round) -> Result<()> {
    for fault in &round.faults {
        let node = lab.node(fault.node)?;
        // The node may be off, or its fault may not have begun. One that stays keeps the cluster from coming to rest.
        let _ = match fault.kind {
            Kind::KeeperDeaf => node.shell("nft delete table inet deaf"),
            Kind::KeeperStopped => signal(&node, "CONT", "trilith-keeper"),
            _ => continue,
        };
    }
    lab.heal(&[])
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |it: &Fault| format!("{:?} at {}, {:.1?}", it.kind, it.node, it.pause);
        let faults: Vec<_> = self.faults.iter().map(text).collect();
        write!(f, "{}{}", faults.join(", "), if self.is_held { ", during a hold" } else { "" })
    }
}
