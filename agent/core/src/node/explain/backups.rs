//! Explains the targets and schedules of backups.

use std::time::Duration;

use super::{Section, fact, list, section};
use crate::types::backups::{Backups, Keep, Schedule, Target};
use crate::types::names::size;

/// The section about backups; `None`: there are no targets.
pub(super) fn backups(Backups { targets, schedules }: &Backups) -> Option<Section> {
    let every =
        |seconds| format!("every {}", humantime::format_duration(Duration::from_secs(seconds)));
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
