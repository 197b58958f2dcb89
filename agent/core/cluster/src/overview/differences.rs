//! Differences between the records and the observed state.
//!
//! The comparisons name the states that are right, and everything else is a [`Difference`], whatever its cause. Normal work
//! causes differences too, so most become a problem only after `alerts.wait` without progress. The API compares the
//! [`records`] with each other. The leading monitor compares them with the answers of the nodes, and measures the time.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use trilith_types::names::{NodeId, NodeName};
use trilith_types::problem::Urgency;

use super::{Answers, Recorded};
use crate::problems::{Attention, Cause, Difference};

pub mod copy; // the copy of the records in Ceph
pub mod findings; // VMs that endanger their nodes
pub mod leases; // tokens and accounts that will lapse
pub mod memory; // nodes that are too full
mod nodes; // nodes and services whose state is unknown or unsettled
mod processes; // the QEMUs and ports on the nodes
pub mod records; // VMs, volumes and ports on record
#[cfg(test)]
mod tests;

pub use processes::Expected;

/// The summary with the newest records. The API of a coordinator that is cut off keeps old ones.
pub fn newest(summaries: &BTreeMap<NodeId, Recorded>) -> Option<&Recorded> {
    summaries.values().max_by_key(|it| it.transaction)
}

/// All present differences. `summaries`: those of the coordinators that have one.
pub fn find(answers: &Answers, summaries: &BTreeMap<NodeId, Recorded>) -> Vec<Difference> {
    let mut all = Vec::new();
    if let Some(recorded) = newest(summaries) {
        all.extend(recorded.expected.iter().flat_map(|it| processes::compare(answers, it)));
        all.extend_from_slice(&recorded.differences);
    }
    all.extend(nodes::compare(answers, summaries));
    for it in &mut all {
        let vitals = it.drains.iter().filter_map(|id| answers.observed.vitals.get(id));
        if let Some(at) = vitals.filter_map(|node| node.drain_reported).max() {
            it.kind = format!("{} {at}", it.kind);
        }
        // A queue only begins after a shutdown of the cluster, so its VMs get new timers then.
        if answers.is_closed() && it.problem.cause == Cause::Vm && it.left > 0 {
            it.kind += " closed";
        }
    }
    let is_upgrading = answers.view.as_ref().is_some_and(|it| it.upgrading.is_some());
    // The overview shows the absence of these nodes itself.
    let absent = answers.nodes.iter().filter(|(id, _)| !answers.is_up(**id));
    let absent: BTreeSet<&NodeName> = absent.map(|(_, it)| &it.name).collect();
    all.retain(|it| !(it.awaits_rollout && is_upgrading));
    let is_uploaded = |volume: &String| {
        let mut running = summaries.values().flat_map(|it| &it.uploads);
        running.any(|it| it == volume || (volume.ends_with('-') && it.starts_with(volume.as_str())))
    };
    all.retain(|it| !it.upload.as_ref().is_some_and(is_uploaded));
    all.retain(|Difference { problem, .. }| {
        problem.cause != Cause::Subject || !problem.nodes.iter().any(|it| absent.contains(it))
    });
    all
}

/// For each difference, the milliseconds without progress and the least remaining work. They depend on no wall clock, so
/// another coordinator can continue them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timers(BTreeMap<String, (u64, u64)>);

impl Timers {
    /// Advances the timers by `millis`, and returns the differences that are problems now. `wait` is in seconds. `raised`:
    /// the IDs of the open alerts, which must not end because a restart has lost the timers.
    pub fn advance(
        &mut self,
        differences: Vec<Difference>,
        (millis, wait): (u64, u64),
        raised: &BTreeSet<&str>,
    ) -> Vec<Attention> {
        let (before, mut problems) = (std::mem::take(&mut self.0), Vec::new());
        let known: BTreeSet<&str> = before.keys().filter_map(|key| key.split(' ').next()).collect();
        let lost = raised - &known;
        for it in differences {
            let key = it.key();
            let limit = it.patience.map_or(0, |it| it.saturating_add(wait).saturating_mul(1000));
            let timer = match before.get(&key) {
                Some((age, least)) if *least <= it.left => (age.saturating_add(millis), *least),
                None if lost.contains(it.problem.id.as_str()) => (limit, it.left),
                Some(_) | None => (0, it.left),
            };
            self.0.insert(key, timer);
            problems.extend((timer.0 >= limit).then_some(it.problem));
        }
        problems
    }
}

/// Adds the lasting differences to the other problems. The problems of a VM are listed below its most urgent one.
pub(super) fn add(answers: &Answers, all: &mut Vec<Attention>) {
    let lasting = answers.observed.differences.iter();
    all.extend(lasting.map(|it| Attention { help: answers.command(&it.help), ..it.clone() }));
    all.sort_by_key(|it| it.urgency);
    let mut places: BTreeMap<String, usize> = BTreeMap::new();
    for problem in std::mem::take(all) {
        let place = (problem.cause == Cause::Vm)
            .then(|| *places.entry(problem.id.clone()).or_insert(all.len()));
        let Some(first) = place.and_then(|it| all.get_mut(it)) else {
            all.push(problem);
            continue;
        };
        // An outage has symptoms that appear one after the other.
        if first.urgency != Urgency::Outage {
            first.findings.extend(problem.findings);
        }
        first.relate(problem.text);
    }
    if !all.iter().any(|it| it.id == "quorum") {
        all.extend(nodes::uncompared(answers));
    }
}

impl Answers {
    /// Whether a node answers, and neither restarts nor has just booted.
    fn is_up(&self, id: NodeId) -> bool {
        let starts = self.observed.vitals.get(&id).is_some_and(|it| it.starting);
        !(self.is_away(id) || self.restarts(id) || starts)
    }
}
