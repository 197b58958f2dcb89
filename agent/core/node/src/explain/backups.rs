//! Explains the targets and schedules of backups.

use trilith_types::backups::{Backups, Keep, Schedule, Target};
use trilith_types::names::size;

use super::{Section, fact, list, section};

/// The section about backups; `None`: there are no targets.
pub(super) fn backups(Backups { targets, schedules }: &Backups) -> Option<Section> {
    let every = |seconds| format!("every {}", interval(seconds));
    let mut facts = Vec::new();
    for (name, Target { location, rate, verify, from, authority, as_of }) in targets {
        let notes = [
            from.as_ref().map(|(cluster, _)| format!("read only, from the cluster {cluster}")),
            as_of.as_ref().map(|time| format!("read only, as of {time}")),
            authority.as_ref().map(|_| "with a private authority".to_owned()),
            rate.map(|it| format!("at most {} per second", size(it))),
            verify.map(|it| format!("verified {}", every(it))),
        ];
        facts.push(fact(format!("target {name}"), location, list(notes.iter().flatten(), "given")));
    }
    for (name, Schedule { to, labels, every: period, at, keep, prove }) in schedules {
        let Keep { last, daily, weekly, monthly } = keep;
        let proof = if *prove { "; restores and boots one VM after each run" } else { "" };
        let vms = list(labels.iter().map(|(key, value)| format!("{key}={value}")), "all VMs");
        facts.push(fact(
            format!("schedule {name}"),
            format!(
                "{vms} to {to}, {} from {:02}:{:02} UTC",
                every(*period),
                at / 3600,
                at / 60 % 60
            ),
            format!(
                "keeps the last {last}, {daily} daily, {weekly} weekly, {monthly} monthly{proof}"
            ),
        ));
    }
    (!facts.is_empty()).then(|| section("backups", facts))
}

/// Formats seconds as `1day 12h`. Years and months have their mean lengths.
fn interval(mut seconds: u64) -> String {
    let units = [
        (31_557_600, "year", "years"),
        (2_630_016, "month", "months"),
        (86_400, "day", "days"),
        (3600, "h", "h"),
        (60, "m", "m"),
        (1, "s", "s"),
    ];
    let mut parts = Vec::new();
    for (length, one, several) in units {
        match seconds / length {
            0 => {}
            1 => parts.push(format!("1{one}")),
            count => parts.push(format!("{count}{several}")),
        }
        seconds %= length;
    }
    if parts.is_empty() { "0s".to_owned() } else { parts.join(" ") }
}
