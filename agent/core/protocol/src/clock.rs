//! Decides which time a node uses, from its own clock, the coordinators' clocks and the time servers.
//!
//! chrony corrects only small errors, because it can follow a single source. Larger steps are
//! decided here. Each clock is given as its *base*: the time that it would have shown at the boot
//! of this node. A base stays the same while time passes, so a change of it is a step. All values
//! are seconds; times count from 1970-01-01 UTC.

use serde::{Deserialize, Serialize};
use trilith_node::render::chrony::TOLERANCE;

pub mod ntp; // requests and answers of NTP
#[cfg(test)]
mod tests;

/// The longest gap that counts at once as time that has passed. It covers a reboot.
const GAP: i64 = 3600;
/// The running time after which a longer gap counts.
const PROBATION: i64 = 86_400;
/// The time in which the other coordinators must follow a time server too.
const FOLLOW: i64 = 300;
/// The time after which missing answers are a problem.
const SILENCE: i64 = 600;
/// The time after the start of the service in which links and routes may still be coming up.
const START: i64 = 120;
/// The time between two writes of the saved time.
const SAVE: i64 = 600;

/// The bases of all clocks at one moment. `None` stands for a source that does not answer.
#[derive(Debug, Clone, Default)]
pub struct Readings {
    /// The time since the boot.
    pub uptime: i64,
    /// The system clock.
    pub own: i64,
    /// Whether this node is a coordinator.
    pub coordinates: bool,
    /// The other coordinators.
    pub coordinators: Vec<Option<i64>>,
    /// The time servers.
    pub servers: Vec<Option<i64>>,
    /// The time from which the node's certificate is valid. No earlier time can be right.
    pub issued: i64,
}

/// The part of a [`Clock`] that outlasts a boot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    /// A time that has certainly passed.
    passed: i64,
    gap: Option<Gap>,
}

/// Time that the clock shows, but that this node has not measured: a step, or a period without power.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Gap {
    length: i64,
    /// The value of [`Saved::passed`] from which it counts.
    due: i64,
}

/// A problem with the time of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fault {
    /// No time server answers.
    NoServer,
    /// The time servers have another time, or do not agree.
    ServersDiffer,
    /// No majority of the coordinators has the time of the system clock.
    #[serde(other)]
    Unconfirmed,
}

/// The time of a node during one boot.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clock {
    /// The base that the system clock should have.
    pub base: i64,
    /// Whether most coordinators have had this time since the last step.
    pub is_confirmed: bool,
    /// The problem of the last readings.
    pub fault: Option<Fault>,
    /// The uptime of the last step.
    stepped: i64,
    /// The time that had certainly passed at the boot; `None`: the node's time was never confirmed.
    certain: Option<Saved>,
    /// Whether the hardware clock has lost the time, and no other clock has replaced it yet.
    is_lost: bool,
    /// The uptime at which this process first had the time of the time servers.
    #[serde(skip)]
    met: Option<i64>,
    /// The uptime since which no time server answers.
    silent: Option<i64>,
}

/// The time for decisions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Time {
    /// The best known time.
    pub now: u64,
    /// A time that has certainly passed. Only this one lets data expire.
    pub passed: u64,
    /// `now` if most coordinators confirm it, else `passed`.
    pub confirmed: u64,
    /// The seconds for which `now` has run without a step.
    pub steady: u64,
}

/// Whether two clocks are so close that chrony corrects the rest.
pub fn agree(one: i64, other: i64) -> bool {
    one.abs_diff(other) <= TOLERANCE
}

/// The pause before the next requests to the time servers, after their last answers. `age`: the
/// running time of the service.
pub fn poll(servers: &[Option<i64>], age: i64) -> u64 {
    // The long pause is chrony's shortest interval.
    if age < START && servers.iter().all(Option::is_none) { 4 } else { 64 }
}

fn support(base: i64, all: &[i64]) -> usize {
    all.iter().filter(|it| agree(base, **it)).count()
}

/// The base that most of `total` clocks have.
fn shared(all: &[i64], total: usize) -> Option<i64> {
    all.iter().copied().find(|it| support(*it, all) > total / 2)
}

impl Saved {
    /// Whether to write it over the stored value. After a step back, that one would set the next boot ahead again.
    pub fn replaces(self, stored: Option<Self>) -> bool {
        stored.is_none_or(|old| {
            !agree(self.passed, old.passed) && !(0..SAVE).contains(&(self.passed - old.passed))
        })
    }
}

impl Readings {
    fn voters(&self) -> usize {
        self.coordinators.len() + usize::from(self.coordinates)
    }

    /// The coordinators that answer, in ascending order. `own` counts if this node is one.
    fn votes(&self, own: Option<i64>) -> Vec<i64> {
        let others = self.coordinators.iter().flatten().copied();
        let mut all: Vec<i64> = others.chain(own.filter(|_| self.coordinates)).collect();
        all.sort_unstable();
        all
    }

    fn confirms(&self, base: i64) -> bool {
        support(base, &self.votes(Some(base))) > self.voters() / 2
    }

    /// The base nearest to the system clock with no majority ahead of it or behind it: the median, if all answer.
    fn median(&self) -> i64 {
        let (votes, half) = (self.votes(Some(self.own)), self.voters() / 2);
        let limits = votes.iter().nth_back(half).zip(votes.get(half));
        limits.map_or(self.own, |(least, most)| self.own.max(*least).min(*most))
    }

    /// The base of most time servers that answer, and the number of those that have it.
    fn served(&self) -> Option<(i64, usize)> {
        let possible = self.servers.iter().flatten().filter(|it| *it + self.uptime >= self.issued);
        let all: Vec<i64> = possible.copied().collect();
        shared(&all, all.len()).map(|base| (base, support(base, &all)))
    }
}

impl Clock {
    /// The clock after a boot: no earlier than the saved time and the node's certificate.
    pub fn boot(saved: Option<Saved>, readings: &Readings) -> Self {
        let Readings { uptime, own, issued, .. } = *readings;
        let base = own.max(saved.map_or(issued, |it| it.passed.max(issued)) - uptime);
        let is_lost = !agree(base, own);
        Self { base, stepped: uptime, certain: saved, is_lost, ..Self::default() }
    }

    /// Decides on the time from new readings.
    pub fn update(&mut self, readings: &Readings) {
        let Readings { uptime, own, .. } = *readings;
        let base = Some(self.choose(readings)).filter(|it| !agree(*it, own)).unwrap_or(own);
        if !agree(base, self.base) {
            (self.stepped, self.is_confirmed, self.is_lost) = (uptime, false, false);
        }
        self.base = base;
        self.is_confirmed |= readings.confirms(base);
        self.is_lost &= !self.is_confirmed;
        if readings.served().is_some_and(|(served, _)| agree(served, base)) {
            self.met.get_or_insert(uptime);
        }
        let is_silent = readings.servers.iter().all(Option::is_none);
        self.silent = is_silent.then(|| self.silent.unwrap_or(uptime));
        self.fault = self.find_fault(readings);
        self.count_passed(uptime);
    }

    fn choose(&self, readings: &Readings) -> i64 {
        let others = readings.votes(None);
        let majority = shared(&others, readings.voters());
        // One time server sets the time once. Later it can only keep it, unless the coordinators
        // have stayed with another.
        let served = readings.served().filter(|(base, servers)| {
            let is_outvoted = |met| majority.is_some() && readings.uptime > met + FOLLOW;
            *servers > 1 || self.met.is_none_or(|met| agree(*base, self.base) && !is_outvoted(met))
        });
        let later = others.into_iter().find(|it| *it > self.base && !agree(*it, self.base));
        match served {
            Some((base, _)) => base,
            None if self.is_lost => majority.or(later).unwrap_or(self.base.max(readings.own)),
            None => readings.median(),
        }
    }

    fn find_fault(&self, readings: &Readings) -> Option<Fault> {
        let lasts = |since: i64| readings.uptime >= since + SILENCE;
        let most_answer = readings.votes(Some(readings.own)).len() > readings.voters() / 2;
        let is_overdue = !self.is_confirmed && lasts(self.stepped);
        if is_overdue || (most_answer && !readings.confirms(readings.own)) {
            return Some(Fault::Unconfirmed);
        }
        let differ = readings.served().is_none_or(|(base, _)| !agree(base, self.base));
        match self.silent {
            Some(since) => {
                (lasts(since) && !readings.servers.is_empty()).then_some(Fault::NoServer)
            }
            None => differ.then_some(Fault::ServersDiffer),
        }
    }

    /// Moves the certain time towards the clock: back at once, forward only with agreement, and far only with patience.
    fn count_passed(&mut self, uptime: i64) {
        let whole = Saved { passed: self.base, gap: None };
        let Some(certain) = &mut self.certain else {
            self.certain = self.is_confirmed.then_some(whole);
            return;
        };
        let (length, now) = (self.base - certain.passed, certain.passed + uptime);
        if length <= if self.is_confirmed { GAP } else { 0 } {
            *certain = whole;
        } else if self.is_confirmed {
            let gap = *certain.gap.get_or_insert(Gap { length, due: now + PROBATION });
            if now >= gap.due {
                *certain = Saved { passed: certain.passed + gap.length.min(length), gap: None };
            }
        }
    }

    /// Whether no time server has answered the last requests. It is a [`Fault`] only after some minutes.
    pub fn are_servers_silent(&self) -> bool {
        self.silent.is_some()
    }

    /// The pause before the next readings. `age`: the running time of the service.
    pub fn pause(&self, age: i64) -> u64 {
        if self.is_confirmed && (self.met.is_some() || age >= START) { 10 } else { 1 }
    }

    /// The value to store for the next boot.
    pub fn saved(&self, uptime: i64) -> Option<Saved> {
        self.certain.map(|it| Saved { passed: it.passed + uptime, ..it })
    }

    /// The time at an uptime. `system`: the time of the system clock, which counts unless it has stepped.
    pub fn time(&self, uptime: i64, system: i64) -> Time {
        let now = if agree(system, self.base + uptime) { system } else { self.base + uptime };
        let passed = self.certain.map_or(0, |it| now - (self.base - it.passed).max(0));
        let [now, passed, steady] =
            [now, passed, uptime - self.stepped].map(|it| it.max(0).cast_unsigned());
        Time { now, passed, confirmed: if self.is_confirmed { now } else { passed }, steady }
    }
}
