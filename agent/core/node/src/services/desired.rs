//! Desired units of a node, and the files that they need.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::Reserve;
use trilith_types::names::BadValue;

use super::limits::{Capacity, Limits};
use super::names::{Template, UnitName};
use super::owned;

/// Desired units and files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Desired {
    /// The units that should be active.
    pub units: BTreeMap<UnitName, DesiredUnit>,
    /// Templates with one active unit for each folder that exists on the host.
    pub instances: BTreeMap<Template, Instances>,
    /// Whole files by absolute path.
    pub files: BTreeMap<String, File>,
}

/// Desired properties of a unit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct DesiredUnit {
    /// The files in [`Desired::files`] that the unit reads, and how it applies a change of each. A path that ends with
    /// `/` stands for every file in that folder. The unit starts only after all of them are up to date.
    pub reads: BTreeMap<String, OnChange>,
    /// Absolute paths that must exist before the unit starts: permits of other subjects, or data that they prepare. A
    /// running unit is not stopped if one is missing.
    pub needs: BTreeSet<String>,
    /// Absolute paths that must exist before a running unit restarts or reloads for a changed file. With them, other
    /// subjects let the coordinators restart one after the other.
    pub permits: BTreeSet<String>,
    /// Absolute paths that prevent a start while one of them exists, because the unit has crashed too often and a
    /// person must start it again. A running unit is not stopped by them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub stays_down: BTreeSet<String>,
    /// Resource limits.
    pub limits: Limits,
    /// CPUs and memory that the unit may not use. The reserve is applied before the limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub without: Option<Reserve>,
}

/// How a unit applies a changed file. Each variant includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OnChange {
    /// Nothing to do: the unit reads the file whenever it needs it.
    Nothing,
    /// The unit must reload (`ExecReload=`, `SIGHUP`).
    Reload,
    /// The unit must restart.
    Restart,
    /// The unit must restart without waiting for its permits, because it cannot work with the old file.
    RestartAtOnce,
}

/// Units of a template, one for each folder that exists: an OSD starts because its data is on the host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Instances {
    /// Parent of the folders, such as `/var/lib/ceph/osd`.
    pub folder: String,
    /// Prefix of the folders' names, such as `ceph-`; the rest is the instance's name.
    pub prefix: String,
    /// Desired properties of each unit. `%i` in a path stands for the instance's name.
    #[serde(default)]
    pub unit: DesiredUnit,
}

/// Desired content and properties of a file.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct File {
    /// The whole content.
    pub content: String,
    /// The permission bits, such as 0o600.
    pub mode: u32,
    /// User and group that own the file.
    #[serde(default)]
    pub owner: Owner,
    /// Program that must accept the file before it replaces the old one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checker: Option<Checker>,
    /// Beginnings of lines that a unit reads only when it starts, and gets from elsewhere afterwards. No unit restarts
    /// or reloads if only these lines change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub initial: Vec<String>,
}

/// A user and a group by name, written `frr:frr`. A number stands for an ID without a name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Owner {
    /// The user.
    pub user: String,
    /// The group.
    pub group: String,
}

/// A folder for the secrets of one service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Folder {
    /// The permission bits.
    pub mode: u32,
    /// User and group that own the folder.
    #[serde(default)]
    pub owner: Owner,
}

/// Program of a service that checks a configuration without applying it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Checker {
    /// `vtysh`, for frr.conf.
    Vtysh,
    /// `patroni`, for patroni.yml.
    Patroni,
    /// `nft`, for a whole ruleset.
    Nft,
    /// `sshd`, for a whole `sshd_config`.
    Sshd,
    /// `chronyd`, for chrony.conf.
    Chrony,
    /// `ceph-conf`, for ceph.conf.
    Ceph,
}

impl Desired {
    /// Adds the units and files of `other`, which replace those of the same name.
    pub fn add(&mut self, other: Self) {
        let Self { units, instances, files } = other;
        self.units.extend(units);
        self.instances.extend(instances);
        self.files.extend(files);
    }

    /// Every unit that should be active, given the instances and the capacity of the host.
    pub fn all_units(
        &self,
        found: &BTreeMap<Template, BTreeSet<String>>,
        capacity: &Capacity,
    ) -> BTreeMap<UnitName, DesiredUnit> {
        let instances = self.instances.iter().flat_map(|(template, instances)| {
            let names = found.get(template).into_iter().flatten();
            // Folders whose name is invalid in a unit name are ignored.
            names.filter_map(|name| Some((template.instance(name).ok()?, instances.unit.of(name))))
        });
        let all = self.units.clone().into_iter().chain(instances);
        all.map(|(name, unit)| (name, unit.on(capacity))).collect()
    }

    /// The folders of secrets: mode 0700, owned by the owner of the files in them.
    pub fn folders(&self) -> BTreeMap<String, Folder> {
        let folder = |(path, file): (&String, &File)| {
            let (folder, _) = path.strip_prefix(owned::SECRETS)?.split_once('/')?;
            let path = format!("{}{folder}", owned::SECRETS);
            Some((path, Folder { mode: 0o700, owner: file.owner.clone() }))
        };
        self.files.iter().filter_map(folder).collect()
    }
}

impl DesiredUnit {
    /// Adds a file that the unit reads, and for which it reloads when it changes.
    #[must_use]
    pub fn reloads_on(self, path: impl Into<String>) -> Self {
        self.reads(path, OnChange::Reload)
    }

    /// Adds a file that the unit reads, and for which it restarts when it changes.
    #[must_use]
    pub fn restarts_on(self, path: impl Into<String>) -> Self {
        self.reads(path, OnChange::Restart)
    }

    /// Adds a file that the unit reads.
    #[must_use]
    pub fn reads(mut self, path: impl Into<String>, change: OnChange) -> Self {
        self.reads.insert(path.into(), change);
        self
    }

    /// Adds a path that must exist before the unit starts.
    #[must_use]
    pub fn needs(mut self, path: impl Into<String>) -> Self {
        self.needs.insert(path.into());
        self
    }

    /// Adds a path that must exist before the unit restarts or reloads for a changed file.
    #[must_use]
    pub fn asks(mut self, path: impl Into<String>) -> Self {
        self.permits.insert(path.into());
        self
    }

    /// Adds a path that prevents a start while it exists.
    #[must_use]
    pub fn stays_down_with(mut self, path: impl Into<String>) -> Self {
        self.stays_down.insert(path.into());
        self
    }

    /// Sets the resource limits.
    #[must_use]
    pub fn limited(mut self, limits: Limits) -> Self {
        self.limits = limits;
        self
    }

    /// Lets the unit use all CPUs and memory of the machine except this reserve.
    #[must_use]
    pub fn leaves(mut self, reserve: Reserve) -> Self {
        self.without = Some(reserve);
        self
    }

    /// Applies the reserve on a host of this capacity.
    fn on(mut self, capacity: &Capacity) -> Self {
        if let Some(reserve) = self.without {
            self.limits = capacity.without(reserve, &self.limits);
        }
        self
    }

    /// How the unit applies a change of this file; `None` if it does not read the file.
    pub fn on_change(&self, path: &str) -> Option<OnChange> {
        let hit = |read: &String| {
            read == path || (read.ends_with('/') && path.starts_with(read.as_str()))
        };
        self.reads.iter().filter(|(read, _)| hit(read)).map(|(_, change)| *change).max()
    }

    /// The properties of one instance of a template.
    fn of(&self, instance: &str) -> Self {
        let Self { reads, needs, permits, stays_down, limits, without } = self;
        let path = |path: &String| path.replace("%i", instance);
        Self {
            reads: reads.iter().map(|(read, change)| (path(read), *change)).collect(),
            needs: needs.iter().map(path).collect(),
            permits: permits.iter().map(path).collect(),
            stays_down: stays_down.iter().map(path).collect(),
            limits: limits.clone(),
            without: *without,
        }
    }
}

impl File {
    /// A file that belongs to root and is readable for all users.
    pub fn new(content: impl Into<String>) -> Self {
        Self {
            content: content.into(),
            mode: 0o644,
            owner: Owner::default(),
            checker: None,
            initial: Vec::new(),
        }
    }

    /// A file that only its owner can read, for [`owned::SECRETS`].
    pub fn secret(content: impl Into<String>, owner: Owner) -> Self {
        Self { owner, ..Self::new(content) }.mode(0o600)
    }

    /// Sets the permission bits.
    #[must_use]
    pub fn mode(self, mode: u32) -> Self {
        Self { mode, ..self }
    }

    /// Sets the owner.
    #[must_use]
    pub fn owned_by(self, owner: Owner) -> Self {
        Self { owner, ..self }
    }

    /// Sets the program that must accept the file before it replaces the old one.
    #[must_use]
    pub fn checked_by(self, checker: Checker) -> Self {
        Self { checker: Some(checker), ..self }
    }

    /// Sets the beginnings of the lines that matter only when a unit starts.
    #[must_use]
    pub fn with_initial(self, lines: &[&str]) -> Self {
        Self { initial: lines.iter().map(|line| (*line).to_owned()).collect(), ..self }
    }

    /// Whether the units that have read the old content need no restart or reload for this file.
    pub fn is_known_to_readers_of(&self, old: &str) -> bool {
        let is_other =
            |line: &&str| !self.initial.iter().any(|begin| line.starts_with(begin.as_str()));
        let (old, new) = (old.lines().filter(is_other), self.content.lines().filter(is_other));
        !self.initial.is_empty() && old.eq(new)
    }
}

impl Owner {
    /// An owner with this user and this group.
    pub fn new(user: impl Into<String>, group: impl Into<String>) -> Self {
        Self { user: user.into(), group: group.into() }
    }
}

impl Default for Owner {
    fn default() -> Self {
        Self::new("root", "root")
    }
}

impl TryFrom<String> for Owner {
    type Error = BadValue;

    fn try_from(text: String) -> Result<Self, BadValue> {
        match text.split_once(':') {
            Some((user, group)) if !user.is_empty() && !group.is_empty() => {
                Ok(Self::new(user, group))
            }
            _ => Err(BadValue("an owner is a user and a group, such as frr:frr".into())),
        }
    }
}

impl From<Owner> for String {
    fn from(owner: Owner) -> Self {
        owner.to_string()
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.user, self.group)
    }
}

impl fmt::Display for Checker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Vtysh => "vtysh",
            Self::Patroni => "patroni",
            Self::Nft => "nft",
            Self::Sshd => "sshd",
            Self::Chrony => "chronyd",
            Self::Ceph => "ceph-conf",
        })
    }
}

impl fmt::Display for OnChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Nothing => "nothing",
            Self::Reload => "reload",
            Self::Restart => "restart",
            Self::RestartAtOnce => "restart at once",
        })
    }
}

/// Shows only the size of the content: files contain secrets, and plans are printed.
impl fmt::Debug for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { content, mode, owner, checker, initial: _ } = self;
        write!(f, "File {{ {} bytes, mode {mode:04o}, {owner}, {checker:?} }}", content.len())
    }
}
