//! Selects the disks for OSDs by the rules of the cluster file. If a rule does not match exactly
//! the disks that it asks for, every disk is reported with the reason, as the installer does for
//! the system disk.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use trilith_lifecycle::disks::choose::{Refusal, mismatch, verdict};
use trilith_lifecycle::disks::paths::Physical;
use trilith_lifecycle::disks::rule::DiskRule as _;
use trilith_lifecycle::disks::{Block, is_virtual};
use trilith_types::problem::Problem;

use super::removal::Stage;
use super::{Desired, Observed, Request, Rule, device};

/// A physical disk.
pub(super) struct Disk<'a> {
    /// The kernel's name of the path that is used.
    pub(super) name: &'a str,
    /// The properties, with the names of all paths.
    pub(super) block: Block,
    /// The disk as text for people.
    about: String,
    /// The stage of its removal.
    stage: Option<Stage>,
    /// Whether the disk gives its place in `count` to a successor.
    leaves: bool,
}

impl<'a> Disk<'a> {
    pub(super) fn all(observed: &'a Observed) -> Vec<Self> {
        physical(observed).iter().map(|disk| Self::of(disk, observed)).collect()
    }

    /// Selects the path to use. A path with an OSD or with a request stays in use when another one
    /// appears, so that no second unit works on the same disk.
    fn of(disk: &Physical<'a, Block>, observed: &Observed) -> Self {
        let names: Vec<&'a str> = disk.paths().map(|(name, _)| name).collect();
        let has_osd = |name: &&str| !observed.outcome(name).osds.is_empty();
        let has_request = |name: &&str| observed.requests.contains_key(*name);
        let used = names.iter().copied().find(has_osd);
        let used = used.or_else(|| names.iter().copied().find(has_request));
        let block = disk.block();
        let removal = block.ids.iter().find_map(|id| observed.removals.get(id));
        let (stage, leaves) = (removal.map(|it| it.0), removal.is_some_and(|it| !it.1.reuse));
        Self { name: used.unwrap_or(disk.name), block, about: disk.describe(), stage, leaves }
    }

    /// Why the disk gets no OSD by this rule; `None`: it gets one. `taken`: disks with the number
    /// of an earlier rule that selects them.
    fn unfit(
        &self,
        desired: &Desired,
        rule: &Rule,
        taken: &BTreeMap<&str, usize>,
    ) -> Option<String> {
        let earlier = || {
            let number = taken.get(self.name)?;
            Some(format!("the rule osds[{number}] matches it as well"))
        };
        let system = || {
            let is_system =
                desired.system.iter().chain(&desired.mirror).any(|rule| rule.fits(&self.block));
            (is_system && !rule.on_system_disk)
                .then(|| "the rule for the disk of the system or of /var matches it".to_owned())
        };
        let removed =
            || (self.stage == Some(Stage::Removed)).then(|| "its OSDs are removed".to_owned());
        mismatch(&rule.disk, self.name, &self.block)
            .or_else(earlier)
            .or_else(system)
            .or_else(removed)
    }
}

fn physical(observed: &Observed) -> Vec<Physical<'_, Block>> {
    Physical::all(observed.disks.iter().map(|(name, disk)| (name.as_str(), disk)))
}

/// The disks with several paths, as texts for people: `two paths`, and `sda, sdm; sdb, sdn`.
pub(super) fn paths(observed: &Observed) -> BTreeMap<String, String> {
    let mut all: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (number, names) in physical(observed).iter().filter_map(Physical::several) {
        all.entry(number).or_default().push(names);
    }
    all.into_iter().map(|(number, disks)| (number, disks.join("; "))).collect()
}

/// The disks that the rules select, each with its request.
pub(super) fn choose(
    desired: &Desired,
    observed: &Observed,
    problems: &mut Vec<Problem>,
) -> BTreeMap<String, Request> {
    let disks = Disk::all(observed);
    let (mut requests, mut taken) = (BTreeMap::new(), BTreeMap::new());
    for (number, rule) in desired.rules.iter().enumerate() {
        let object = format!("osds[{number}]");
        let verdicts: Vec<_> =
            disks.iter().map(|disk| (disk, disk.unfit(desired, rule, &taken))).collect();
        let fitting = verdicts.iter().filter(|(_, unfit)| unfit.is_none());
        let fitting: Vec<&Disk<'_>> = fitting.map(|(disk, _)| *disk).collect();
        let ambiguity = rule.disk.ambiguity(fitting.iter().map(|disk| &disk.block));
        let staying: Vec<_> = fitting.iter().copied().filter(|disk| !disk.leaves).collect();
        let make = staying.len() <= rule.count && ambiguity.is_none() && !observed.retires();
        let counted = if fitting.len() <= rule.count { &fitting } else { &staying };
        let reasons: Vec<String> =
            miscount(rule.count, counted).into_iter().chain(ambiguity).collect();
        if !reasons.is_empty() && !observed.retires() {
            let refusal = Refusal { reason: reasons.join("; "), disks: list(&verdicts) };
            problems.extend(refusal.problems(&object));
        }
        for disk in fitting {
            taken.insert(disk.name, number);
            let mut request =
                rule.request(desired, (disk.name, &disk.block), make && disk.stage.is_none());
            request.db_disks = for_metadata(desired, rule, &disks);
            if disk.stage != Some(Stage::Purging) {
                requests.insert(disk.name.to_owned(), request);
            }
        }
    }
    requests
}

/// The paths of the disks for a rule's metadata, and whether each may be overwritten.
fn for_metadata(desired: &Desired, rule: &Rule, disks: &[Disk<'_>]) -> BTreeMap<String, bool> {
    let Some((db, _)) = &rule.db else { return BTreeMap::new() };
    let fits = |disk: &&Disk<'_>| {
        let mut others =
            desired.rules.iter().map(|it| &it.disk).chain(&desired.system).chain(&desired.mirror);
        disk.stage.is_none()
            && mismatch(db, disk.name, &disk.block).is_none()
            && !others.any(|it| it.fits(&disk.block))
    };
    disks
        .iter()
        .filter(fits)
        .map(|it| (device(it.name, &it.block), it.block.is_among(&rule.overwrite)))
        .collect()
}

/// Why a rule selects too few or too many disks.
fn miscount(count: usize, fitting: &[&Disk<'_>]) -> Option<String> {
    let text = format!("{} disks match, but `count` is {count}", fitting.len());
    match fitting.len().cmp(&count) {
        Ordering::Less => Some(text),
        Ordering::Equal => None,
        Ordering::Greater => {
            let names: Vec<&str> = fitting.iter().map(|disk| disk.name).collect();
            Some(format!("{text}: {}", names.join(", ")))
        }
    }
}

/// Every disk by name, and why it was not selected. A virtual device is listed only if the rule
/// selects it.
fn list(verdicts: &[(&Disk<'_>, Option<String>)]) -> Vec<(String, String)> {
    let is_listed =
        |(disk, unfit): &&(&Disk<'_>, Option<String>)| unfit.is_none() || !is_virtual(disk.name);
    let line = |(disk, unfit): &(&Disk<'_>, Option<String>)| {
        (disk.name.to_owned(), format!("{}: {}", disk.about, verdict(unfit.as_deref())))
    };
    verdicts.iter().filter(is_listed).map(line).collect()
}
