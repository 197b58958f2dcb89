//! Verifies that FRR announces the active ports of managed networks.
//!
//! FRR 10.3 reads the events of links and those of forwarding entries in two threads. It ignores an entry whose event
//! overtakes that of its link, and never reads the entry again. So `trilith-network` asks FRR for each address, and makes the
//! kernel repeat the events of a port that FRR has missed.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use serde::Deserialize;
use trilith_types::names::MacAddr;
use trilith_types::networks::Kind;

use super::kernel::{Object, Step};
use super::scope::{Local, Scope};

/// The time until the first question. It doubles with each answer that lacks the port.
const FIRST: Duration = Duration::from_millis(20);
/// The longest time between two questions for a port that is not announced.
const LONGEST: Duration = Duration::from_secs(5);
/// The time between two questions for a port that is announced.
const AGAIN: Duration = Duration::from_mins(1);
/// The number of answers without the port from which on people are informed. They take about 15 s.
const PATIENCE: u32 = 10;

/// A port that FRR must announce.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Announcement {
    /// The index of its interface.
    index: u32,
    /// The VNI of its network.
    vni: u32,
    /// Its addresses.
    addresses: Vec<IpAddr>,
    /// Its entries in the kernel.
    entries: Vec<Object>,
}

/// The state of an address in FRR, from the best to the worst.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Answer {
    /// FRR announces it from this node.
    Announced,
    /// FRR has missed it.
    Missing,
    /// FRR has it from another node.
    Remote,
    /// FRR does not answer, for this reason.
    Silent(String),
}

/// The ports that FRR must announce, each with its next question.
#[derive(Debug, Default)]
pub struct Announcements(BTreeMap<MacAddr, Watched>);

#[derive(Debug)]
struct Watched {
    port: Announcement,
    due: Duration,
    /// The number of answers in a row that lacked the port.
    misses: u32,
    last: Answer,
}

impl<'a> Scope<'a> {
    /// The active ports of managed networks.
    pub fn announcements(&self) -> BTreeMap<MacAddr, Announcement> {
        let announcement = |(mac, local): (&MacAddr, &Local<'a>)| {
            let Kind::Managed { vni, .. } = local.member.network.kind else { return None };
            let (addresses, entries) = (local.member.port.addresses.clone(), self.entries(local));
            let index = local.index.filter(|_| local.is_active)?;
            Some((*mac, Announcement { index, vni, addresses, entries }))
        };
        self.ports.iter().filter_map(announcement).collect()
    }
}

impl Announcement {
    /// The commands for zebra, one for each address.
    pub fn questions(&self) -> impl Iterator<Item = String> {
        let vni = self.vni;
        self.addresses.iter().map(move |it| format!("show evpn arp-cache vni {vni} ip {it} json"))
    }
}

impl Answer {
    /// Parses the output of one of [`Announcement::questions`], which is empty for an unknown address.
    pub fn read(mac: MacAddr, output: &str) -> Self {
        #[derive(Deserialize)]
        struct Neighbour {
            r#type: String,
            state: String,
            mac: MacAddr,
        }
        match serde_json::from_str::<Neighbour>(output) {
            Ok(it) if it.r#type == "remote" => Self::Remote,
            Ok(it) if it.mac == mac && it.state == "active" => Self::Announced,
            Ok(_) | Err(_) => Self::Missing,
        }
    }
}

impl Announcements {
    /// Watches exactly these ports. `now` is the time since any fixed moment, here and in the other functions.
    pub fn follow(&mut self, ports: BTreeMap<MacAddr, Announcement>, now: Duration) {
        self.0.retain(|mac, watched| ports.get(mac) == Some(&watched.port));
        for (mac, port) in ports {
            let new = Watched { port, due: now + FIRST, misses: 0, last: Answer::Missing };
            self.0.entry(mac).or_insert(new);
        }
    }

    /// The time of the next question.
    pub fn next(&self) -> Option<Duration> {
        self.0.values().map(|watched| watched.due).min()
    }

    /// The ports for which FRR must be asked, the most urgent first.
    pub fn due(&self, now: Duration) -> Vec<(MacAddr, Announcement)> {
        let mut due: Vec<_> = self.0.iter().filter(|(_, it)| it.due <= now).collect();
        due.sort_by_key(|(_, it)| (it.last == Answer::Announced, it.due));
        due.into_iter().map(|(mac, it)| (*mac, it.port.clone())).collect()
    }

    /// Notes the worst answer for the addresses of a port, and returns the steps that repeat its events. The kernel must be
    /// read between two answers.
    pub fn note(&mut self, mac: MacAddr, answer: Answer, now: Duration) -> Vec<Step> {
        let Some(watched) = self.0.get_mut(&mac) else { return Vec::new() };
        // After a VM has left, FRR has the new route a moment before the kernel. A repetition would take the port back.
        let repeats = answer == Answer::Missing || (answer == Answer::Remote && watched.misses > 1);
        watched.misses =
            if answer == Answer::Announced { 0 } else { watched.misses.saturating_add(1) };
        let pause = FIRST.saturating_mul(1 << watched.misses.min(16)).min(LONGEST);
        watched.due = now + if answer == Answer::Announced { AGAIN } else { pause };
        watched.last = answer;
        watched.port.entries.iter().filter(|_| repeats).cloned().map(Step::Repeat).collect()
    }

    /// The ports that other nodes have been unable to reach for some time, for people.
    pub fn problems(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter(|(_, it)| it.misses >= PATIENCE).map(|(mac, it)| match &it.last {
            Answer::Silent(why) => format!("cannot ask FRR whether it announces {mac}: {why}"),
            Answer::Announced | Answer::Missing | Answer::Remote => {
                format!("FRR does not announce {mac}, so other nodes cannot reach it")
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAC: MacAddr = MacAddr([0x52, 0, 0, 0, 0, 1]);

    fn ports(index: u32) -> BTreeMap<MacAddr, Announcement> {
        let (addresses, entries) = (vec![[10, 0, 0, 2].into()], vec![Object::Station(MAC)]);
        [(MAC, Announcement { index, vni: 7, addresses, entries })].into()
    }

    /// Gives the answers when they are due, and returns after which of them the events are repeated.
    fn repetitions(all: &mut Announcements, answers: &[Answer]) -> Vec<bool> {
        let note = |answer: &Answer| {
            let now = all.next().unwrap();
            assert_eq!((all.due(now).len(), all.due(now.saturating_sub(FIRST)).len()), (1, 0));
            all.note(MAC, answer.clone(), now) == [Step::Repeat(Object::Station(MAC))]
        };
        answers.iter().map(note).collect()
    }

    #[test]
    fn a_missed_port_is_repeated_at_once_and_a_remote_one_after_three_answers() {
        use Answer::{Announced, Missing, Remote};
        let mut all = Announcements::default();
        all.follow(ports(1), Duration::ZERO);
        let answers = [Missing, Announced, Remote, Remote, Remote, Announced];
        assert_eq!(repetitions(&mut all, &answers), [true, false, false, false, true, false]);
        all.follow(ports(1), Duration::ZERO);
        assert!(all.next() > Some(AGAIN));
        all.follow(ports(2), Duration::ZERO);
        assert_eq!(all.next(), Some(FIRST));
    }

    #[test]
    fn a_silent_frr_is_reported_after_some_time_and_nothing_is_repeated() {
        let mut all = Announcements::default();
        all.follow(ports(1), Duration::ZERO);
        let answers = vec![Answer::Silent("no socket".into()); 5];
        for problems in [0, 1] {
            assert_eq!(repetitions(&mut all, &answers), [false; 5]);
            assert_eq!(all.problems().filter(|it| it.ends_with("no socket")).count(), problems);
        }
        all.follow(BTreeMap::new(), Duration::ZERO);
        assert_eq!((all.next(), all.problems().count()), (None, 0));
    }

    #[test]
    fn only_an_active_local_neighbour_with_the_own_card_is_announced() {
        let own = r#"{"ip":"10.0.0.2","type":"local","state":"active","mac":"52:00:00:00:00:01"}"#;
        assert_eq!(Answer::read(MAC, own), Answer::Announced);
        assert_eq!(Answer::read(MAC, &own.replace("local", "remote")), Answer::Remote);
        for output in ["", "{}", &own.replace("active", "inactive"), &own.replace(":01", ":02")] {
            assert_eq!(Answer::read(MAC, output), Answer::Missing, "{output}");
        }
    }
}
