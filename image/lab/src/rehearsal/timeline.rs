//! The clients' observations by second: formats them as lines of text, and detects lost quorums. Pure.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::clients::watchers::{Ceph, Look, Postgres, ZooKeeper};
use crate::clients::writers::{KINDS, Tick};

/// The largest width of a line.
pub const WIDTH: usize = 100;

/// The heading of the columns.
pub const HEADING: &str =
    "  sec  ZooKeeper   mons  OSDs  idle  Postgres        writes into zk    pg   rbd  who acts";

/// The explanation of the columns.
pub const LEGEND: [&str; 4] = [
    "  ZooKeeper, mons  members in the quorum, of all (0 during an election); the leader",
    "  OSDs, idle       OSDs that are up, of all; placement groups that are not active",
    "  Postgres         members that answer, of all; the leader; streaming + synchronous replicas",
    "  writes           successful writes (10 are tried), ! failed ones; or the time without success",
];

/// The longest normal election of Ceph's monitors, in seconds: 10 until they notice that one does not answer
/// (`mon_lease_ack_timeout_factor` × `mon_lease`), 5 for the election (`mon_election_timeout`), and the same again if
/// another election interrupts it.
const ELECTION: usize = 30;
/// The longest normal election of ZooKeeper, in seconds. Its leader cannot hand over, so each rollout has one. The others
/// notice a silent leader after 3 s (`syncLimit`), and try to reach the new one for 2 s.
const ZOOKEEPER_ELECTION: usize = 5;

/// All observations, by second since 1970-01-01 UTC.
#[derive(Debug)]
pub struct Timeline {
    /// The number of coordinators.
    members: usize,
    /// The number of witnesses among them, which have no Postgres.
    witnesses: usize,
    /// The second in which the rollout began.
    begin: u64,
    seconds: BTreeMap<u64, Second>,
}

/// The observations of one second. `None` means that the service did not answer.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Second {
    zookeeper: Option<ZooKeeper>,
    postgres: Option<Postgres>,
    ceph: Option<Ceph>,
    writers: [Option<Tick>; KINDS.len()],
    acts: Option<String>,
}

/// The number of seconds of the rollout in which each quorum was lost.
///
/// The quorum of ZooKeeper or Postgres counts as lost in a second without a successful write in which at most half of
/// its members answered a client. The second condition is needed because writes also fail while the leader changes.
/// Ceph writes data without its monitors, so their quorum counts as lost only when it is missing for longer than an
/// election may take.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Lost {
    /// ZooKeeper, without normal elections. Its members answer only while they have a quorum.
    pub zookeeper: usize,
    /// The number of seconds of normal elections of ZooKeeper: most members ran, and soon served again.
    pub zookeeper_elections: usize,
    /// Postgres.
    pub postgres: usize,
    /// Ceph's monitors. They answer only while they have a quorum.
    pub monitors: usize,
    /// The number of seconds in which Ceph's monitors held an election. The cluster's state cannot be changed
    /// meanwhile.
    pub elections: usize,
    /// The longest of these elections, in seconds.
    pub longest_election: usize,
}

impl Timeline {
    /// A timeline for this number of coordinators, and a rollout that begins in this second.
    pub fn new(members: usize, begin: u64) -> Self {
        Self { members, witnesses: 0, begin, seconds: BTreeMap::new() }
    }

    /// The same with this number of witnesses among the coordinators.
    #[must_use]
    pub fn with_witnesses(self, witnesses: usize) -> Self {
        Self { witnesses, ..self }
    }

    /// Adds an observation of a service.
    pub fn look(&mut self, look: Look) {
        match look {
            Look::ZooKeeper(it) => {
                let second = it.second;
                self.second(second).zookeeper = Some(it);
            }
            Look::Postgres(it) => {
                let second = it.second;
                self.second(second).postgres = Some(it);
            }
            Look::Ceph(it) => {
                let second = it.second;
                self.second(second).ceph = Some(it);
            }
        }
    }

    /// Adds a writer's result; the writer is given by its index in [`KINDS`].
    pub fn tick(&mut self, writer: usize, tick: Tick) {
        if let Some(place) = self.second(tick.second).writers.get_mut(writer) {
            *place = Some(tick);
        }
    }

    /// Sets the step that the rollout executes in a second.
    pub fn acts(&mut self, second: u64, who: &str) {
        self.second(second).acts = Some(who.to_owned());
    }

    fn second(&mut self, second: u64) -> &mut Second {
        self.seconds.entry(second).or_default()
    }

    /// The observations of a second so far, with the second's number in the rollout.
    pub fn at(&self, second: u64) -> (u64, Second) {
        let seen = self.seconds.get(&second).cloned().unwrap_or_default();
        (second.saturating_sub(self.begin), seen)
    }

    /// Formats a second as a line of text.
    pub fn line(&self, second: u64) -> String {
        let (number, seen) = self.at(second);
        let (mons, osds, pgs) = storage(seen.ceph.as_ref(), self.members);
        let [zookeeper, postgres, rbd] = seen.writers.map(|tick| writes(tick.as_ref()));
        let line = format!(
            "{number:>5}  {:<11} {mons:<5} {osds:<6} {pgs:>3}  {:<15}{zookeeper:>17}{postgres:>6}{rbd:>6}  {}",
            keepers(seen.zookeeper.as_ref(), self.members),
            database(seen.postgres.as_ref(), self.members - self.witnesses),
            seen.acts.unwrap_or_default(),
        );
        cut(line.trim_end(), WIDTH)
    }

    /// The lost quorums from the beginning of the rollout until the second `end`, which is not included.
    pub fn lost(&self, end: u64) -> Lost {
        let (mut lost, mut leaderless) = (Lost::default(), Vec::new());
        for second in self.begin..end {
            let (_, seen) = self.at(second);
            let [zookeeper, postgres, _] = seen.writers.map(|tick| wrote(tick.as_ref()));
            let (serve, run) = seen.zookeeper.map_or((0, 0), |it| (it.serve, it.run));
            let answer = seen.postgres.map_or(0, |it| it.answer);
            let gone = |wrote: bool, there: usize| !wrote && there * 2 <= self.members;
            leaderless.push(gone(zookeeper, serve).then_some(run));
            lost.postgres += usize::from(gone(postgres, answer + self.witnesses));
        }
        for gap in leaderless.split(Option::is_none) {
            let has_majority = gap.iter().flatten().all(|run| run * 2 > self.members);
            if has_majority && gap.len() <= ZOOKEEPER_ELECTION {
                lost.zookeeper_elections += gap.len();
            } else {
                lost.zookeeper += gap.len();
            }
        }
        let monitors = (self.begin..end).map(|second| self.has_monitors(second));
        for without in runs(monitors) {
            if without > ELECTION {
                lost.monitors += without;
            } else {
                lost.elections += without;
                lost.longest_election = lost.longest_election.max(without);
            }
        }
        lost
    }

    fn has_monitors(&self, second: u64) -> bool {
        let seen = self.seconds.get(&second).and_then(|it| it.ceph.as_ref()?.seen.as_ref());
        seen.is_some_and(|it| it.quorum * 2 > self.members)
    }

    /// The number of seconds without a successful write until `end`, for each writer.
    pub fn without_a_write(&self, end: u64) -> [usize; KINDS.len()] {
        let mut silent = [0; KINDS.len()];
        for second in self.begin..end {
            let (_, seen) = self.at(second);
            for (count, tick) in silent.iter_mut().zip(seen.writers) {
                *count += usize::from(!wrote(tick.as_ref()));
            }
        }
        silent
    }
}

/// The lengths of all unbroken runs of seconds that are not good.
fn runs(good: impl Iterator<Item = bool>) -> Vec<usize> {
    let seconds: Vec<bool> = good.collect();
    seconds.split(|good| *good).map(<[bool]>::len).filter(|length| *length > 0).collect()
}

fn wrote(tick: Option<&Tick>) -> bool {
    tick.is_some_and(|tick| tick.written > 0)
}

/// `3/3 n2`: members that serve, of all; the leader.
fn keepers(seen: Option<&ZooKeeper>, members: usize) -> String {
    let Some(seen) = seen else { return format!("?/{members}") };
    let leader = seen.leader.as_deref().unwrap_or("-");
    cut(&format!("{}/{members} {leader}", seen.serve), 11)
}

/// `3/3 n2 2+1`: members that answer, of all; the leader; streaming replicas + synchronous replicas.
fn database(seen: Option<&Postgres>, members: usize) -> String {
    let Some(seen) = seen else { return format!("?/{members}") };
    let leader = cut(seen.leader.as_deref().unwrap_or("-"), 7);
    format!("{}/{members} {leader} {}+{}", seen.answer, seen.streaming, seen.sync)
}

/// Monitors in the quorum, OSDs that are up, and inactive placement groups.
fn storage(seen: Option<&Ceph>, members: usize) -> (String, String, String) {
    let Some(seen) = seen.and_then(|it| it.seen.as_ref()) else {
        return (format!("?/{members}"), "?".into(), "?".into());
    };
    let osds = format!("{}/{}", seen.up, seen.osds);
    (format!("{}/{members}", seen.quorum), osds, seen.inactive.to_string())
}

/// `10`: successful writes; `9!1`: successful and failed writes; `2.1s`: the time without a successful write.
fn writes(tick: Option<&Tick>) -> String {
    let Some(tick) = tick else { return "?".into() };
    match (tick.written, tick.errors) {
        (0, _) if tick.pause < 100.0 => format!("{:.1}s", tick.pause),
        (0, _) => format!("{:.0}s", tick.pause),
        (written, 0) => written.to_string(),
        (written, errors) => format!("{written}!{errors}"),
    }
}

/// Shortens a text to this width.
pub fn cut(text: &str, width: usize) -> String {
    if text.chars().count() <= width {
        return text.to_owned();
    }
    text.chars().take(width.saturating_sub(1)).chain(['…']).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::watchers::Storage;

    fn zookeeper(second: u64, serve: usize) -> Look {
        let leader = (serve > 1).then(|| "n2".to_owned());
        Look::ZooKeeper(ZooKeeper { second, serve, run: serve, leader })
    }

    fn postgres(second: u64, answer: usize) -> Look {
        let leader = Some("coordinator-1".into());
        Look::Postgres(Postgres { second, answer, leader, streaming: 2, sync: 1 })
    }

    fn ceph(second: u64, quorum: usize) -> Look {
        let seen = Storage { quorum, up: 3, osds: 4, inactive: 12 };
        Look::Ceph(Ceph { second, seen: Some(seen) })
    }

    fn tick(second: u64, written: u64, errors: u64) -> Tick {
        Tick { second, written, errors, pause: 1.27 }
    }

    fn whole(second: u64) -> Timeline {
        let mut timeline = Timeline::new(3, 100);
        for look in [zookeeper(second, 3), postgres(second, 3), ceph(second, 3)] {
            timeline.look(look);
        }
        for writer in 0..KINDS.len() {
            timeline.tick(writer, tick(second, 10, 0));
        }
        timeline
    }

    #[test]
    fn a_second_is_a_line_under_its_heading() {
        let mut timeline = whole(131);
        timeline.tick(1, tick(131, 8, 2));
        timeline.tick(2, tick(131, 0, 0));
        timeline.acts(131, "n4 is off");
        let unknown = timeline.line(132);
        let expected = [
            "  sec  ZooKeeper   mons  OSDs  idle  Postgres        writes into zk    pg   rbd  who acts",
            "   31  3/3 n2      3/3   3/4     12  3/3 coordi… 2+1               10   8!2  1.3s  n4 is off",
            "   32  ?/3         ?/3   ?        ?  ?/3                            ?     ?     ?",
        ];
        assert_eq!([HEADING, &timeline.line(131), &unknown], expected);
    }

    #[test]
    fn a_long_pause_leaves_room_beside_it() {
        let mut timeline = whole(131);
        for writer in 0..KINDS.len() {
            timeline.tick(writer, Tick { pause: 1442.6, ..tick(131, 0, 3) });
        }
        assert!(timeline.line(131).ends_with(" 1443s 1443s 1443s"), "{}", timeline.line(131));
    }

    #[test]
    fn no_line_is_wider_than_a_terminal() {
        let mut timeline = whole(131);
        timeline.acts(131, &"long ".repeat(40));
        assert_eq!(timeline.line(131).chars().count(), WIDTH);
        assert!(HEADING.len() <= WIDTH);
        assert!(LEGEND.iter().all(|line| line.len() <= WIDTH));
    }

    #[test]
    fn a_quorum_is_lost_when_nothing_is_written_and_no_majority_answers() {
        assert_eq!(whole(100).lost(101), Lost::default());
        for (written, serve, lost) in [(0, 1, 1), (0, 0, 1), (0, 2, 0), (1, 0, 0)] {
            let mut timeline = whole(100);
            timeline.look(zookeeper(100, serve));
            timeline.tick(0, tick(100, written, 0));
            let expected = Lost { zookeeper: lost, ..Lost::default() };
            assert_eq!(timeline.lost(101), expected, "{written} written, {serve} serve");
            assert_eq!(timeline.without_a_write(101), [usize::from(written == 0), 0, 0]);
        }
    }

    #[test]
    fn an_election_of_zookeeper_is_short_and_has_a_running_majority() {
        for (length, run, expected) in
            [(1, 2, (0, 1)), (5, 2, (0, 5)), (6, 3, (6, 0)), (1, 1, (1, 0))]
        {
            let mut timeline = Timeline::new(3, 0);
            (0..10).for_each(|second| timeline.look(zookeeper(second, 3)));
            for second in 1..=length {
                timeline.look(Look::ZooKeeper(ZooKeeper { second, serve: 0, run, leader: None }));
            }
            let lost = timeline.lost(10);
            assert_eq!(
                (lost.zookeeper, lost.zookeeper_elections),
                expected,
                "{length} s, {run} run"
            );
        }
    }

    #[test]
    fn a_service_without_observations_counts_as_down() {
        let timeline = Timeline::new(3, 100);
        let elections = Lost { elections: 2, longest_election: 2, ..Lost::default() };
        assert_eq!(timeline.lost(102), Lost { zookeeper: 2, postgres: 2, ..elections });
    }

    #[test]
    fn short_elections_do_not_count_as_a_lost_quorum() {
        let mut timeline = Timeline::new(3, 0);
        for second in 0..100 {
            let elects = (10..17).contains(&second) || (20..22).contains(&second);
            timeline.look(ceph(second, if elects || second >= 60 { 0 } else { 2 }));
        }
        let Lost { monitors, elections, longest_election, .. } = timeline.lost(60);
        assert_eq!((monitors, elections, longest_election), (0, 9, 7));
        let Lost { monitors, elections, .. } = timeline.lost(100);
        assert_eq!((monitors, elections), (40, 9));
    }

    #[test]
    fn observations_before_the_rollout_do_not_count() {
        let mut timeline = whole(100);
        timeline.look(zookeeper(90, 0));
        timeline.tick(0, tick(90, 0, 3));
        assert_eq!(timeline.lost(101), Lost::default());
    }
}
