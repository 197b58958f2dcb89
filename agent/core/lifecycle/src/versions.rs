//! The major versions of Ceph and Postgres that one node runs.
//!
//! A release with a new major version also contains the one before, and the node runs the version that its [`Setup`] in
//! `/var` names. So a new release changes no data, and the node can still fall back. The program `trilith-versions` changes the
//! setup when the controller requests it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The node's [`Setup`].
pub const RECORD: &str = "/var/lib/trilith-versions/setup.yaml";
/// The [`Setup`] that the controller requests.
pub const REQUEST: &str = "/run/trilith-controller/versions.yaml";
/// The folder with the links that select the versions.
pub const LINKS: &str = "/run/trilith-versions";
/// The node's [`State`].
pub const STATE: &str = "/run/trilith-versions/state.yaml";
/// Patroni does not start while this file exists.
pub const HOLD: &str = "/run/trilith-versions/hold";
/// The `/usr` with the daemons of the second version of Ceph.
pub const OTHER_CEPH: &str = "/usr/lib/trilith/other-ceph";
/// The file in a `/usr` with the [`Major`] version of its Ceph.
pub const CEPH_VERSION: &str = "share/ceph/major-version";
/// This file exists from the first boot with a new `/var` until the node knows which version of Ceph its cluster runs.
pub const UNDECIDED: &str = "/var/lib/trilith-versions/undecided";
/// The variable that the monitor's permit sets for its unit if other coordinators have Ceph's data.
pub const CLUSTER_EXISTS: &str = "CLUSTER_EXISTS";

/// A major version, such as 18.
pub type Major = u16;

/// A daemon of Ceph. They are upgraded in this order (docs.ceph.com, "Upgrading non-cephadm clusters").
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Daemon {
    /// A monitor.
    Mon,
    /// A manager.
    Mgr,
    /// An OSD.
    Osd,
}

/// The versions that a node runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setup {
    /// The version of its Ceph monitor.
    pub mon: Major,
    /// The version of its Ceph manager.
    pub mgr: Major,
    /// The version of its OSDs.
    pub osd: Major,
    /// The version of Postgres.
    pub postgresql: Major,
    /// Databases of older versions than this are removed.
    pub oldest_database: Major,
    /// Set while Postgres stays stopped, also after a restart of the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<Hold>,
}

/// The reason why Postgres stays stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// The number of the attempt to change its version.
    pub attempt: u64,
    /// The version for which the node has a converted copy of the database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub converted: Option<Major>,
}

/// The versions in a release.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Installed {
    /// Those of Ceph.
    pub ceph: BTreeSet<Major>,
    /// Those of Postgres.
    pub postgresql: BTreeSet<Major>,
}

/// The report of `trilith-versions`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// The versions in the running release.
    pub installed: Installed,
    /// The last setup that was completed.
    pub setup: Setup,
    /// The setup that was begun since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending: Option<Setup>,
    /// Why the pending setup has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<String>,
    /// The system identifier of the database of each version, as of the last change or boot.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub databases: BTreeMap<Major, String>,
}

/// One change on a node. Each may be repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Fail unless `/var` has room for a copy of the database of this version.
    CheckSpace(Major),
    /// Stop Patroni and Postgres, and keep them from starting.
    Stop,
    /// Rename the database of this version, so that it is never started again.
    SetAside(Major),
    /// Copy the database of the first version into the format of the second.
    Convert(Major, Major),
    /// Remove the databases of older versions than this, and those that were set aside.
    RemoveOlder(Major),
    /// Store the setup, and select its versions.
    Record,
    /// Restart the daemons of this kind.
    Restart(Daemon),
}

/// The oldest version in Ceph's answer to `mon versions`. No other daemon is newer, because the monitors are upgraded first.
pub fn of_monitors(answer: &Value) -> Option<Major> {
    let major = |text: &String| text.split([' ', '.']).nth(2)?.parse().ok();
    answer.as_object()?.keys().filter_map(major).min()
}

/// The least version of Ceph for a node with a new `/var`; `None`: the node must ask again. `known` follows from the keys or
/// from the monitors' answer. `forms` is the version for a new cluster. Silent monitors of an existing one may run any version.
pub fn to_join(known: Option<Major>, forms: Option<Major>, cluster_exists: bool) -> Option<Major> {
    known.or(forms.filter(|_| !cluster_exists))
}

impl Daemon {
    /// All daemons, in the order of an upgrade.
    pub const ALL: [Self; 3] = [Self::Mon, Self::Mgr, Self::Osd];

    /// Its name in Ceph's commands, and behind `ceph-` in the names of its program and its unit.
    pub fn name(self) -> &'static str {
        match self {
            Self::Mon => "mon",
            Self::Mgr => "mgr",
            Self::Osd => "osd",
        }
    }
}

impl Setup {
    /// The setup of all releases that did not record one.
    pub const UNRECORDED: Self = Self::of(18, 17);

    /// A setup with these versions of Ceph and Postgres.
    pub const fn of(ceph: Major, postgresql: Major) -> Self {
        Self { mon: ceph, mgr: ceph, osd: ceph, postgresql, oldest_database: 0, hold: None }
    }

    /// The setup at a boot. A node with a new `/var` has no previous one, and gets the newest versions until
    /// [`Self::joining`]. A version of Ceph that the release no longer has is replaced by the next one. `None`: the release lacks
    /// one of the services.
    pub fn at_boot(previous: Option<Self>, installed: &Installed) -> Option<Self> {
        let newest = Self::of(*installed.ceph.last()?, *installed.postgresql.last()?);
        let oldest = *installed.ceph.first()?;
        let raise = |setup: Self, daemon| setup.with(daemon, oldest);
        Some(Daemon::ALL.into_iter().fold(previous.unwrap_or(newest), raise))
    }

    /// The setup of a node with a new `/var`, before it first starts a daemon of Ceph: with the oldest version that is at least
    /// `needed`, else the newest.
    #[must_use]
    pub fn joining(self, installed: &Installed, needed: Major) -> Self {
        let fitting = installed.ceph.range(needed..).next().or(installed.ceph.last());
        fitting.map_or(self, |ceph| Self { mon: *ceph, mgr: *ceph, osd: *ceph, ..self })
    }

    /// The version of a daemon.
    pub fn ceph(&self, daemon: Daemon) -> Major {
        match daemon {
            Daemon::Mon => self.mon,
            Daemon::Mgr => self.mgr,
            Daemon::Osd => self.osd,
        }
    }

    /// This setup with at least this version of a daemon. Ceph never goes back.
    #[must_use]
    pub fn with(self, daemon: Daemon, version: Major) -> Self {
        let version = version.max(self.ceph(daemon));
        match daemon {
            Daemon::Mon => Self { mon: version, ..self },
            Daemon::Mgr => Self { mgr: version, ..self },
            Daemon::Osd => Self { osd: version, ..self },
        }
    }
}

impl State {
    /// The hold that is in effect, unless the setup is changing.
    pub fn hold(&self) -> Option<Hold> {
        self.setup.hold.filter(|_| self.pending.is_none())
    }

    /// The steps to another setup. The record comes after all changes of databases and before any start of a new version, so
    /// a power cut leaves the old setup or the new one.
    ///
    /// # Errors
    /// The release lacks a version of the setup, or Ceph would go back.
    pub fn plan(&self, wanted: &Setup) -> Result<Vec<Step>, String> {
        let is = &self.setup;
        let converted = wanted.hold.and_then(|hold| hold.converted);
        let mut needed = converted.into_iter().chain([wanted.postgresql]);
        if let Some(version) = needed.find(|it| !self.installed.postgresql.contains(it)) {
            return Err(format!("this release does not have PostgreSQL {version}"));
        }
        let mut steps = Vec::new();
        if (is.postgresql, is.hold) != (wanted.postgresql, wanted.hold) {
            steps.extend(converted.map(|_| Step::CheckSpace(wanted.postgresql)));
            steps.push(Step::Stop);
            let newer = self.installed.postgresql.iter().filter(|it| **it > wanted.postgresql);
            steps.extend(newer.copied().map(Step::SetAside));
            steps.extend(converted.map(|to| Step::Convert(wanted.postgresql, to)));
        }
        if wanted.oldest_database > is.oldest_database {
            steps.push(Step::RemoveOlder(wanted.oldest_database.min(wanted.postgresql)));
        }
        steps.push(Step::Record);
        for daemon in Daemon::ALL.into_iter().filter(|it| is.ceph(*it) != wanted.ceph(*it)) {
            let (from, to) = (is.ceph(daemon), wanted.ceph(daemon));
            if to < from || !self.installed.ceph.contains(&to) {
                return Err(format!(
                    "the {daemon} cannot go from Ceph {from} to {to} in this release"
                ));
            }
            steps.push(Step::Restart(daemon));
        }
        Ok(steps)
    }
}

impl fmt::Display for Daemon {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Mon => "monitor",
            Self::Mgr => "manager",
            Self::Osd => "OSDs",
        })
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CheckSpace(_) => f.write_str("make a copy of the database"),
            Self::Stop => f.write_str("stop PostgreSQL"),
            Self::SetAside(version) => write!(f, "set aside any database of PostgreSQL {version}"),
            Self::Convert(from, to) => {
                write!(f, "convert the database from PostgreSQL {from} to {to}")
            }
            Self::RemoveOlder(version) => {
                write!(f, "remove the databases from before PostgreSQL {version}")
            }
            Self::Record => f.write_str("record the versions"),
            Self::Restart(daemon) => write!(f, "restart the {daemon}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use trilith_types::yaml;

    use super::*;

    fn both() -> Installed {
        Installed { ceph: [18, 20].into(), postgresql: [17, 18].into() }
    }

    fn plan(setup: Setup, wanted: Setup) -> Result<Vec<Step>, String> {
        State { installed: both(), setup, pending: None, failed: None, databases: [].into() }
            .plan(&wanted)
    }

    #[test]
    fn a_boot_keeps_the_versions_that_the_release_has() {
        let old = Setup::UNRECORDED;
        assert_eq!(Setup::at_boot(Some(old), &both()), Some(old));
        assert_eq!(Setup::at_boot(None, &both()), Some(Setup::of(20, 18)));
        let later = Installed { ceph: [20, 22].into(), postgresql: [18].into() };
        assert_eq!(Setup::at_boot(Some(old), &later), Some(Setup::of(20, 17)));
    }

    #[test]
    fn a_new_node_gets_the_version_of_its_oldest_monitor() {
        let answer = serde_json::json!({"ceph version 20.2.4 (a) tentacle (stable)": 2, "ceph version 18.2.7 (b) reef (stable)": 1});
        assert_eq!((of_monitors(&answer), of_monitors(&serde_json::json!({}))), (Some(18), None));
        for (needed, expected) in [(0, 18), (18, 18), (19, 20), (20, 20), (22, 20)] {
            assert_eq!(Setup::of(20, 17).joining(&both(), needed), Setup::of(expected, 17));
        }
    }

    #[test]
    fn a_new_node_waits_for_the_silent_monitors_of_an_existing_cluster() {
        assert_eq!(to_join(None, Some(0), true), None);
        assert_eq!(to_join(Some(20), Some(0), true), Some(20));
        assert_eq!(to_join(None, Some(0), false), Some(0));
        assert_eq!(to_join(None, None, false), None);
    }

    #[test]
    fn a_converted_database_is_kept_until_it_starts() {
        let old = Setup::UNRECORDED;
        let held = Setup { hold: Some(Hold { attempt: 1, converted: Some(18) }), ..old };
        let convert = [
            Step::CheckSpace(17),
            Step::Stop,
            Step::SetAside(18),
            Step::Convert(17, 18),
            Step::Record,
        ];
        assert_eq!(plan(old, held).unwrap(), convert);
        assert_eq!(plan(held, held).unwrap(), [Step::Record]);
        assert_eq!(plan(held, Setup::of(18, 18)).unwrap(), [Step::Stop, Step::Record]);
    }

    #[test]
    fn the_database_in_use_is_never_removed_and_ceph_never_goes_back() {
        let old = Setup::UNRECORDED;
        assert_eq!(
            plan(old, Setup { oldest_database: 18, ..old }).unwrap()[0],
            Step::RemoveOlder(17)
        );
        let new = old.with(Daemon::Mon, 20);
        assert_eq!(plan(old, new).unwrap(), [Step::Record, Step::Restart(Daemon::Mon)]);
        assert!(plan(new, old).is_err() && plan(old, Setup::of(22, 17)).is_err());
        assert!(plan(old, Setup::of(18, 19)).is_err());
    }

    #[test]
    fn the_first_format_of_the_record_is_read() {
        let text = "{mon: 20, mgr: 18, osd: 18, postgresql: 17, oldest_database: 0, hold: {attempt: 2, converted: 18}}";
        let hold = Some(Hold { attempt: 2, converted: Some(18) });
        assert_eq!(
            yaml::from_str::<Setup>(text).unwrap(),
            Setup { mon: 20, hold, ..Setup::UNRECORDED }
        );
    }
}
