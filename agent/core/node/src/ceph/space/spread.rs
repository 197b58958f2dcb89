//! Predicts the part of a pool's data on each OSD, as CRUSH places it on average.
//!
//! A *share* is the part of one copy of the data that an OSD has. A failure domain gets shares by its weight, but never
//! more than one whole copy.

use std::collections::{BTreeMap, BTreeSet};

use super::{Layout, Osd};

/// Smaller changes of a share are errors of rounding.
const NOISE: f64 = 1e-9;

/// A pool on its OSDs. All their data counts as that of this pool.
pub(super) struct Spread<'a> {
    members: Vec<Member<'a>>,
    /// The number of failure domains.
    domains: usize,
    copies: u32,
    /// The bytes of one copy of the data.
    copy: f64,
}

struct Member<'a> {
    number: u64,
    osd: &'a Osd,
    /// The index of its failure domain.
    domain: usize,
    share: f64,
}

impl<'a> Spread<'a> {
    pub(super) fn of(osds: &'a BTreeMap<u64, Osd>, layout: &Layout) -> Self {
        let (mut indexes, mut members) = (BTreeMap::new(), Vec::new());
        let has_class = |osd: &Osd| layout.class.as_ref().is_none_or(|it| *it == osd.class);
        for (number, osd) in osds.iter().filter(|(_, osd)| has_class(osd)) {
            let next = indexes.len();
            // Without a bucket of that type, the OSD is a failure domain itself.
            let domain =
                *indexes.entry(osd.buckets.get(&layout.domain).ok_or(number)).or_insert(next);
            members.push(Member { number: *number, osd, domain, share: 0.0 });
        }
        let mut spread = Self { members, domains: indexes.len(), copies: layout.copies, copy: 0.0 };
        let shares = spread.shares(&BTreeSet::new());
        for (member, share) in spread.members.iter_mut().zip(shares) {
            member.share = share;
        }
        // While OSDs hand over their data, the others do not show all of it yet.
        spread.copy = spread.size_of_copy().max(layout.used / f64::from(layout.copies.max(1)));
        spread
    }

    pub(super) fn osds(&self) -> impl Iterator<Item = (u64, &'a Osd)> {
        self.members.iter().map(|member| (member.number, member.osd))
    }

    /// The highest fill of an OSD that is up, from 0 to 1.
    pub(super) fn fullest(&self) -> f64 {
        let serving = self.osds().filter(|(_, osd)| osd.is_up);
        serving.filter_map(|(_, osd)| Some(osd.used? / osd.size)).fold(0.0, f64::max)
    }

    /// The bytes by which one copy can grow until an OSD has this fill, if these OSDs are lost. It is negative beyond
    /// that fill, and 0 without any OSD.
    pub(super) fn left(&self, lost: &BTreeSet<u64>, limit: f64) -> f64 {
        let each = self.after(lost).map(|(it, share, used)| (limit * it.osd.size - used) / share);
        let without_osds = if self.members.is_empty() { 0.0 } else { f64::INFINITY };
        each.fold(without_osds, f64::min)
    }

    /// The fullest of the OSDs that would get the data of these OSDs, with its fill afterwards.
    pub(super) fn fullest_receiver(&self, lost: &BTreeSet<u64>) -> Option<(u64, f64)> {
        let receivers = self.after(lost).filter(|(member, share, _)| *share > member.share + NOISE);
        let fills = receivers.map(|(member, _, used)| (member.number, used / member.osd.size));
        fills.max_by(|one, other| one.1.total_cmp(&other.1))
    }

    /// Whether the pool does not use these OSDs, or has a failure domain for each copy without them.
    pub(super) fn keeps_copies(&self, lost: &BTreeSet<u64>) -> bool {
        let remaining = self.weights(lost).into_iter().filter(|weight| *weight > 0.0);
        remaining.count() >= self.copies as usize
            || !self.members.iter().any(|member| lost.contains(&member.number))
    }

    /// Each remaining OSD with its share and its used bytes after a loss. An OSD that is still being filled counts with all
    /// the data that it will get.
    fn after(&self, lost: &BTreeSet<u64>) -> impl Iterator<Item = (&Member<'a>, f64, f64)> {
        let remaining = self.members.iter().zip(self.shares(lost)).filter(|(_, it)| *it > 0.0);
        remaining.map(|(member, share)| {
            let present = member.osd.used.unwrap_or_default().max(member.share * self.copy);
            (member, share, present + (share - member.share) * self.copy)
        })
    }

    /// The weight of each failure domain without these OSDs.
    fn weights(&self, lost: &BTreeSet<u64>) -> Vec<f64> {
        let mut weights = vec![0.0; self.domains];
        for member in self.members.iter().filter(|member| !lost.contains(&member.number)) {
            weights[member.domain] += member.osd.weight;
        }
        weights
    }

    /// The share of each member without these OSDs.
    fn shares(&self, lost: &BTreeSet<u64>) -> Vec<f64> {
        let weights = self.weights(lost);
        let mut sorted = weights.clone();
        sorted.sort_by(|one, other| other.total_cmp(one));
        // The heaviest domains get a whole copy each. The others divide the remaining copies by their weights.
        let mut rest: f64 = sorted.iter().sum();
        let mut weight_of_copy = 0.0;
        for (copies, weight) in (1..=self.copies).rev().zip(sorted) {
            if weight * f64::from(copies) < rest {
                weight_of_copy = rest / f64::from(copies);
                break;
            }
            rest -= weight;
        }
        let share = |member: &Member<'_>| {
            let is_lost = lost.contains(&member.number);
            if is_lost {
                0.0
            } else {
                member.osd.weight / weights[member.domain].max(weight_of_copy)
            }
        };
        self.members.iter().map(share).collect()
    }

    /// The median of what the failure domains show. So one domain that is being filled does not count.
    fn size_of_copy(&self) -> f64 {
        let mut sums = vec![(0.0, 0.0); self.domains];
        for member in &self.members {
            let Some(used) = member.osd.used else { continue };
            sums[member.domain].0 += used;
            sums[member.domain].1 += member.share;
        }
        let known = sums.into_iter().filter(|(_, share)| *share > 0.0);
        let mut sizes: Vec<f64> = known.map(|(used, share)| used / share).collect();
        sizes.sort_by(f64::total_cmp);
        sizes.get(sizes.len() / 2).copied().unwrap_or_default()
    }
}
