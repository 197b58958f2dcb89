//! Formats of the data in `/var`, derived from the packages of a release. After a downgrade, a program may not be able
//! to read the data of its newer version.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_types::version::{self, Version};

/// Format of the agent's own data, in `/var/lib/trilith` and in ZooKeeper. Increase it with any change that the agent
/// of the previous release cannot read.
pub const STATE: u32 = 1;

/// The oldest format that the agent still reads.
const STATE_FROM: u32 = 1;

/// The data formats of one component. A format is numbered by the version of the program that introduced it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Format {
    /// The formats that the component reads.
    pub reads: Range,
    /// The format that it writes.
    pub writes: Version,
}

/// A range of formats, both ends included.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    /// The oldest.
    pub from: Version,
    /// The newest.
    pub to: Version,
}

impl Range {
    /// Whether the range includes a format.
    pub fn has(&self, format: &Version) -> bool {
        let order = |other: &Version| version::compare(format.as_str(), other.as_str());
        order(&self.from).is_ge() && order(&self.to).is_le()
    }
}

/// A program that stores data in `/var`.
struct Component {
    name: &'static str,
    /// The package whose version gives the format. With `-` at the end, the version is in the name of the package.
    package: &'static str,
    /// How many numbers of the version identify a format.
    numbers: usize,
    /// The oldest format that it reads.
    oldest: Oldest,
}

enum Oldest {
    /// Only the formats of the versions in the release.
    Own,
    /// This format.
    Fixed(&'static str),
}

const COMPONENTS: &[Component] = &[
    // A newer Ceph reads older data, but only after all monitors were upgraded, and there is no way back from it.
    Component { name: "ceph", package: "ceph-mon", numbers: 1, oldest: Oldest::Own },
    // libvirt reads the state and VM definitions of any older version; a newer one may write what an older one refuses.
    Component {
        name: "libvirt",
        package: "libvirt-daemon",
        numbers: 2,
        oldest: Oldest::Fixed("0"),
    },
    // A data directory works with one major version only (PostgreSQL manual, "Upgrading a PostgreSQL Cluster").
    Component { name: "postgresql", package: "postgresql-", numbers: 1, oldest: Oldest::Own },
    // A VM definition names a machine type of a QEMU version, and older QEMUs do not have it.
    Component { name: "qemu", package: "qemu-system-x86", numbers: 2, oldest: Oldest::Fixed("0") },
    // Snapshots and logs; data from before 3.5 needs a setting (ZooKeeper's "Upgrade FAQ").
    Component { name: "zookeeper", package: "zookeeper", numbers: 2, oldest: Oldest::Fixed("3.5") },
];

/// Error for a release without a required package.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the package list has no {package}, whose version gives the data format of {component}")]
pub struct NoPackage {
    /// The package; with `-` at its end, a prefix of its name.
    pub package: &'static str,
    /// The component whose data format it gives.
    pub component: &'static str,
}

/// Derives the data formats of a release from its package list: lines of name, version, architecture.
///
/// # Errors
/// A package is missing, or its version is malformed.
pub fn formats(packages: &str) -> Result<BTreeMap<String, Format>, NoPackage> {
    let mut formats = BTreeMap::from([("trilith".to_owned(), own())]);
    for component in COMPONENTS {
        let Component { name, package, .. } = component;
        let missing = NoPackage { package, component: name };
        formats.insert((*name).to_owned(), format(component, packages).ok_or(missing)?);
    }
    Ok(formats)
}

fn own() -> Format {
    let number = |format: u32| Version::number(format.into());
    Format { reads: Range { from: number(STATE_FROM), to: number(STATE) }, writes: number(STATE) }
}

fn format(component: &Component, packages: &str) -> Option<Format> {
    let Component { package, numbers, oldest, .. } = component;
    // While the data moves from one major version to the next, an image has both.
    let found = packages.lines().filter_map(|line| {
        let (name, version) = line.split_once(' ')?;
        let name = name.split_once('/').map_or(name, |(_debian, name)| name);
        let name = if name == "qemu-system-arm" { "qemu-system-x86" } else { name };
        match package.strip_suffix('-') {
            Some(_) => upstream(name.strip_prefix(package)?, *numbers),
            None => (name == *package).then(|| upstream(version, *numbers))?,
        }
    });
    let mut found: Vec<Version> = found.collect();
    found.sort();
    let (first, last) = (found.first()?.clone(), found.last()?.clone());
    let from = match oldest {
        Oldest::Own => first,
        Oldest::Fixed(format) => format.parse().ok()?,
    };
    Some(Format { reads: Range { from, to: last.clone() }, writes: last })
}

/// The first numbers of a Debian version, without its epoch. Returns `None` if the version does not begin with that
/// many.
fn upstream(version: &str, numbers: usize) -> Option<Version> {
    let version = version.split(' ').next()?;
    let version = version.split_once(':').map_or(version, |(_epoch, rest)| rest);
    let end = version.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(version.len());
    let parts: Vec<&str> = version[..end].split('.').take(numbers).collect();
    let whole = parts.len() == numbers && parts.iter().all(|part| !part.is_empty());
    whole.then(|| parts.join(".").parse().ok())?
}
