//! Checks the section `backups`.

use std::collections::BTreeSet;

use trilith_types::backups::{Backups, DAY, Keep, Location, REGION, Schedule, Target};
use trilith_types::names::Period;

use super::{Check, given_or};
use crate::cluster_file::Config;
use crate::cluster_file::given::{Given, Table};
use crate::cluster_file::problem::error;
use crate::cluster_file::raw::{RawFile, RawSchedule, RawTarget};
use crate::cluster_file::spots::Spot;

/// The lowest rate in bytes per second.
const SLOWEST: u64 = 100_000;

/// Checks each value alone, and returns the section.
pub(super) fn values(check: Check<'_>, file: &RawFile) -> Backups {
    let Some(raw) = file.backups.get() else { return Backups::default() };
    let targets =
        entries(&raw.targets).filter_map(|(name, it)| Some((name.clone(), target(check, it)?)));
    let schedules =
        entries(&raw.schedules).filter_map(|(name, it)| Some((name.clone(), schedule(check, it)?)));
    Backups { targets: targets.collect(), schedules: schedules.collect() }
}

/// Compares the targets with the nodes and with each other, and the schedules with the targets.
pub(super) fn compare(check: Check<'_>, file: &RawFile, config: &Config) {
    let Some(raw) = file.backups.get() else { return };
    let mut places = BTreeSet::new();
    for (name, (target, spot)) in entries(&raw.targets) {
        if let Some((node, spot)) =
            target.node.at().filter(|it| !config.coordinators.contains(it.0))
        {
            let reason = format!(
                "node {node} is no coordinator, and only those have the key of the backups"
            );
            check.tell(error(spot, reason).help("connect the disk to a coordinator"));
        } else if let Some((node, spot)) = target.node.at().filter(|it| config.is_witness(*it.0)) {
            let reason = format!("node {node} is a witness, which makes no backups");
            check.tell(error(spot, reason).help("connect the disk to one of the two servers"));
        }
        let own = config.settings.backups.targets.get(name).filter(|it| !it.is_read_only());
        if own.is_some_and(|it| !places.insert(it.location.to_string())) {
            check.tell(
                error(spot, "another target is at the same place")
                    .help("give both schedules one target"),
            );
        }
    }
    for (to, spot) in entries(&raw.schedules).filter_map(|(_, (it, _))| it.to.at()) {
        let (reason, key) = match entries(&raw.targets).find(|(name, _)| *name == to) {
            None => (format!("there is no target {to}"), "from"),
            Some((_, (it, _))) if !it.from.is_absent() => {
                (format!("{to} has the backups of another cluster"), "from")
            }
            Some((_, (it, _))) if !it.as_of.is_absent() => (format!("{to} is only read"), "as_of"),
            Some(_) => continue,
        };
        let help = format!("name an entry of `backups.targets` without `{key}`");
        check.tell(error(spot, reason).help(help));
    }
}

fn entries<K, V>(table: &Given<Table<K, V>>) -> impl Iterator<Item = (&K, (&V, Spot))> {
    table.get().into_iter().flat_map(Table::entries).filter_map(|(key, it)| Some((key, it.at()?)))
}

fn spot<T>(value: &Given<T>) -> Option<Spot> {
    value.at().map(|(_, spot)| spot)
}

fn target(check: Check<'_>, (raw, place): (&RawTarget, Spot)) -> Option<Target> {
    let (is_own, verifies) = (raw.from.is_absent(), given_or(&raw.verify, true));
    let is_past = is_own && !raw.as_of.is_absent();
    let is_plain = raw.s3.get().is_some_and(|it| it.as_str().starts_with("http:"));
    for (key, is_idle, condition) in [
        (spot(&raw.node), raw.disk.is_absent(), "without `disk`"),
        (spot(&raw.region), raw.s3.is_absent(), "without `s3`"),
        (spot(&raw.secret), raw.s3.is_absent(), "without `s3`"),
        (spot(&raw.authority), raw.s3.is_absent() || is_plain, "without an `s3` with https"),
        (spot(&raw.as_of), raw.s3.is_absent(), "without `s3`"),
        (spot(&raw.rate), is_past, "with `as_of`"),
        (spot(&raw.verify), is_past, "with `as_of`"),
        (spot(&raw.verify_every), is_past && verifies, "with `as_of`"),
        (spot(&raw.key), is_own, "without `from`"),
        (spot(&raw.rate), !is_own, "with `from`"),
        (spot(&raw.verify), !is_own, "with `from`"),
        (spot(&raw.verify_every), !is_own || !verifies, "with `from` or `verify: false`"),
    ] {
        if let Some(spot) = key.filter(|_| is_idle) {
            check
                .tell(error(spot, format!("this key has no effect {condition}")).help("remove it"));
        }
    }
    if let Some((_, spot)) = raw.rate.at().filter(|it| it.0.bytes() < SLOWEST) {
        check.tell(error(spot, "the rate is at least 100KB").help("write a size such as 50MB"));
    }
    let from = raw.from.get().and_then(|from| {
        Some((
            from.clone(),
            check.need(&raw.key, place, "key", "write `key: NAME`, the name of a secret")?,
        ))
    });
    let verify =
        (is_own && !is_past && verifies).then_some(seconds(check, &raw.verify_every, 30 * DAY));
    Some(Target {
        location: location(check, raw, place)?,
        rate: raw.rate.get().map(|it| it.bytes()),
        verify,
        from,
        authority: raw.authority.get().cloned(),
        as_of: raw.as_of.get().cloned(),
    })
}

fn location(check: Check<'_>, raw: &RawTarget, spot: Spot) -> Option<Location> {
    match [raw.nfs.is_absent(), raw.disk.is_absent(), raw.s3.is_absent()] {
        [false, true, true] => raw.nfs.get().cloned().map(Location::Nfs),
        [true, false, true] => {
            let node = check.need(
                &raw.node,
                spot,
                "node",
                "write `node: ID`, with the ID of a coordinator",
            )?;
            Some(Location::Disk(node, raw.disk.get()?.clone()))
        }
        [true, true, false] => {
            let secret = check.need(&raw.secret, spot, "secret", "write `secret: NAME`");
            let (url, spot) = raw.s3.at()?;
            if url.as_str().split('/').nth(3).is_none_or(str::is_empty) {
                check.tell(
                    error(spot, "the address has no bucket").help("write https://HOST/BUCKET"),
                );
            }
            let region = raw.region.get().map_or(REGION, |it| it.as_str()).to_owned();
            Some(Location::S3 { url: url.clone(), region, secret: secret? })
        }
        _ => {
            let reason = "a target has exactly one of `nfs`, `disk` and `s3`";
            check.tell(error(spot, reason).help("write a target for each place"));
            None
        }
    }
}

fn schedule(check: Check<'_>, (raw, spot): (&RawSchedule, Spot)) -> Option<Schedule> {
    Some(Schedule {
        labels: entries(&raw.labels)
            .map(|(key, (value, _))| (key.clone(), value.clone()))
            .collect(),
        every: seconds(check, &raw.every, DAY),
        at: raw.at.get().map_or(120, |at| u64::from(at.minutes())) * 60,
        keep: raw.keep.get().map_or(Keep::DEFAULT, |it| Keep {
            last: given_or(&it.last, 1),
            daily: given_or(&it.daily, 0),
            weekly: given_or(&it.weekly, 0),
            monthly: given_or(&it.monthly, 0),
        }),
        prove: given_or(&raw.prove, false),
        to: check.need(
            &raw.to,
            spot,
            "to",
            "write `to: NAME`, with a name from `backups.targets`",
        )?,
    })
}

fn seconds(check: Check<'_>, period: &Given<Period>, default: u64) -> u64 {
    let Some((period, spot)) = period.at() else { return default };
    let seconds = period.as_duration().as_secs();
    if seconds < 60 {
        check.tell(
            error(spot, "this time is at least a minute").help("write a time such as 6h or 1d"),
        );
    }
    seconds
}

#[cfg(test)]
mod tests {
    use crate::cluster_file::load;

    const FILE: &str = include_str!("../../../../../../image/src/manual/every-key.yaml");

    #[test]
    fn a_target_of_an_earlier_time_shares_its_place_and_is_only_read() {
        let config = load(FILE).unwrap();
        let [now, past] = ["cloud", "past"].map(|it| &config.settings.backups.targets[it]);
        assert_eq!(now.location, past.location);
        assert!(!now.is_read_only() && past.is_read_only() && past.verify.is_none());
        let stored = serde_json::to_string(now).unwrap();
        assert!(!stored.contains("as_of") && !stored.contains("authority"));
    }

    #[test]
    fn wrong_uses_of_as_of_and_authority_are_refused() {
        for (right, wrong) in [
            ("to: nas1", "to: past"),
            ("as_of:", "rate: 1MB, as_of:"),
            ("rate: 50MB, verify_every: 7d", "as_of: 2026-12-24"),
            ("2026-12-24T18:00:00Z", "yesterday"),
            ("https://store.", "http://store."),
            ("-----BEGIN CERTIFICATE-----", "authority.pem"),
        ] {
            assert!(load(&FILE.replace(right, wrong)).is_err(), "{wrong}");
        }
    }
}
