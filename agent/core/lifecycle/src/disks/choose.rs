//! Selects the one disk that a rule matches. An ambiguous match is refused, because a wrong choice destroys data.

use std::collections::{BTreeMap, BTreeSet};

use trilith_config::cluster_file::{DiskSelector, Transport};
use trilith_types::problem::{Problem, problem};

use super::paths::Physical;
use super::{Block, Candidate, is_virtual};
use crate::disks::rule::DiskRule as _;

/// Words in the vendor and model names of virtual disks, which management controllers (BMCs) emulate.
const PRETENDERS: [&str; 5] = ["virtual", "ilo", "idrac", "cimc", "lun 00 media"];

/// The conditions that a disk must meet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wanted<'a> {
    /// Rule of the cluster file for the disk.
    pub disk: &'a DiskSelector,
    /// Rule for its mirror, which a disk may match instead.
    pub mirror: Option<&'a DiskSelector>,
    /// Rules for OSD disks. A disk that one of them matches is refused.
    pub osds: &'a [DiskSelector],
    /// Minimum size in bytes.
    pub least: u64,
}

/// Why no disk was selected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The reason in one sentence, with the remedy.
    pub reason: String,
    /// Every disk by name, and why it was not selected.
    pub disks: Vec<(String, String)>,
}

/// Selects the one disk that is wanted. `content` examines what is on the disk; its error says why that must stay.
pub(crate) fn sole<'a, T>(
    wanted: Wanted<'_>,
    disks: &'a BTreeMap<String, Candidate>,
    content: impl Fn(&'a Candidate) -> Result<T, String>,
) -> Result<(&'a str, T), Refusal> {
    let fitting = fitting(wanted, disks);
    let disks = Physical::all(disks.iter().map(|(name, disk)| (name.as_str(), disk)));
    let verdicts: Vec<_> = disks.iter().map(|disk| (disk, path(wanted, disk))).collect();
    let refusal = |reason: String| {
        let line = |(disk, path): &(&Physical<'_, Candidate>, Result<_, String>)| {
            let unfit = path.as_ref().err().map(String::as_str);
            (disk.name.to_owned(), format!("{}: {}", about(disk), verdict(unfit)))
        };
        Refusal { reason, disks: verdicts.iter().map(line).collect() }
    };
    match fitting[..] {
        [] => Err(refusal("no disk fits the rule; nothing is changed".into())),
        [(name, disk)] => match content(disk) {
            Ok(content) => Ok((name, content)),
            Err(reason) => Err(refusal(format!("{name} fits the rule, and {reason}"))),
        },
        [..] => {
            let names: Vec<_> = fitting.iter().map(|(name, _)| *name).collect();
            let (count, names) = (names.len(), names.join(", "));
            let help = match wanted.mirror {
                Some(_) => "write rules that only the two system disks fit, such as their serials",
                None => "write a rule that only one fits, such as its serial",
            };
            Err(refusal(format!("{count} disks fit the rule: {names}; {help}")))
        }
    }
}

/// The disks that are wanted, each by one of its paths.
pub(crate) fn fitting<'a>(
    wanted: Wanted<'_>,
    disks: &'a BTreeMap<String, Candidate>,
) -> Vec<(&'a str, &'a Candidate)> {
    let disks = Physical::all(disks.iter().map(|(name, disk)| (name.as_str(), disk)));
    disks.iter().filter_map(|disk| path(wanted, disk).ok()).collect()
}

/// The path to use for a disk, or why the disk is not selected. The machine may have been started
/// by any path, and a rule may name one of them.
fn path<'a>(
    wanted: Wanted<'_>,
    disk: &Physical<'a, Candidate>,
) -> Result<(&'a str, &'a Candidate), String> {
    let booted = disk.paths().find(|(_, path)| path.booted);
    let fitting = || disk.paths().find(|(_, path)| unfit(wanted, path).is_none());
    let (name, path) = booted.or_else(fitting).unwrap_or((disk.name, disk.disk));
    unfit(wanted, path).map_or(Ok((name, path)), Err)
}

/// Describes a disk for people: size, model, serial number, paths and contents.
fn about(disk: &Physical<'_, Candidate>) -> String {
    let signatures = disk.paths().flat_map(|(_, path)| &path.signatures).map(String::as_str);
    let signatures = signatures.collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(" ");
    let signatures = if signatures.is_empty() { "blank" } else { &signatures };
    format!("{}, {signatures}", disk.describe())
}

/// The text for whether a rule selects a disk. `unfit`: why it does not.
pub fn verdict(unfit: Option<&str>) -> &str {
    unfit.unwrap_or("it fits")
}

/// Why the rule does not select a disk, or why it can never be used, whatever is on it.
pub fn unfit(wanted: Wanted<'_>, disk: &Candidate) -> Option<String> {
    let Wanted { disk: rule, mirror, osds, least } = wanted;
    let block = &disk.block;
    let rule = mirror.filter(|it| it.fits(block) && !rule.fits(block)).unwrap_or(rule);
    let meant = rule.names(block) || rule.transport == Some(Transport::Usb);
    let is_removable = disk.removable && !meant;
    let never = disk.booted.then_some("the machine was started from it");
    let never = never
        .or_else(|| unusable(block, disk.optical, disk.vendor.as_deref()))
        .or_else(|| disk.read_only.then_some("it is read-only"))
        .or_else(|| is_removable.then_some("it is removable, and the rule does not name it"));
    let osd = || osds.iter().position(|osd| osd.fits(block));
    let osd = || osd().map(|number| format!("the rule osds[{number}] matches it as well"));
    let small =
        || (block.size < least).then(|| format!("it is smaller than the required {least} bytes"));
    let late = || {
        let driver = disk.late_driver.as_ref()?;
        Some(format!("a node cannot boot from it: the initrd lacks the driver {driver}"))
    };
    never
        .map(str::to_owned)
        .or_else(|| rule.mismatch(block))
        .or_else(osd)
        .or_else(small)
        .or_else(late)
}

/// Why a rule does not match a disk, whatever the disk is for; `None`: it matches. `name`: the
/// kernel's name of the disk.
pub fn mismatch(rule: &DiskSelector, name: &str, block: &Block) -> Option<String> {
    let is_virtual = is_virtual(name) && !rule.names(block);
    let never = is_virtual.then_some("it is a virtual device, and the rule does not name it");
    let never = never.or_else(|| unusable(block, name.starts_with("sr"), None));
    never.map(str::to_owned).or_else(|| rule.mismatch(block))
}

/// Why a device can never hold data of a node.
fn unusable(block: &Block, is_optical: bool, vendor: Option<&str>) -> Option<&'static str> {
    let is_emulated = block.transport == Some(Transport::Usb) && pretends(block, vendor);
    let reasons = [
        (is_optical, "it is an optical drive"),
        (is_emulated, "it is a management controller's virtual disk"),
        (block.size == 0, "there is no medium in it"),
    ];
    reasons.into_iter().find(|(is, _)| *is).map(|(_, why)| why)
}

fn pretends(block: &Block, vendor: Option<&str>) -> bool {
    let names = [vendor, block.model.as_deref(), block.short_model.as_deref()];
    let names = names.map(Option::unwrap_or_default).join(" ").to_lowercase();
    PRETENDERS.iter().any(|word| names.contains(word))
}

impl Refusal {
    /// The reason, followed by one problem for each disk.
    pub fn problems(self, key: &str) -> Vec<Problem> {
        let Self { reason, disks } = self;
        let disks = disks.into_iter().map(|(name, reason)| problem(&name, reason));
        std::iter::once(problem(key, reason)).chain(disks).collect()
    }
}

/// Tells how to allow that the disk is erased.
pub fn help(disk: &Candidate) -> String {
    let id = || disk.block.ids.first().map(String::as_str);
    match disk.block.label_serial().or_else(id) {
        Some(name) => format!("to erase it, give the node `wipe: [{name:?}]`"),
        None => "`wipe` cannot name it: it has neither a serial number nor a by-id name".into(),
    }
}
