//! Problems that announce themselves: storage that fills up, worn disks, failing components, heat, overload, and signatures that expire.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_node::diagnosis::disks::summary;
use trilith_node::diagnosis::hardware::{Component, Condition, DISK, raid};
use trilith_types::names::NodeName;
use trilith_types::problem::Urgency;
use trilith_types::vms::volumes::POOL;

use super::{Answers, DiskWear, PoolSpace, Vitals, counted};
use crate::problems::{Attention, Cause};

const DAY: u64 = 86_400;
/// The days that the forecast looks back, and the days before a full storage at which it is a problem.
const DAYS: u64 = 30;
/// The time before their expiry at which signatures are a problem. The first one lasts 30 days.
const SIGNATURES: u64 = 7 * DAY;
/// The used part of a disk's life, in per cent, from which it should be replaced.
const WORN: u64 = 90;
/// The part of the time, in per cent, from which stalls are a problem.
const STALLED: f64 = 10.0;

/// The size of the data in Ceph at the beginning of each of the last days, in bytes, by the days since 1970-01-01.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Growth(BTreeMap<u64, u64>);

impl Growth {
    /// Takes a measurement, and returns the time at which Ceph will be full; `None`: not within ten years, or the
    /// measurements cover less than three days. The median of the daily growth counts, so one import raises no alarm.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "these are whole numbers of bytes"
    )]
    pub fn forecast(&mut self, space: PoolSpace, now: u64) -> Option<u64> {
        let today = now / DAY;
        self.0.entry(today).or_insert(space.used as u64);
        self.0.retain(|day, _| (today.saturating_sub(DAYS)..=today).contains(day));
        let pairs = self.0.iter().zip(self.0.iter().skip(1));
        let mut daily: Vec<u64> =
            pairs.map(|((from, old), (to, new))| new.saturating_sub(*old) / (to - from)).collect();
        daily.sort_unstable();
        let median = daily.get(daily.len().saturating_sub(1) / 2).filter(|_| daily.len() >= 3)?;
        let days = (space.free as u64).checked_div(*median).filter(|days| *days <= 3650)?;
        Some(now + days * DAY)
    }
}

pub(super) fn problems(answers: &Answers) -> Vec<Attention> {
    let (observed, now) = (&answers.observed, answers.now);
    let within = |time: u64| {
        counted(usize::try_from(time.saturating_sub(now) / DAY + 1).unwrap_or_default(), "day")
    };
    let mut all = super::space::problems(answers);
    // A pool without free space has its own problem.
    let is_ahead = observed.rooms().all(|(name, room)| name != POOL || room.free > 0);
    all.extend(observed.storage_full.filter(|it| is_ahead && *it < now + DAYS * DAY).map(|full| {
        let urgency = if full < now + 7 * DAY { Urgency::Risk } else { Urgency::Later };
        let help = format!("add disks or delete data: {}", answers.command("pool usage"));
        Attention::new(
            "storage full",
            urgency,
            Cause::Space,
            format!("Ceph will have no free space within {}", within(full)),
            help,
        )
    }));
    all.extend(observed.signatures_end.filter(|it| *it < now + SIGNATURES).map(|end| {
        let when = if end < now {
            "have expired".into()
        } else {
            format!("expire within {}", within(end))
        };
        let text = format!("the signatures of the published releases {when}");
        Attention::new(
            "signatures",
            Urgency::Later,
            Cause::Signatures,
            text,
            "trilith release refresh FOLDER".into(),
        )
    }));
    for (id, asked) in &answers.nodes {
        all.extend(
            observed.vitals.get(id).into_iter().flat_map(|it| on_node(answers, &asked.name, it)),
        );
    }
    all
}

fn on_node(answers: &Answers, node: &NodeName, vitals: &Vitals) -> Vec<Attention> {
    let problem = |object: &str, urgency, cause, text: String, help| {
        Attention::new(&format!("{node} {object}"), urgency, cause, format!("{node}: {text}"), help)
            .on([node])
    };
    let disks = vitals.disks.iter().filter_map(|(name, disk)| {
        let (urgency, sign) = wear(disk)?;
        let help = if disk.health.is_silent() {
            format!("run `smartctl -a /dev/{name}` on {node} to see why")
        } else if raid::is_member(name) {
            "replace the disk, and let its RAID controller rebuild the volume".into()
        } else {
            answers.command(&format!("node {node} disk replace {}", disk.serial))
        };
        let text = format!("the disk {name} with the serial number {} {sign}", disk.serial);
        let problem = problem(&format!("disk {}", disk.serial), urgency, Cause::Disk, text, help);
        Some(problem.about(disk.has_new_defects.then_some("new defects")))
    });
    let hot = vitals.hot.iter().map(|(sensor, celsius)| {
        let text = format!("the sensor {sensor} is at {celsius:.0} °C");
        problem(
            "heat",
            Urgency::Risk,
            Cause::Heat,
            text,
            format!("check the fans and the air flow of {node}"),
        )
        .about([sensor])
    });
    let stalled =
        vitals.stalled.iter().filter(|(_, share)| **share > STALLED).map(|(resource, share)| {
            let awaited = if resource == "io" { "disks" } else { resource };
            let text = format!("all processes wait for {awaited} {share:.0} % of the time");
            problem(
                &format!("{resource} pressure"),
                Urgency::Later,
                Cause::Pressure,
                text,
                answers.command("vm balance --plan"),
            )
        });
    disks.chain(components(answers, node, vitals)).chain(hot).chain(stalled).collect()
}

/// The problems of a node's components. They share an ID, because one fault shows in several sensors and in the event log.
fn components(answers: &Answers, node: &NodeName, vitals: &Vitals) -> Vec<Attention> {
    let problem = |Component { kind, name, condition, detail }: &Component| {
        let urgency = if *condition == Condition::Failed { Urgency::Risk } else { Urgency::Later };
        let text = format!("{node}: {kind} {name}: {detail}");
        let help = answers.command(&format!("node {node} hardware"));
        Attention::new(&format!("{node} hardware"), urgency, Cause::Hardware, text, help)
            .about([format!("{kind} {name}")])
            .on([node])
    };
    vitals
        .hardware
        .iter()
        .filter(|it| it.condition.is_bad() && it.kind != DISK)
        .map(problem)
        .collect()
}

impl DiskWear {
    /// The disk with this name as a component of its server.
    pub fn component(&self, name: &str) -> Component {
        let condition = match wear(self) {
            _ if self.health.is_silent() => Condition::Unknown,
            Some((Urgency::Later, _)) => Condition::Warning,
            Some(_) => Condition::Failed,
            None => Condition::Healthy,
        };
        let detail = format!("serial {}, {}", self.serial, summary(&self.health));
        Component::new(DISK, name, condition, &detail)
    }
}

/// The strongest sign that a disk will fail.
fn wear(DiskWear { health, has_new_defects, serial: _ }: &DiskWear) -> Option<(Urgency, String)> {
    if health.passed == Some(false) {
        return Some((Urgency::Risk, "fails its own health check".into()));
    }
    if health.is_silent() {
        return Some((Urgency::Later, "gives no health data".into()));
    }
    let defects = has_new_defects.then(|| format!("has new defects, {} in all", health.defects));
    let worn = health
        .used
        .filter(|used| *used >= WORN)
        .map(|used| format!("has used {used} % of its life"));
    defects.or(worn).map(|sign| (Urgency::Later, sign))
}
