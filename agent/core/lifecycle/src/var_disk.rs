//! The disk for `/var` of a node that is not installed. Such a node boots from a medium or from the network each time.
//! It keeps its data on a disk if the cluster file names one (`nodes[].var_disk`). That disk has a single partition,
//! with a label of its own.
//!
//! A netboot server hands out a bundle once. So a node that was booted from the network without a bundle uses an
//! existing `/var` disk, if there is exactly one in the machine: it holds the node's bundle.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_config::bundle::Bundle;
use trilith_config::cluster_file::DiskSelector;
use trilith_config::edition::Edition;
use trilith_types::problem::{Problem, problem};
use trilith_types::subject::{OnFailure, Plan, Subject};
use trilith_types::yaml;

use crate::disks::choose::{Wanted, sole, unfit};
use crate::disks::erasure::{self, BY_HAND, Permission};
use crate::disks::paths::Physical;
use crate::disks::{Candidate, Var};

#[cfg(test)]
mod tests;

/// Minimum size of a disk in bytes: the partition in `overlays/initrd`, and the two partition tables.
pub const LEAST: u64 = (4 << 30) + (2 << 20);

/// The subject that provides `/var` on a node that is not installed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VarDisk;

/// The disk for `/var`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Desired {
    /// None: `/var` is in memory.
    Memory,
    /// The disk that the rule in the node's bundle selects.
    Rule(Box<Rule>),
    /// The disk with an existing `/var`, because there is no bundle.
    Kept,
}

/// The rule for the disk, from a bundle.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Rule {
    /// Rule of the cluster file for the disk.
    pub disk: DiskSelector,
    /// Rules for OSD disks, which are never used.
    pub osds: Vec<DiskSelector>,
    /// Disks that may be erased, by serial number or by-id name.
    pub wipe: BTreeSet<String>,
    /// Whether `wipe` is empty because the medium is too old.
    pub has_wipe_expired: bool,
    /// The edition of the bundle, if it permits to erase the node.
    pub reset: Option<Edition>,
    /// Whether the bundle came over the network in this boot, so that it must be stored for the next one.
    pub handed_out: bool,
}

/// The disks of the machine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Observed {
    /// Every disk by its kernel name.
    pub disks: BTreeMap<String, Candidate>,
}

/// A step to provide `/var`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Create the partition. This erases the disk.
    Make(String),
    /// Write the identity of the node to the partition.
    WriteState {
        /// The disk.
        disk: String,
        /// The names of the disk in `wipe`, separated by blanks.
        wiped: String,
        /// Whether the bundle is stored as well. A bundle from the boot medium is not: the agent stores it encrypted
        /// later.
        bundle: bool,
    },
    /// Grow the partition to the size of the disk, check it, and mount it.
    Mount(String),
}

/// The result, which the initrd passes to the agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// `/var` is in memory, with the reasons if it should be on a disk.
    Memory(Vec<Problem>),
    /// `/var` is on this disk, by its kernel name.
    Disk(String),
}

impl Outcome {
    /// Parses the result that the initrd wrote.
    pub fn parse(text: &str) -> Result<Self, yaml::Error> {
        yaml::from_str(text)
    }

    /// Formats the result.
    pub fn yaml(&self) -> Result<String, yaml::Error> {
        yaml::to_string(self)
    }

    /// Adds the reason if `/var` is in memory although the node's final bundle names a disk for it (`names_disk`). The
    /// initrd cannot read a bundle that is sealed to a TPM, or that arrives later.
    #[must_use]
    pub fn with_reason(self, names_disk: bool) -> Self {
        match self {
            Self::Memory(problems) if problems.is_empty() && names_disk => {
                let reason =
                    "the bundle that names the disk could not be read when the node started";
                Self::Memory(vec![problem("var_disk", reason.into())])
            }
            other => other,
        }
    }

    /// Explains the result for people. `fetched`: the machine was booted from the network.
    pub fn text(&self, fetched: bool) -> String {
        let from = if fetched { "the network" } else { "a medium" };
        let mut text = match self {
            Self::Memory(_) => format!(
                "started from {from}: all that this node writes is kept in memory, and lost when it stops"
            ),
            Self::Disk(disk) => {
                format!("started from {from}: what this node writes is kept on {disk}")
            }
        };
        if let (Self::Memory(problems), Some(Problem { reason, .. })) = (self, self.problem()) {
            let disks = problems.iter().skip(1).map(|disk| format!("\n  {disk}"));
            text.push_str("\n/var ");
            text.push_str(&reason);
            text.extend(disks);
        }
        text
    }

    /// Why `/var` is not on a disk although it should be, in one sentence.
    pub fn problem(&self) -> Option<Problem> {
        let Self::Memory(problems) = self else { return None };
        Some(problem("/var", format!("is in memory: {}", problems.first()?)))
    }
}

impl Desired {
    /// Derives the disk from a bundle. `handed_out`: the bundle came over the network in this boot. `now` is in seconds
    /// since 1970.
    pub fn of(bundle: &Bundle, handed_out: bool, now: u64) -> Self {
        let Some(node) = bundle.config.node(bundle.node) else { return Self::Memory };
        let Some(disk) = node.var_disk.clone() else { return Self::Memory };
        let osds = node.osds.iter().map(|osd| osd.disk.clone()).collect();
        let has_wipe_expired = erasure::has_expired(node, bundle.edition, now);
        let wipe = node.wipe.iter().filter(|_| !has_wipe_expired).cloned().collect();
        let reset = bundle.resets.then_some(bundle.edition);
        Self::Rule(Box::new(Rule { disk, osds, wipe, has_wipe_expired, reset, handed_out }))
    }

    /// Whether the contents of a disk must be read. Other disks are not read, because that can take minutes with a
    /// broken one.
    pub fn asks_what_is_on(&self, disk: &Candidate) -> bool {
        matches!(self, Self::Rule(rule) if unfit(rule.wanted(), disk).is_none())
    }

    /// Whether a disk was found, so that the initrd waits for no others. A second matching disk would still change the
    /// result, but there is no telling when it would appear.
    pub fn is_decided(&self, observed: &Observed) -> bool {
        let mut disks = observed.disks.values();
        match self {
            Self::Memory => true,
            Self::Rule(rule) => disks.any(|disk| unfit(rule.wanted(), disk).is_none()),
            Self::Kept => disks.any(|disk| disk.kept.is_some()),
        }
    }
}

impl Rule {
    fn wanted(&self) -> Wanted<'_> {
        Wanted { disk: &self.disk, mirror: None, osds: &self.osds, least: LEAST }
    }

    /// The names in `wipe` that match the disk. They are recorded on the disk, because a medium of release 0.3
    /// erases a `/var` without them.
    fn wiped(&self, disk: &Candidate) -> String {
        let names = self.wipe.iter().filter(|name| disk.block.is_among([*name]));
        names.cloned().collect::<Vec<_>>().join(" ")
    }

    /// The `/var` on a disk; `None`: it must be created, whatever is on the disk. The error says why the disk must be
    /// left alone.
    fn content<'a>(&self, disk: &'a Candidate) -> Result<Option<&'a Var>, String> {
        let permission = Permission::new(disk, &self.wipe, self.reset);
        match disk.kept.as_ref().map(|kept| kept.var.as_ref().unwrap_or(&Var::Empty)) {
            None => permission.other_by_medium().map(|()| None),
            // The node boots its medium each time, and only `/var` records that a reset was used.
            Some(Var::Unreadable(why)) => {
                Err(format!("its /var cannot be read ({why}); {BY_HAND}"))
            }
            Some(var) => Ok((!permission.erases(var)?).then_some(var)),
        }
    }

    fn steps(&self, observed: &Observed) -> Result<Vec<Step>, Vec<Problem>> {
        let disks = &observed.disks;
        let refused = |refusal: crate::disks::choose::Refusal| {
            let mut problems = refusal.problems("var_disk");
            problems.extend(self.has_wipe_expired.then(erasure::expiry));
            problems
        };
        let (name, var) = sole(self.wanted(), disks, |disk| self.content(disk)).map_err(refused)?;
        let wiped = self.wiped(&disks[name]);
        let disk = || name.to_owned();
        let ours = Var::Ours(Some(wiped.clone()));
        match var {
            None => match another(disks, name) {
                Some(other) => {
                    let reason = format!(
                        "the rule selects {name}, but this node's /var is on {other}; remove {other}, or erase it"
                    );
                    Err(vec![problem("var_disk", reason)])
                }
                None => Ok(vec![Step::Make(disk())]),
            },
            Some(var) if self.handed_out || *var != ours => {
                let state = Step::WriteState { disk: disk(), wiped, bundle: self.handed_out };
                Ok(vec![state, Step::Mount(disk())])
            }
            Some(_) => Ok(vec![Step::Mount(disk())]),
        }
    }
}

/// Another disk with a `/var` of this node: with two of them it is unknown which one is right.
fn another<'a>(disks: &'a BTreeMap<String, Candidate>, name: &str) -> Option<&'a String> {
    let ours = |disk: &Candidate| {
        let var = disk.kept.as_ref().and_then(|kept| kept.var.as_ref());
        matches!(var, Some(Var::Ours(_)))
    };
    let is_it = |other: &str, disk: &Candidate| {
        other == name || disk.block.is_same_disk(&disks[name].block)
    };
    disks.iter().find(|(other, disk)| !is_it(other, disk) && ours(disk)).map(|(other, _)| other)
}

/// Plans to mount the only disk with an existing `/var`.
fn sole_kept(observed: &Observed) -> Result<Vec<Step>, Vec<Problem>> {
    let kept = observed.disks.iter().filter(|(_, disk)| disk.kept.is_some());
    let kept = Physical::all(kept.map(|(name, disk)| (name.as_str(), disk)));
    let names: Vec<&str> = kept.iter().map(|disk| disk.name).collect();
    match names[..] {
        [] => Ok(Vec::new()),
        [name] => Ok(vec![Step::Mount(name.to_owned())]),
        [..] => {
            let (count, names) = (names.len(), names.join(", "));
            let reason = format!(
                "{count} disks hold the /var of a node: {names}; remove all but one, or hand out the node's bundle \
                 again (`trilith netboot --again`)"
            );
            Err(vec![problem("var_disk", reason)])
        }
    }
}

impl Subject for VarDisk {
    const NAME: &'static str = "keep";
    type Desired = Desired;
    type Observed = Observed;
    type Step = Step;

    /// Each step depends on the one before.
    const ON_FAILURE: OnFailure = OnFailure::Stop;

    /// Without steps, `/var` is in memory.
    fn plan(desired: &Desired, observed: &Observed) -> Plan<Step> {
        let steps = match desired {
            Desired::Memory => Ok(Vec::new()),
            Desired::Rule(rule) => rule.steps(observed),
            Desired::Kept => sole_kept(observed),
        };
        match steps {
            Ok(steps) => Plan { steps, ..Plan::default() },
            Err(problems) => Plan { problems, ..Plan::default() },
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Make(disk) => write!(f, "make /var on {disk}"),
            Self::WriteState { disk, wiped, bundle } => {
                let bundle = if *bundle { " and bundle" } else { "" };
                write!(f, "write the node's identity{bundle} to {disk}")?;
                if wiped.is_empty() { Ok(()) } else { write!(f, ", and record `wipe: {wiped}`") }
            }
            Self::Mount(disk) => write!(f, "mount /var from {disk}"),
        }
    }
}
