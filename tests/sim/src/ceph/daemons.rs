//! The quorum of the monitors and the map of OSDs, which follow the processes and the storage network.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::Duration;

use trilith_types::names::NodeId;

use super::{MONITOR, OSD};
use crate::world::network::Route;
use crate::world::world;

/// The time from the loss of a monitor to a new quorum, with the nodes' `mon lease` and `mon election timeout`.
const FAILOVER: Duration = Duration::from_secs(6);
/// The time for an election in which a monitor joins.
const JOIN: Duration = Duration::from_secs(1);
/// The silence after which an OSD is marked down (`osd_heartbeat_grace`).
const GRACE: Duration = Duration::from_secs(20);
/// The time that an OSD needs to be marked up.
const BOOT: Duration = Duration::from_secs(3);
/// The time after which an OSD that is down is marked out (`mon_osd_down_out_interval`).
const OUT: Duration = Duration::from_mins(10);

/// The fill in per cent at which Ceph gives a rebuild up.
const BACKFILLFULL: u32 = 90;

/// The OSD of a node.
#[derive(Default)]
pub(super) struct Osd {
    pub(super) is_up: bool,
    pub(super) is_in: bool,
    /// Whether it runs and reaches a monitor.
    works: bool,
    /// The time of the last change of [`Self::works`] or [`Self::is_up`].
    since: Duration,
}

#[derive(Default)]
pub(super) struct Daemons {
    /// The OSDs, whose IDs are their positions.
    pub(super) osds: BTreeMap<NodeId, Osd>,
    pub(super) noout: BTreeSet<NodeId>,
    /// Whether no OSD is marked down for its silence.
    pub(super) nodown: bool,
    /// The nodes whose OSD has that flag itself.
    pub(super) noout_osds: BTreeSet<NodeId>,
    /// The fill of each OSD while all are in.
    pub(super) percent: u32,
    /// The monitors that form the quorum from the time [`Self::elected`].
    members: Vec<NodeId>,
    elected: Duration,
    /// The end of the recovery after the last change of the map.
    recovered: Duration,
    /// Whether an OSD was marked up or down since the last refresh.
    has_peered: bool,
}

fn route(from: NodeId, to: NodeId) -> Route {
    Route { from, to, network: world().config.settings.ceph.public_network }
}

fn connects(from: NodeId, to: NodeId) -> bool {
    world().network.connects(route(from, to))
}

fn runs(node: NodeId, unit: &str) -> bool {
    world().server(node).process(unit).is_some_and(|process| process.is_running())
}

/// The number of copies in the pool, and the number that a placement group needs to be active.
fn sizes() -> (usize, usize) {
    let world = world();
    let pool = &world.config.settings.ceph.pool;
    (pool.size.into(), pool.min_size.into())
}

impl Daemons {
    pub(super) fn create_osds(&mut self) {
        let world = world();
        let hosts = world.config.nodes.values().filter(|node| !node.osds.is_empty());
        self.osds = hosts.map(|node| (node.id, Osd { is_in: true, ..Osd::default() })).collect();
    }

    pub(super) fn quorum(&self) -> impl Iterator<Item = NodeId> {
        let is_elected = world().elapsed() >= self.elected;
        self.members.iter().copied().filter(move |_| is_elected)
    }

    pub(super) fn has_quorum(&self) -> bool {
        self.quorum().next().is_some()
    }

    /// The time from a node to the quorum and back; `None`: it reaches none.
    pub(super) fn round_trip(&self, node: NodeId) -> Option<Duration> {
        let world = world();
        let both = |way: Route| Some(world.network.delay(way)? + world.network.delay(way.back())?);
        self.quorum().find_map(|monitor| both(route(node, monitor)))
    }

    /// Follows the processes and the network. Returns whether an OSD was marked up or down since the last call.
    pub(super) fn refresh(&mut self) -> bool {
        self.elect();
        let now = world().elapsed();
        for (node, osd) in &mut self.osds {
            let works = runs(*node, OSD) && self.members.iter().any(|it| connects(*node, *it));
            // Without a quorum, no failure is reported, so the time begins again.
            if mem::replace(&mut osd.works, works) != works || self.members.is_empty() {
                osd.since = now;
            }
        }
        if self.has_quorum() {
            let nodes: Vec<NodeId> = self.osds.keys().copied().collect();
            for node in nodes {
                self.judge(node, now);
            }
        }
        mem::take(&mut self.has_peered)
    }

    /// The first monitor that reaches a majority leads.
    fn elect(&mut self) {
        let world = world();
        let all = &world.config.coordinators;
        let running: Vec<NodeId> = all.iter().copied().filter(|it| runs(*it, MONITOR)).collect();
        let led_by = |leader: &NodeId| -> Vec<NodeId> {
            running.iter().copied().filter(|it| connects(*leader, *it)).collect()
        };
        let members = running.iter().map(led_by).find(|it| it.len() > all.len() / 2);
        let members = members.unwrap_or_default();
        if members != self.members {
            let has_lost = self.members.iter().any(|it| !members.contains(it));
            self.elected = world.elapsed() + if has_lost { FAILOVER } else { JOIN };
            if members.is_empty() {
                world.note("Ceph's monitors have no quorum");
            }
            self.members = members;
        }
    }

    fn judge(&mut self, node: NodeId, now: Duration) {
        // `mon_osd_min_in_ratio`.
        let may_leave = self.count(|it| it.is_in) * 4 >= self.osds.len() * 3;
        let may_leave =
            may_leave && !self.noout.contains(&node) && !self.noout_osds.contains(&node);
        let Some(osd) = self.osds.get_mut(&node) else { return };
        let lasted = now.saturating_sub(osd.since);
        // The kernel refuses connections to an OSD that has ended, which its peers report at once.
        let has_ended = || world().server(node).process(OSD).is_some_and(|it| it.has_ended());
        match (osd.is_up, osd.works) {
            (false, true) if lasted >= BOOT => self.mark(node, true),
            (true, false) if !self.nodown && (lasted >= GRACE || has_ended()) => {
                self.mark(node, false);
            }
            (false, false) if osd.is_in && may_leave && lasted >= OUT => {
                osd.is_in = false;
                self.recovered = now + world().millis(30_000..=300_000);
                world().note(format_args!("Ceph marks the OSD of node {node} out"));
                if self.fill() > BACKFILLFULL.max(self.percent) {
                    world()
                        .violate(format!("rebuild-overflows: the OSDs get {} % full", self.fill()));
                }
            }
            _ => {}
        }
    }

    /// Marks an OSD up or down. One that still works returns by itself.
    pub(super) fn mark(&mut self, node: NodeId, is_up: bool) {
        let Some(osd) = self.osds.get_mut(&node).filter(|it| it.is_up != is_up) else { return };
        let world = world();
        (osd.is_up, osd.since) = (is_up, world.elapsed());
        osd.is_in |= is_up;
        self.recovered = self.recovered.max(world.elapsed() + world.millis(1000..=15_000));
        self.has_peered = true;
        let state = if is_up { "up" } else { "down" };
        world.note(format_args!("Ceph marks the OSD of node {node} {state}"));
    }

    /// The fill of each OSD that is in, in per cent. None has more than one copy.
    pub(super) fn fill(&self) -> u32 {
        let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let sharing = self.count(|it| it.is_in).max(sizes().0.min(self.osds.len())).max(1);
        self.percent * number(self.osds.len()) / number(sharing)
    }

    fn count(&self, matches: impl Fn(&Osd) -> bool) -> usize {
        self.osds.values().filter(|osd| matches(osd)).count()
    }

    fn up(&self) -> impl Iterator<Item = NodeId> {
        self.osds.iter().filter(|(_, osd)| osd.is_up).map(|(node, _)| *node)
    }

    /// The fewest copies of any placement group, if these nodes stop as well.
    fn copies(&self, without: &[NodeId]) -> usize {
        let is_lost =
            |(node, osd): &(&NodeId, &Osd)| osd.is_in && (!osd.is_up || without.contains(node));
        let lost = self.osds.iter().filter(is_lost).count();
        sizes().0.min(self.count(|it| it.is_in)).saturating_sub(lost)
    }

    /// Whether all placement groups are active, also if these nodes stop.
    pub(super) fn is_active(&self, without: &[NodeId]) -> bool {
        self.copies(without) >= sizes().1
    }

    pub(super) fn is_clean(&self) -> bool {
        self.copies(&[]) == sizes().0 && world().elapsed() >= self.recovered
    }

    /// The state of the worst placement groups.
    pub(super) fn state(&self) -> &'static str {
        if !self.is_active(&[]) {
            "undersized+degraded+peered"
        } else if self.copies(&[]) < sizes().0 {
            "active+undersized+degraded"
        } else if self.is_clean() {
            "active+clean"
        } else {
            "active+recovering+degraded"
        }
    }

    /// Whether all requests from a node are answered. They wait for an OSD that is silent and not yet down.
    pub(super) fn serves(&self, node: NodeId) -> bool {
        self.is_active(&[]) && self.up().all(|osd| runs(osd, OSD) && connects(node, osd))
    }

    /// Whether a node reaches any OSD.
    pub(super) fn hears(&self, node: NodeId) -> bool {
        self.up().any(|osd| runs(osd, OSD) && connects(node, osd))
    }

    /// Whether a node can write to any placement group: it reaches the primary OSD, and that one all other copies.
    pub(super) fn accepts(&self, node: NodeId) -> bool {
        let (size, least) = sizes();
        let running: Vec<NodeId> = self.up().filter(|osd| runs(*osd, OSD)).collect();
        let needed = size.saturating_sub(self.count(|it| it.is_in && !it.is_up));
        let needed = needed.min(self.up().count()).max(least);
        let peers = |primary: NodeId| running.iter().filter(|it| connects(primary, **it)).count();
        running.iter().any(|primary| connects(node, *primary) && peers(*primary) >= needed)
    }
}
