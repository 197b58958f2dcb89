//! A simulated cluster for rollouts. Its nodes act on old views, crash, lose their ZooKeeper sessions and fail with the
//! new release; its operators pause and abort. Records change as in ZooKeeper: a change names the version that its
//! author has seen, and is refused if that version is outdated.

use super::super::health::{Ceph, Database, Patroni, Server};
use super::*;
use crate::rollout::node_report::{AbandonedUpgrade, Failed, NodeReport, Silence, Work};

mod updater; // an updater that reads its requests late
mod vms; // VMs on the nodes

use updater::Updater;

pub(super) const OLD: &str = "1";
pub(super) const NEW: &str = "2";
/// The nodes 1 to `COORDINATORS` are coordinators, and the others up to `ALL` are not.
pub(super) const COORDINATORS: u16 = 3;
pub(super) const ALL: u16 = 5;

#[expect(
    clippy::struct_excessive_bools,
    reason = "independent faults of a node, in any combination"
)]
#[derive(Debug, Clone)]
pub(super) struct Node {
    /// Whether the node runs. Otherwise it is off, or restarts for the rollout.
    up: bool,
    /// The node runs and cannot read its own state.
    pub(super) blind: bool,
    /// The node never recovers from its present fault, down or blind.
    pub(super) dead: bool,
    pub(super) report: NodeReport,
    /// The number of tries that the boot loader has left for the new release; `None`: the release that runs is proven.
    activated: Option<u8>,
    /// The step that the node decided on some time ago and has not done yet, with the records that it had seen.
    decided: Option<(Step, Seen)>,
    /// Whether the updater has been asked to activate.
    told: bool,
    updater: Updater,
    /// Whether the new release works on this node.
    pub(super) sound: bool,
    silent: u64,
}

impl Node {
    /// Whether the node does not answer the others.
    fn is_silent(&self) -> bool {
        !self.up || self.blind
    }
}

/// The records from which a decision was made.
#[derive(Debug, Clone, PartialEq)]
struct Seen {
    request: Option<Request>,
    upgrading: Option<NodeUpgrade>,
    session: u64,
}

#[derive(Debug, Clone)]
pub(super) struct World {
    pub(super) nodes: BTreeMap<NodeId, Node>,
    pub(super) request: Option<Request>,
    lock: Option<NodeId>,
    pub(super) upgrading: Option<NodeUpgrade>,
    pub(super) noout: BTreeSet<NodeId>,
    pub(super) leader: NodeId,
    /// Counts sessions and boots.
    count: u64,
    pub(super) activations: Vec<(u64, NodeId)>,
}

pub(super) fn id(n: u16) -> NodeId {
    NodeId::try_from(n).unwrap()
}

pub(super) fn version(text: &str) -> Version {
    text.parse().unwrap()
}

impl World {
    pub(super) fn new() -> Self {
        let report = NodeReport {
            name: None,
            running: version(OLD),
            root_hash: None,
            proven: true,
            trial: None,
            boot: "b0".into(),
            staged: None,
            work: Work::Idle,
            activates: Some(false),
            told_for: None,
            moving: Work::Idle,
            moves: false,
            failed: Vec::new(),
            abandoned: None,
            trouble: None,
            versions: None,
            leads: BTreeSet::new(),
            parts: parts::Parts::default(),
        };
        let node = Node {
            up: true,
            blind: false,
            dead: false,
            report,
            activated: None,
            told: false,
            updater: Updater::Rests,
            decided: None,
            sound: true,
            silent: 0,
        };
        let mut made = Self {
            nodes: (1..=ALL).map(|n| (id(n), node.clone())).collect(),
            request: None,
            lock: None,
            upgrading: None,
            noout: BTreeSet::new(),
            leader: id(1),
            count: 0,
            activations: Vec::new(),
        };
        (1..=ALL).for_each(|n| made.furnish(id(n)));
        made.say(&upgrade(NEW, false));
        made
    }

    fn coordinates(node: NodeId) -> bool {
        u16::from(node) <= COORDINATORS
    }

    pub(super) fn view(&self) -> View {
        let member = |(node, it): (&NodeId, &Node)| {
            let mut report = it.report.clone();
            if *node == self.leader {
                report.leads.insert(node_report::Leads::Patroni);
            }
            let silent = Silence { why: "it has no session".into(), seconds: it.silent };
            let name = NodeName::try_from(format!("n{node}")).unwrap();
            let silent = it.is_silent().then_some(silent);
            let coordinator = Self::coordinates(*node);
            (*node, Member { name, coordinator, witness: false, report: Some(report), silent })
        };
        let nodes: BTreeMap<NodeId, Member> = self.nodes.iter().map(member).collect();
        View {
            request: self.request.clone(),
            hours: Hours::Open,
            lock: self.lock,
            upgrading: self.upgrading.clone(),
            stranger: None,
            majors: majors::Majors::default(),
            health: self.health(),
            nodes,
        }
        .with_all_vms(&Records::default())
    }

    fn up(&self) -> BTreeSet<NodeId> {
        self.nodes.iter().filter(|(_, it)| it.up).map(|(node, _)| *node).collect()
    }

    fn health(&self) -> Health {
        let up = self.up();
        let quorum: BTreeSet<NodeId> =
            up.iter().filter(|node| Self::coordinates(**node)).copied().collect();
        let first = quorum.first().copied();
        let server = |node: &NodeId| {
            (*node, if Some(*node) == first { Server::Leader } else { Server::Follower })
        };
        let database = |node: NodeId| match () {
            () if !up.contains(&node) => Database::Away,
            () if node == self.leader => Database::Leader,
            () => Database::Synchronous,
        };
        let all_up = up.len() == self.nodes.len();
        let unclean = if all_up { 0 } else { 7 };
        let stop = self.nodes.keys().map(|node| {
            let why = if all_up { "" } else { "others are away" };
            (*node, why.to_owned())
        });
        Health {
            keepers: crate::keepers::Keepers::default(),
            starting: BTreeSet::new(),
            watch: None,
            missing_features: BTreeMap::new(),
            zookeeper: quorum.iter().map(server).collect(),
            ceph: Some(Ceph {
                versions: None,
                quorum: quorum.clone(),
                osds: self.nodes.keys().map(|node| (*node, 1)).collect(),
                unclean: [("degraded".to_owned(), unclean)].into(),
                lacks_manager: false,
                stop: stop.collect(),
                noout: self.noout.clone(),
            }),
            patroni: Some(Patroni {
                paused: false,
                synchronous: true,
                max_lag: 1,
                members: (1..=COORDINATORS).map(|n| (id(n), database(id(n)))).collect(),
            }),
            vms: BTreeMap::new(),
        }
    }

    pub(super) fn say(&mut self, said: &Command) {
        let speaker = Operator { who: "operator".into(), at: 0 };
        if let Ok(request) = command(&self.view(), said, speaker) {
            self.request = Some(request);
        }
    }

    fn quorate(&self) -> bool {
        self.up().iter().filter(|node| Self::coordinates(**node)).count() * 2
            > usize::from(COORDINATORS)
    }

    fn seen(&self) -> Seen {
        Seen {
            request: self.request.clone(),
            upgrading: self.upgrading.clone(),
            session: self.count,
        }
    }

    /// Lets a node read the records and decide. Without a ZooKeeper quorum it can do neither.
    pub(super) fn decide(&mut self, node: NodeId) {
        if !self.nodes[&node].up || !self.quorate() {
            return;
        }
        let seen = self.seen();
        let it = &self.nodes[&node];
        let next = if it.blind { blind(node, self.lock) } else { next(node, &self.view()) };
        let decided = match next {
            Next::Do(step) => Some((step, seen)),
            Next::Wait(_) | Next::Halted(_) | Next::Rest => None,
        };
        self.get(node).decided = decided;
    }

    pub(super) fn get(&mut self, node: NodeId) -> &mut Node {
        self.nodes.get_mut(&node).unwrap()
    }

    /// Lets a node do the step that it decided on earlier, as far as the records still allow it.
    pub(super) fn act(&mut self, node: NodeId) {
        let Some((step, seen)) = self.get(node).decided.take() else { return };
        if !self.nodes[&node].up || !self.quorate() {
            return;
        }
        let holds = self.lock == Some(node);
        let same = holds && self.upgrading == seen.upgrading;
        match step {
            Step::Stage { version, .. } => {
                let report = &mut self.get(node).report;
                (report.staged, report.told_for) =
                    (Some(version), seen.request.map(|it| it.number));
            }
            Step::Lock if self.lock.is_none() => self.lock = Some(node),
            Step::Unlock if holds => self.lock = None,
            Step::Begin(upgrading)
                if same && self.upgrading.is_none() && self.request == seen.request =>
            {
                self.upgrading = Some(upgrading);
            }
            Step::Switch { to, .. } if holds => {
                let to = to.as_str().trim_start_matches('n').parse().unwrap();
                self.leader = id(to);
            }
            Step::Move(moves) if holds => self.move_one(node, &moves),
            Step::SetNoout(host) if holds => _ = self.noout.insert(named(&host)),
            Step::TakeBackNoout(host) if holds => _ = self.noout.remove(&named(&host)),
            // Another node can always crash between the decision and the commit; every other change is noticed by
            // ZooKeeper.
            Step::Commit { boot } if same && self.request == seen.request && self.commits(node) => {
                self.check_commit(node);
                if let Some(upgrading) = &mut self.upgrading {
                    upgrading.phase = Phase::Activated { boot };
                }
            }
            Step::Activate { .. } if same => self.get(node).tell(true),
            Step::Withdraw(_) => {
                self.get(node).tell(false);
                self.get(node).report.told_for = None;
            }
            Step::Fail { request, why } => {
                self.get(node).report.abandoned = Some(AbandonedUpgrade { request, why });
            }
            Step::End if same => self.upgrading = None,
            _ => {}
        }
    }

    fn commits(&self, node: NodeId) -> bool {
        matches!(next(node, &self.view()), Next::Do(Step::Commit { .. }))
    }

    /// Asserts what must hold when a node commits to activate.
    fn check_commit(&mut self, node: NodeId) {
        let request = self.request.clone().unwrap();
        assert_eq!(request.state, RequestState::Running, "the rollout is paused or aborted");
        let others = || self.nodes.iter().filter(|(other, _)| **other != node);
        assert!(
            others().all(|(_, it)| it.activated.is_none()),
            "another node has a release on trial"
        );
        let proven =
            |(other, it): (&NodeId, &Node)| Self::coordinates(*other) && it.up && it.report.proven;
        let left = others().filter(|it| proven(*it)).count();
        let enough = left * 2 > usize::from(COORDINATORS);
        assert!(enough || !Self::coordinates(node), "no majority without node {node}");
        assert!(self.leader != node, "the node leads Patroni");
        self.check_vms(node);
        let failed = |it: &Node| {
            it.report
                .abandoned
                .as_ref()
                .is_some_and(|abandoned| abandoned.request == request.number)
        };
        assert!(!self.nodes.values().any(failed), "the release has failed on a node");
        self.activations.push((request.number, node));
    }

    fn activate(&mut self, node: NodeId) {
        let it = self.get(node);
        it.activated = Some(3);
        it.report.staged = None;
        it.report.work = Work::Busy("restarts".into());
        self.stop(node);
    }

    pub(super) fn stop(&mut self, node: NodeId) {
        let it = self.get(node);
        (it.up, it.blind, it.decided) = (false, false, None);
        // The request was stored in memory.
        it.updater = Updater::Rests;
        it.tell(false);
        it.report.told_for = None;
        self.lose_vms(node);
        if self.lock == Some(node) {
            self.lock = None;
        }
    }

    /// Starts a node that is off. The boot loader chooses the release.
    pub(super) fn start(&mut self, node: NodeId) {
        self.count += 1;
        let boot = format!("b{}", self.count);
        let it = self.get(node);
        if it.up || it.dead {
            return;
        }
        (it.up, it.silent, it.report.boot, it.report.work) = (true, 0, boot, Work::Idle);
        // After a boot, the updater reports nothing until it is asked.
        it.report.staged = None;
        match it.activated {
            Some(0) => {
                it.activated = None;
                let failed = Failed { version: version(NEW), why: "it did not work".into() };
                it.report.failed = vec![failed];
                (it.report.running, it.report.proven) = (version(OLD), true);
            }
            Some(tries) => {
                it.activated = Some(tries - 1);
                (it.report.running, it.report.proven) = (version(NEW), false);
            }
            None => {}
        }
    }

    /// Runs the health check of a node on trial: the release is proven, or the node restarts.
    pub(super) fn check_health(&mut self, node: NodeId) {
        let quorate = self.quorate();
        let it = self.get(node);
        if it.is_silent() || it.report.proven || !quorate {
            return;
        }
        if it.sound {
            (it.report.proven, it.activated) = (true, None);
            it.report.failed.clear();
        } else {
            self.stop(node);
        }
    }

    /// Lets the agent of a node hang (`sees` is false) or answer again.
    pub(super) fn see(&mut self, node: NodeId, sees: bool) {
        let it = self.get(node);
        if it.dead {
            return;
        }
        it.blind = it.up && !sees;
        if !it.is_silent() {
            it.silent = 0;
        }
    }

    pub(super) fn lose_session(&mut self, node: NodeId) {
        if self.lock == Some(node) {
            self.lock = None;
        }
    }

    pub(super) fn wait(&mut self, seconds: u64) {
        for it in self.nodes.values_mut().filter(|it| it.is_silent()) {
            it.silent += seconds;
        }
    }

    /// Asserts what must hold at any time: after a power cut, at most one node starts a release that is not proven, and
    /// every `noout` belongs to the node that is being upgraded.
    pub(super) fn check(&self) {
        let on_trial = self.nodes.values().filter(|it| it.activated.is_some()).count();
        assert!(on_trial <= 1, "{self:#?}");
        for host in &self.noout {
            let owned = self
                .upgrading
                .as_ref()
                .is_some_and(|upgrading| upgrading.node == *host && upgrading.noout);
            assert!(owned, "noout of node {host} belongs to no upgrade\n{self:#?}");
        }
    }

    /// Lets all nodes act, but no updater, until `come` is true.
    pub(super) fn until(&mut self, come: impl Fn(&Self) -> bool) {
        let nodes: Vec<NodeId> = self.nodes.keys().copied().collect();
        let mut order = nodes.iter().cycle().take(500);
        while !come(self) {
            let node = *order.next().unwrap();
            self.decide(node);
            self.act(node);
            self.check();
        }
    }

    /// Lets all nodes act until nothing changes any more, for longer than the limit after which a silent node is given
    /// up.
    pub(super) fn settle(&mut self) {
        let mut idle = 0;
        while idle < 15 {
            let mut rests = true;
            for node in self.nodes.keys().copied().collect::<Vec<_>>() {
                self.start(node);
                self.see(node, true);
                self.check_health(node);
                self.update(node, false);
                self.end_move(node);
                self.decide(node);
                rests &= self.nodes[&node].decided.is_none();
                self.act(node);
                self.check();
            }
            idle = if rests { idle + 1 } else { 0 };
            self.wait(if rests { 600 } else { 20 });
        }
    }
}

pub(super) fn named(host: &NodeName) -> NodeId {
    id(host.as_str().trim_start_matches('n').parse().unwrap())
}
