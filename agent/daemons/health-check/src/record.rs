//! Detects in the next boot that a release has failed its trial, by the tries that the boot loader has counted.

use anyhow::Result;
use trilith_disks::trial::System;
use trilith_lifecycle::health_check::Before;
use trilith_types::status::trial::{Failed, NO_REASON, TrialFailure};

use crate::kept::Kept;

/// The failure reason if the release's system is missing from the ESP.
const GONE: &str = "its system is no longer on the boot partition";

/// Records that the release on trial has failed, if it has. `running` is the release of this boot.
pub(crate) fn record(kept: &Kept, running: &str, systems: &[System], at: u64) -> Result<()> {
    let Some(failed) = fallen(kept.before(), kept.why(), running, systems) else { return Ok(()) };
    eprintln!("trilith-health-check: {} has failed on this node: {}", failed.version, failed.why);
    kept.add_failed(Failed { at, ..failed })?;
    kept.close()
}

/// Returns the release that was on trial before this boot, if the boot loader has given it up. Only a release with a
/// record from its activation counts: others may have lost their tries to make room for an older release.
fn fallen(
    before: Option<Before>,
    why: Option<TrialFailure>,
    running: &str,
    systems: &[System],
) -> Option<Failed> {
    let before = before.filter(|it| it.version.as_str() != running)?;
    let is_it = |it: &&System| it.name.version().as_ref() == Some(&before.version);
    let own: Vec<&System> = systems.iter().filter(is_it).collect();
    let why = why.filter(|it| it.version == before.version);
    let used_up = own.iter().find(|it| !it.staged && it.name.is_bad());
    let told = why.as_ref().map(TrialFailure::sentence);
    let sentence = match used_up {
        Some(_) => told.unwrap_or_else(|| NO_REASON.into()),
        // Staged: its activation was interrupted. Tries left: a person chose another system for this boot, and the
        // release is tried again in the next.
        None if !own.is_empty() => return None,
        None => told.map_or_else(|| GONE.into(), |told| format!("{GONE}; {told}")),
    };
    let root = used_up.and_then(|it| it.root.clone()).or(before.root);
    let root = root.or_else(|| why.and_then(|it| it.root));
    Some(Failed { version: before.version, root, why: sentence, at: 0 })
}

#[cfg(test)]
mod tests {
    use trilith_lifecycle::boot::Name;
    use trilith_types::names::RootHash;

    use super::*;

    fn system(name: &str, staged: bool) -> System {
        System { name: Name::of(name).unwrap(), root: None, staged }
    }

    fn before(version: &str) -> Before {
        Before::unknown(version.parse().unwrap())
    }

    fn why(version: &str) -> TrialFailure {
        let version = version.parse().unwrap();
        TrialFailure { version, root: None, why: "ceph: gone".into(), over: true }
    }

    /// The failure reason of the release `before`, after its last trial boot left the reason `why`.
    fn sentence(
        before: impl Into<Option<Before>>,
        why: impl Into<Option<TrialFailure>>,
        running: &str,
        systems: &[System],
    ) -> Option<String> {
        fallen(before.into(), why.into(), running, systems).map(|failed| failed.why)
    }

    #[test]
    fn a_release_without_tries_left_has_failed_for_its_last_recorded_reason() {
        let systems = [system("trilith_1.efi", false), system("trilith_2+0-3.efi", false)];
        let told = "it did not pass the health check in time: ceph: gone";
        assert_eq!(
            sentence(Some(before("2")), Some(why("2")), "1", &systems).as_deref(),
            Some(told)
        );
        assert_eq!(sentence(Some(before("2")), None, "1", &systems).as_deref(), Some(NO_REASON));
        // The recorded reason is that of an earlier trial.
        assert_eq!(
            sentence(Some(before("2")), Some(why("1.5")), "1", &systems).as_deref(),
            Some(NO_REASON)
        );
        // The release runs in its last try, or because there is no other one.
        assert_eq!(sentence(Some(before("2")), None, "2", &systems), None);
        // It lost its tries to make room for an older release.
        assert_eq!(sentence(None, None, "1", &systems), None);
        let mut list = systems;
        list[1].root = Some(RootHash::try_from("a".repeat(64)).unwrap());
        let failed = fallen(Some(before("2")), None, "1", &list).unwrap();
        assert_eq!((failed.version, failed.root), ("2".parse().unwrap(), list[1].root.clone()));
    }

    #[test]
    fn a_release_that_can_still_be_tried_has_not_failed() {
        let old = system("trilith_1.efi", false);
        let staged = [old.clone(), system("trilith_2.efi", true)];
        assert_eq!(sentence(Some(before("2")), None, "1", &staged), None, "not activated");
        let left = [old.clone(), system("trilith_2+2-1.efi", false)];
        assert_eq!(
            sentence(Some(before("2")), Some(why("2")), "1", &left),
            None,
            "a person chose the old release"
        );
        assert_eq!(sentence(Some(before("2")), None, "1", &[old]).as_deref(), Some(GONE));
    }

    #[test]
    fn a_failed_release_is_recorded_once() {
        let folder = tempfile::tempdir().unwrap();
        let kept = Kept::new(folder.path().to_owned());
        kept.remember(&before("2")).unwrap();
        let systems = [system("trilith_2+0-3.efi", false)];
        record(&kept, "1", &systems, 5).unwrap();
        record(&kept, "1", &systems, 9).unwrap();
        let list = kept.failed();
        assert_eq!(list.has(&"2".parse().unwrap(), None).unwrap().at, 5);
        assert_eq!(kept.before(), None);
    }
}
