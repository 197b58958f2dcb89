//! Keys that this release accepts but does not support yet. `config check` warns of them, `config explain` says so
//! beside their values, and the agent makes no OSD of a rule that has one.

use super::Osd;
use super::check::Check;
use super::given::Given;
use super::merge::MergedNode;
use super::problem::warning;
use super::raw::RawOsd;
use super::spots::Spot;
use crate::types::names::Count;

/// A key that this release does not support yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unsupported {
    /// `encrypted` in an OSD rule.
    Encrypted,
    /// `db` in an OSD rule.
    Db,
    /// `per_disk` above 1 in an OSD rule.
    PerDisk,
}

impl Unsupported {
    /// All these keys.
    pub const ALL: [Self; 3] = [Self::Encrypted, Self::Db, Self::PerDisk];

    /// The key in the cluster file.
    pub fn key(self) -> &'static str {
        match self {
            Self::Encrypted => "encrypted",
            Self::Db => "db",
            Self::PerDisk => "per_disk",
        }
    }

    /// Explains what this release cannot do, such as `this release cannot make encrypted OSDs`.
    pub fn reason(keys: &[Self]) -> String {
        let objects = keys.iter().map(|key| match key {
            Self::Encrypted => "encrypted OSDs",
            Self::Db => "OSDs with metadata on another disk",
            Self::PerDisk => "several OSDs on one disk",
        });
        format!("this release cannot make {}", objects.collect::<Vec<_>>().join(" or "))
    }

    /// The unsupported keys of an OSD rule with these values. `has_db`: the rule has the key `db`.
    fn in_rule(encrypted: bool, has_db: bool, per_disk: u16) -> Vec<Self> {
        let keys =
            [(encrypted, Self::Encrypted), (has_db, Self::Db), (per_disk > 1, Self::PerDisk)];
        keys.into_iter().filter(|(given, _)| *given).map(|(_, key)| key).collect()
    }
}

impl Osd {
    /// The unsupported keys of this rule. If there are any, no node makes OSDs of the rule.
    pub fn unsupported(&self) -> Vec<Unsupported> {
        Unsupported::in_rule(self.encrypted, self.db.is_some(), self.per_disk.get())
    }
}

/// Warns of each OSD rule with unsupported keys.
pub(super) fn warn(check: Check<'_>, nodes: &[MergedNode]) {
    for node in nodes {
        for (rule, spot) in node.osds.get().into_iter().flatten().filter_map(Given::at) {
            warn_of_rule(check, node, rule, spot);
        }
    }
}

fn warn_of_rule(check: Check<'_>, node: &MergedNode, rule: &RawOsd, spot: Spot) {
    let number = |given: &Given<Count>| given.get().map_or(1, |count| count.get());
    let (count, per_disk) = (number(&rule.count), number(&rule.per_disk));
    let encrypted = rule.encrypted.get().copied().unwrap_or_default();
    let keys = Unsupported::in_rule(encrypted, rule.db.get().is_some(), per_disk);
    if keys.is_empty() {
        return;
    }
    let result = match u32::from(count) * u32::from(per_disk) {
        1 => "it does not make this one".to_owned(),
        all => format!("it makes none of these {all}"),
    };
    let reason = format!("{}: {result}", Unsupported::reason(&keys));
    let names: Vec<String> = keys.iter().map(|key| format!("`{}`", key.key())).collect();
    let help = format!("without {}, the disks get plain OSDs", names.join(" and "));
    check.tell(warning(spot, reason).help(help).seen_on(node.spot, &node.label, check.spots));
}
