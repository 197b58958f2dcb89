//! Files of the health check in `/var`. Each write is atomic and durable, so that a power failure leaves the old or the
//! new content.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use trilith_lifecycle::health_check::{BEFORE, Before, FAILED, WHY};
use trilith_types::status::trial::{Failed, FailedList, TrialFailure};
use trilith_types::version::Version;

/// The folder of the files.
pub(crate) struct Kept(PathBuf);

/// One record from before an upgrade. That of the next trial can have the same content.
pub(crate) struct Held(File);

impl Kept {
    /// Uses this folder, which the first write creates.
    pub(crate) fn new(folder: PathBuf) -> Self {
        Self(folder)
    }

    /// Returns the record from before the upgrade. `None`: there is none, or it cannot be read, which is logged.
    pub(crate) fn before(&self) -> Option<Before> {
        told(self.read(BEFORE, |text| Ok(Before::parse(text)?)))
    }

    /// Stores the record from before the upgrade, and removes the failure reason of an earlier trial.
    pub(crate) fn remember(&self, before: &Before) -> Result<()> {
        let _lock = self.lock()?;
        self.forget(WHY)?;
        put(&self.0.join(BEFORE), &before.text()?)
    }

    /// Holds the present record from before the upgrade, if there is one.
    pub(crate) fn hold(&self) -> Option<Held> {
        File::open(self.0.join(BEFORE)).ok().map(Held)
    }

    /// Does this work unless the record has been replaced or removed. A new record waits for its end.
    pub(crate) fn while_current(
        &self,
        held: &Held,
        work: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let _lock = self.lock()?;
        let links = held.0.metadata().with_context(|| format!("cannot read {BEFORE}"))?.nlink();
        if links == 0 { Ok(()) } else { work() }
    }

    fn lock(&self) -> Result<File> {
        let folder = fs::create_dir_all(&self.0).and_then(|()| File::open(&self.0));
        let locked = folder.and_then(|folder| folder.lock().map(|()| folder));
        locked.with_context(|| format!("cannot lock {}", self.0.display()))
    }

    /// Returns the failure reason from the last trial boot. `None`: there is none, or it cannot be read, which is
    /// logged.
    pub(crate) fn why(&self) -> Option<TrialFailure> {
        told(self.read(WHY, |text| Ok(TrialFailure::parse(text)?)))
    }

    /// Stores why the release has not passed yet.
    pub(crate) fn put_why(&self, why: &TrialFailure) -> Result<()> {
        put(&self.0.join(WHY), &why.text()?)
    }

    /// Returns the releases that have failed. A list that cannot be read is logged and replaced, because a new failure
    /// matters more.
    pub(crate) fn failed(&self) -> FailedList {
        told(self.read(FAILED, |text| Ok(FailedList::parse(text)?))).unwrap_or_default()
    }

    /// Adds a failed release.
    pub(crate) fn add_failed(&self, failed: Failed) -> Result<()> {
        let mut list = self.failed();
        list.add(failed);
        put(&self.0.join(FAILED), &list.text()?)
    }

    /// Removes the files of a trial that is over, whatever its result.
    pub(crate) fn close(&self) -> Result<()> {
        self.forget(WHY)?;
        self.forget(BEFORE)
    }

    /// Removes a release that has passed from the list of failed ones.
    pub(crate) fn forgive(&self, version: &Version) -> Result<()> {
        let mut list = self.failed();
        if list.has(version, None).is_none() {
            return Ok(());
        }
        list.forget(version);
        put(&self.0.join(FAILED), &list.text()?)
    }

    fn read<T>(&self, name: &str, parse: impl FnOnce(&str) -> Result<T>) -> Result<Option<T>> {
        let path = self.0.join(name);
        match fs::read_to_string(&path) {
            Ok(text) => {
                let parsed = parse(&text);
                parsed.map(Some).with_context(|| format!("{} is not understood", path.display()))
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
        }
    }

    fn forget(&self, name: &str) -> Result<()> {
        let path = self.0.join(name);
        match fs::remove_file(&path) {
            Ok(()) => settle(&self.0),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error).with_context(|| format!("cannot remove {}", path.display())),
        }
    }
}

/// Logs a read error and returns `None` instead.
fn told<T>(read: Result<Option<T>>) -> Option<T> {
    read.inspect_err(|error| eprintln!("trilith-health-check: {error:#}")).ok().flatten()
}

/// Writes a file atomically and durably.
pub(crate) fn put(path: &Path, text: &str) -> Result<()> {
    let failed = || format!("cannot write {}", path.display());
    let folder = path.parent().with_context(failed)?;
    fs::create_dir_all(folder).with_context(failed)?;
    trilith_host::fs::replace_durably(path, text).with_context(failed)
}

fn settle(folder: &Path) -> Result<()> {
    let settled = File::open(folder).and_then(|folder| folder.sync_all());
    settled.with_context(|| format!("cannot make {} durable", folder.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(text: &str) -> Version {
        text.parse().unwrap()
    }

    #[test]
    fn the_end_of_a_trial_removes_all_files_but_the_failed_releases() {
        let folder = tempfile::tempdir().unwrap();
        let kept = Kept::new(folder.path().join("made"));
        assert_eq!(kept.before(), None);
        assert_eq!(kept.failed(), FailedList::default());
        let why = TrialFailure { version: version("2"), root: None, why: "x".into(), over: true };
        kept.put_why(&why).unwrap();
        assert_eq!(kept.why(), Some(why));
        let before = Before::unknown(version("2"));
        kept.remember(&before).unwrap();
        assert_eq!((kept.before(), kept.why()), (Some(before), None));
        let failed =
            |text: &str| Failed { version: version(text), root: None, why: "x".into(), at: 1 };
        kept.add_failed(failed("2")).unwrap();
        kept.add_failed(failed("3")).unwrap();
        kept.forgive(&version("2")).unwrap();
        kept.close().unwrap();
        assert_eq!(kept.before(), None);
        assert!(kept.failed().has(&version("3"), None).is_some());
        assert!(kept.failed().has(&version("2"), None).is_none());
    }

    #[test]
    fn unreadable_files_count_as_missing() {
        let folder = tempfile::tempdir().unwrap();
        for name in [BEFORE, WHY, FAILED] {
            fs::write(folder.path().join(name), "{").unwrap();
        }
        let kept = Kept::new(folder.path().to_owned());
        assert_eq!((kept.before(), kept.why()), (None, None));
        let failed = Failed { version: version("2"), root: None, why: "x".into(), at: 1 };
        kept.add_failed(failed).unwrap();
        assert!(kept.failed().has(&version("2"), None).is_some());
    }
}
