//! The state of the UPS. Each coordinator that reaches it publishes a [`Reading`], from which [`super::site`] decides.

use std::collections::BTreeSet;

use trilith_node::render::rollout::settings::{UpsEntry, UpsSource};

use super::flaws::Flaw;
use super::nut::Dump;
use crate::records::Snapshot;
pub use crate::records::stored::shutdown::{Reading, Supply};

/// The seconds for which a change of the supply must last before it counts. A generator takes over within that time.
pub(super) const STEADY: u64 = 30;
/// The longest time on battery for a UPS that does not report its runtime.
const BLIND: u64 = 300;
/// The shortest time for which a UPS that has fallen silent on battery still counts as on battery.
pub(super) const LOST: u64 = 900;
/// The time for which a forced shutdown counts. A server that stays on never takes it back.
const FORCED: u64 = 300;
/// The per cents that a battery must lose before a discharge with mains power counts. Some models report one whenever it is full.
const FALL: u8 = 3;
/// The lowest charge in per cent from which the runtime of a full battery is estimated.
const HALF: u8 = 50;
/// The value of `ups.command` that declines a command.
pub(crate) const NO_COMMAND: &str = "none";

/// One answer of the UPS.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sample {
    /// Whether it has no mains power.
    pub is_on_battery: bool,
    /// Whether its battery is low.
    pub is_low: bool,
    /// Whether its NUT server is about to switch it off.
    pub is_forced: bool,
    /// The seconds that its battery would last.
    pub runtime: Option<u64>,
    /// The charge of its battery in per cent.
    pub charge: Option<u8>,
}

impl Reading {
    /// The reading that counts, of those of all coordinators.
    pub fn of(records: &Snapshot) -> Option<Self> {
        let all = || records.ups.values().map(|it| &it.value);
        let can_cycle = all().any(|it| it.can_cycle);
        let flaws = all().flat_map(|it| &it.flaws).filter(|it| !(can_cycle && it.blocks_command()));
        Some(Self {
            can_cycle,
            flaws: flaws.copied().collect(),
            full_runtime: all().filter_map(|it| it.full_runtime).min(),
            will_cycle: all().any(|it| it.will_cycle),
            ..all().max_by_key(|it| it.supply)?.clone()
        })
    }

    /// The reading as text for people.
    pub fn text(&self) -> String {
        let supply = match self.supply {
            Supply::Unknown => "does not answer",
            Supply::Lost => "was on battery, and does not answer",
            Supply::Mains => "has mains power",
            Supply::Charging => "has mains power, and a low battery",
            Supply::Unsteady => "has just lost or regained mains power",
            Supply::Battery | Supply::Overdue => "is on battery",
            Supply::Critical => "is about to switch off",
        };
        let charge = self.charge.map(|it| format!(", charge {it} %"));
        let runtime = self.runtime.map(|it| format!(", {} min left", it / 60));
        let problem = self.problem.as_ref().map(|it| format!(": {it}"));
        [Some(supply.to_owned()), charge, runtime, problem].into_iter().flatten().collect()
    }
}

/// The memory of one coordinator. Times are seconds on its own monotonic clock.
#[derive(Debug, Default)]
pub struct Watch {
    /// The last sample, with its time.
    last: Option<(Sample, u64)>,
    /// The time from which the present failure counts, and its last time on battery. It ends only with steady mains power.
    failure: Option<(u64, u64)>,
    /// The time until which the present forced shutdown counts.
    forced: Option<u64>,
    /// The highest charge since the battery began to empty with mains power.
    peak: Option<u8>,
    /// The last [`Reading::full_runtime`]. Each change is a write to ZooKeeper.
    full_runtime: Option<u64>,
}

/// A coordinator's memory of all readings. They end with their sessions, also that of the only node with a cable.
#[derive(Debug, Default)]
pub struct Memory(Option<(Reading, u64)>);

impl Memory {
    /// The reading that counts, from [`Reading::of`]. `now`: seconds on a monotonic clock.
    pub fn note(&mut self, present: Option<Reading>, now: u64) -> Option<Reading> {
        if let Some(known) = present.as_ref().filter(|it| it.supply != Supply::Unknown) {
            self.0 = Some((known.clone(), now));
            return present;
        }
        let is_lost = |it: &Reading| it.supply.has_failed() && it.supply != Supply::Lost;
        let Some((last, time)) = self.0.as_ref().filter(|(it, _)| is_lost(it)) else {
            return present;
        };
        let last = Reading { can_cycle: false, will_cycle: false, ..last.clone() };
        match now.saturating_sub(*time) {
            ..STEADY => Some(last),
            silence if silence < lost_for(last.runtime) => {
                Some(Reading { supply: Supply::Lost, runtime: None, ..last })
            }
            _ => present,
        }
    }
}

/// The time after which a site that still runs has mains power again. Without VMs, its battery lasts longer than predicted.
fn lost_for(runtime: Option<u64>) -> u64 {
    LOST.max(runtime.unwrap_or_default().saturating_mul(3))
}

impl Watch {
    /// Notes an answer or the reason for its lack. Returns `None` after a short silence, which changes nothing.
    pub fn read(
        &mut self,
        answer: &Result<Dump, String>,
        settings: &UpsEntry,
        now: u64,
    ) -> Option<Reading> {
        let dump = match answer {
            Ok(dump) => dump,
            Err(why) => return self.note(Err(why.clone()), settings, now),
        };
        let sample = dump.sample().map(|it| self.with_discharge(it, dump.discharges()));
        let full_runtime = sample.as_ref().ok().and_then(|it| self.estimate(*it));
        let obstacle = match settings.source {
            UpsSource::Server { login: None, .. } => Some(Flaw::NoUser),
            UpsSource::Server { .. } | UpsSource::Driver { .. } => {
                (!dump.has(&settings.command)).then_some(Flaw::NoCommand)
            }
        };
        let is_wanted = settings.command != NO_COMMAND;
        let can_cycle = is_wanted && obstacle.is_none();
        let mut flaws = dump.flaws(can_cycle);
        flaws.extend(obstacle.filter(|_| is_wanted && sample.is_ok()));
        Some(Reading { can_cycle, full_runtime, flaws, ..self.note(sample, settings, now)? })
    }

    /// Counts a battery that empties as a power failure, whatever the UPS reports.
    fn with_discharge(&mut self, sample: Sample, discharges: bool) -> Sample {
        self.peak = self.peak.max(sample.charge).filter(|_| discharges);
        let both = self.peak.zip(sample.charge);
        let falls = both.map_or(sample.is_low, |(peak, charge)| peak - charge >= FALL);
        Sample { is_on_battery: sample.is_on_battery || (discharges && falls), ..sample }
    }

    /// The runtime of a full battery.
    fn estimate(&mut self, Sample { is_on_battery, runtime, charge, .. }: Sample) -> Option<u64> {
        let charge = Some(charge.unwrap_or(100)).filter(|it| *it >= HALF && !is_on_battery)?;
        // Some models report 0 for a runtime that they do not know.
        let new = runtime.filter(|it| *it > 0)?.saturating_mul(100) / u64::from(charge);
        let kept = self.full_runtime.filter(|old| old.abs_diff(new) <= old / 10);
        Some(*self.full_runtime.insert(kept.unwrap_or(new)))
    }

    fn note(
        &mut self,
        answer: Result<Sample, String>,
        settings: &UpsEntry,
        now: u64,
    ) -> Option<Reading> {
        let (supply, sample, problem) = match answer {
            Ok(mut sample) => {
                sample.is_forced = self.is_forced(sample, now);
                (self.supply(sample, settings, now), sample, None)
            }
            Err(why) => (self.silence(now)?, Sample::default(), Some(why)),
        };
        Some(Reading {
            supply,
            runtime: sample.runtime.filter(|_| sample.is_on_battery && !sample.is_forced),
            charge: sample.charge.map(|it| it - it % 5),
            can_cycle: false,
            will_cycle: false,
            problem,
            full_runtime: None,
            flaws: BTreeSet::new(),
        })
    }

    fn is_forced(&mut self, sample: Sample, now: u64) -> bool {
        let is_old = self.last.is_none() && !sample.is_on_battery;
        let until = self.forced.unwrap_or(if is_old { now } else { now + FORCED });
        self.forced = sample.is_forced.then_some(until);
        sample.is_forced && now < until
    }

    fn supply(&mut self, sample: Sample, settings: &UpsEntry, now: u64) -> Supply {
        // A failure that is there at the first answer may be old.
        let due = if self.last.replace((sample, now)).is_some() { now + STEADY } else { now };
        let Sample { is_on_battery, is_low, is_forced, runtime, charge } = sample;
        self.failure = match self.failure {
            known if is_on_battery => Some((known.map_or(due, |(due, _)| due), now)),
            known => known.filter(|(_, last)| now < last + STEADY),
        };
        let after = settings.after.map(|it| it.as_duration().as_secs());
        let limit = after.or(runtime.is_none().then_some(BLIND)).unwrap_or(u64::MAX);
        match self.failure.map(|(due, _)| (now + STEADY).saturating_sub(due)) {
            _ if is_forced || (is_on_battery && is_low) => Supply::Critical,
            Some(time) if !is_on_battery || time < STEADY => Supply::Unsteady,
            Some(time) if time >= limit => Supply::Overdue,
            Some(_) => Supply::Battery,
            None if is_low || charge.is_some_and(|it| it < settings.min_charge) => Supply::Charging,
            None => Supply::Mains,
        }
    }

    fn silence(&mut self, now: u64) -> Option<Supply> {
        let Some((sample, time)) = self.last else { return Some(Supply::Unknown) };
        let silence = now.saturating_sub(time);
        if silence < STEADY {
            return None;
        }
        let is_lost = sample.is_on_battery || sample.is_forced;
        if is_lost && silence < lost_for(sample.runtime) {
            return Some(Supply::Lost);
        }
        *self = Self::default();
        Some(Supply::Unknown)
    }
}

#[cfg(test)]
mod tests {
    use super::Supply::{Battery, Charging, Critical, Lost, Mains, Overdue, Unknown, Unsteady};
    use super::*;
    use trilith_types::names::Period;

    /// Checks the supply after each answer. `?` is silence, `B` the battery, `L` a low one, and `N` an unknown runtime.
    fn check(after: Option<u32>, story: &[(u64, &str, Option<Supply>)]) {
        let (source, after) =
            (UpsSource::Driver { socket: "a".into() }, after.map(Period::seconds));
        let settings = UpsEntry { source, command: "a".into(), after, min_charge: 20 };
        let mut watch = Watch::default();
        for (now, flags, expected) in story {
            let sample = Sample {
                is_on_battery: flags.contains('B'),
                is_low: flags.contains('L'),
                is_forced: flags.contains('F'),
                runtime: (!flags.contains('N')).then_some(600),
                charge: Some(if flags.contains('E') { 19 } else { 80 }),
            };
            let answer = if *flags == "?" { Err("silent".into()) } else { Ok(sample) };
            assert_eq!(watch.note(answer, &settings, *now).map(|it| it.supply), *expected, "{now}");
        }
    }

    #[test]
    fn only_a_lasting_change_of_the_supply_counts() {
        let story = [(0, "", Mains), (1, "B", Unsteady), (9, "", Unsteady), (31, "", Mains)];
        check(None, &story.map(|(now, flags, it)| (now, flags, Some(it))));
        let story = [(0, "", Mains), (0, "B", Unsteady), (20, "", Unsteady), (30, "B", Battery)];
        check(None, &story.map(|(now, flags, it)| (now, flags, Some(it))));
    }

    #[test]
    fn a_low_battery_counts_at_once_and_only_without_mains_power() {
        for (flags, supply) in
            [("BL", Critical), ("BF", Critical), ("L", Charging), ("E", Charging)]
        {
            check(None, &[(0, flags, Some(supply))]);
        }
    }

    #[test]
    fn the_time_on_battery_is_limited_on_request_or_without_a_runtime() {
        for (after, flags, limit) in [(Some(60), "B", 60), (None, "BN", BLIND)] {
            let story = [(0, Battery), (limit - STEADY - 1, Battery), (limit - STEADY, Overdue)];
            check(after, &story.map(|(now, it)| (now, flags, Some(it))));
        }
    }

    #[test]
    fn a_forced_shutdown_that_is_never_taken_back_ends() {
        check(None, &[(0, "F", Some(Mains))]);
        check(
            None,
            &[(0, "", Some(Mains)), (1, "F", Some(Critical)), (1 + FORCED, "F", Some(Mains))],
        );
    }

    #[test]
    fn a_failure_outlasts_the_node_that_has_reported_it() {
        let reading = |supply| {
            serde_json::from_value(
                serde_json::json!({"supply": supply, "can_cycle": true, "will_cycle": false}),
            )
            .ok()
        };
        for (last, expected) in [(Battery, [Some(Battery), Some(Lost), None]), (Mains, [None; 3])] {
            let mut memory = Memory::default();
            assert_eq!(memory.note(reading(last), 0), reading(last));
            assert_eq!(
                [29, 30, LOST].map(|now| memory.note(None, now).map(|it| it.supply)),
                expected
            );
        }
    }

    #[test]
    fn silence_is_a_failure_only_after_the_battery_and_not_for_ever() {
        check(None, &[(0, "?", Some(Unknown)), (1, "", Some(Mains)), (40, "?", Some(Unknown))]);
        let silent = [(29, None), (30, Some(Lost)), (1799, Some(Lost)), (1800, Some(Unknown))];
        let silent = silent.map(|(now, it)| (now, "?", it));
        check(None, &[&[(0, "B", Some(Battery))], &silent[..]].concat());
    }
}
