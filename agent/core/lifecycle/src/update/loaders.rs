//! The boot loader on a node's ESP, and when an upgrade replaces it.
//!
//! The boot loader is at two paths, which the firmware tries alternately ([`crate::efi::entries`]). An
//! upgrade replaces the first one before the new release boots, so that the trial of the release includes its boot
//! loader. The second path keeps the old boot loader until then: the firmware uses it if it cannot start the new one.
//! Once the boot has passed its health check, the second path gets the new one too ([`follows`]).

use serde::{Deserialize, Serialize};
use trilith_types::names::Sha256;
use trilith_types::version::Version;

use super::Step;
use crate::efi::LoadOption;
use crate::efi::entries::{LOADERS, is_own};

/// The boot loaders on an ESP.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Loaders {
    /// The boot loaders at the two paths, in the order of [`LOADERS`]; `None`: there is no file.
    pub places: [Option<Loader>; 2],
    /// SHA-256 of the boot loader that is staged for the first path.
    pub staged: Option<Sha256>,
}

/// An installed boot loader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Loader {
    /// SHA-256 of the boot loader.
    pub sha256: Sha256,
    /// Whether the firmware would refuse to start it: its signature is not in `db`, or is in `dbx`.
    #[serde(default)]
    pub refused: bool,
}

impl Loaders {
    /// Whether a boot loader must still be staged. `emptied`: staged files are removed before.
    pub(super) fn lacks(&self, wanted: &Sha256, emptied: bool) -> bool {
        let staged = !emptied && self.staged.as_ref() == Some(wanted);
        !self.starts_with(wanted) && !staged
    }

    /// Plans to replace the first boot loader with the staged one. Before the release is activated, that happens only
    /// if the firmware would refuse the present one: then there is nothing to lose.
    pub(super) fn replace(&self, version: &Version, wanted: &Sha256, activate: bool) -> Vec<Step> {
        let [first, second] = &self.places;
        let is_refused = first.as_ref().is_some_and(|it| it.refused);
        if self.starts_with(wanted) || !(activate || is_refused) {
            return Vec::new();
        }
        let starts = |place: &Option<Loader>| place.as_ref().is_some_and(|it| !it.refused);
        let mut steps = Vec::new();
        // A boot loader that works is kept in any case.
        if starts(first) && !starts(second) {
            steps.push(Step::CopyLoader);
        }
        steps.push(Step::PlaceLoader(version.clone()));
        steps
    }

    /// The warning before a restart, if the firmware would refuse every installed boot loader.
    pub fn warning(&self) -> Option<String> {
        let mut there = self.places.iter().flatten().peekable();
        (there.peek().is_some() && there.all(|it| it.refused)).then(|| {
            "the firmware's Secure Boot keys have changed, and it would not start the boot loader on this disk any \
             more: do not restart this node before it has a boot loader that is signed with one of the new keys"
                .to_owned()
        })
    }

    fn starts_with(&self, wanted: &Sha256) -> bool {
        self.places[0].as_ref().is_some_and(|it| it.sha256 == *wanted)
    }
}

/// Whether the second path gets the boot loader of the first, now that the boot has passed its health check. `loader`:
/// the path of the boot loader that started this boot; `entry`: the boot entry that the firmware used for it.
///
/// It does not if the firmware used the second path through an entry of the node: then the first boot loader has
/// failed.
pub fn follows(loader: Option<&str>, entry: Option<&LoadOption>) -> bool {
    let is_first = loader.is_some_and(|path| path.eq_ignore_ascii_case(LOADERS[0]));
    is_first || !entry.is_some_and(is_own)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::efi::Node;

    #[test]
    fn the_second_loader_is_replaced_unless_the_first_has_failed() {
        let entry = |name: &str| LoadOption {
            active: true,
            description: name.into(),
            path: vec![Node::File(LOADERS[1].into())],
        };
        let (own, other) = (entry("Trilith 2"), entry("UEFI Disk 1"));
        assert!(follows(Some("\\EFI\\SYSTEMD\\systemd-bootx64.efi"), Some(&own)));
        assert!(!follows(Some(LOADERS[1]), Some(&own)));
        assert!(!follows(None, Some(&own)));
        // Firmware that has lost the entries looks only at the second path.
        assert!(follows(Some(LOADERS[1]), Some(&other)));
        assert!(follows(Some(LOADERS[1]), None));
    }
}
