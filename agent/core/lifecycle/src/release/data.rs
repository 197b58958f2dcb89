//! The formats of the data that the running release leaves on a node, and the releases that may replace it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_types::version::Version;

use super::{Format, Manifest, Refusal};
use crate::versions::Setup;

/// The data of a release. A node derives that of its running release from its own root, so it needs no manifest of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Data {
    /// Version of the release.
    pub version: Version,
    /// Formats of its data in `/var`, by component.
    pub formats: BTreeMap<String, Format>,
}

impl Data {
    /// The formats that the release writes on a node with this setup. Those of libvirt and QEMU are left out: a node
    /// keeps no definition of a VM across a restart.
    #[must_use]
    pub fn with_setup(mut self, setup: &Setup) -> Self {
        self.formats.retain(|component, _| !["libvirt", "qemu"].contains(&component.as_str()));
        let ceph = setup.mon.max(setup.mgr).max(setup.osd);
        for (component, version) in [("ceph", ceph), ("postgresql", setup.postgresql)] {
            if let Some(format) = self.formats.get_mut(component) {
                format.writes = Version::number(version.into());
            }
        }
        self
    }

    /// Whether a node that runs this release may be upgraded to `next`.
    ///
    /// # Errors
    /// Every reason against it.
    pub fn may_follow(&self, next: &Manifest) -> Result<(), Vec<Refusal>> {
        let (running, wanted) = (self.version.clone(), next.version.clone());
        let mut refusals = Vec::new();
        if running == wanted {
            refusals.push(Refusal::Same(running));
        } else if running > wanted {
            refusals.push(Refusal::Older { running, next: wanted });
        } else if running < next.min_from {
            let min_from = next.min_from.clone();
            refusals.push(Refusal::TooFar { running, next: wanted, min_from });
        }
        refusals.extend(self.unread_by(next));
        none(refusals)
    }

    /// Whether a node that has run this release can go back to `previous`: whether `previous` reads the data that this
    /// release wrote.
    ///
    /// # Errors
    /// Every reason against it.
    pub fn may_return(&self, previous: &Manifest) -> Result<(), Vec<Refusal>> {
        none(self.unread_by(previous).collect())
    }

    /// The data of this release in `/var` that the other one cannot read.
    fn unread_by<'a>(&'a self, other: &'a Manifest) -> impl Iterator<Item = Refusal> + 'a {
        self.formats.iter().filter_map(|(component, format)| {
            let (component, reader) = (component.clone(), other.version.clone());
            let writer = self.version.clone();
            let Some(theirs) = other.formats.get(&component) else {
                return Some(Refusal::Unknown { component, reader, writer });
            };
            let (reads, written) = (theirs.reads.clone(), format.writes.clone());
            let readable = reads.has(&written);
            (!readable).then_some(Refusal::Unreadable { component, reader, reads, writer, written })
        })
    }
}

fn none(refusals: Vec<Refusal>) -> Result<(), Vec<Refusal>> {
    if refusals.is_empty() { Ok(()) } else { Err(refusals) }
}
