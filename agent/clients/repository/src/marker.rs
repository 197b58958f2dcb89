//! The files that bind a target to a key and to an owner.
//!
//! Before the first file with a new key, each former key gets a *notice*, which is never removed. So a program that still has
//! a former key can tell a newer file from a damaged one.

use std::sync::atomic::Ordering::Relaxed;

use anyhow::{Context as _, Result, bail, ensure};

use crate::{Fault, Repository, intact};

/// The file with the number of the format. It also shows whether a key is the right one.
pub(crate) const MARKER: &str = "format";
/// The file with the ID of the installation that may write.
const OWNER: &str = "owner";

impl Repository {
    /// Binds the store to the present key. A marker that is right is not written again, because others read it meanwhile.
    pub fn prepare(&self) -> Result<()> {
        self.check_key()?;
        if !self.has_present_marker()? {
            for key in &self.cipher.former {
                self.send(&key.notice(), &[], true)?;
            }
            let format = if self.cipher.has_former() { "2" } else { "1" };
            self.send(MARKER, &[format.as_bytes()], true)?;
        }
        self.is_prepared.store(true, Relaxed);
        Ok(())
    }

    /// The ID of the installation that may write to the target; `None`: the file is missing.
    ///
    /// # Errors
    /// A [`Fault`] if the file is damaged.
    pub fn owner(&self) -> Result<Option<String>> {
        match intact(self.load::<String>(OWNER))? {
            Err(Fault::Missing(_)) => Ok(None),
            owner => Ok(Some(owner?)),
        }
    }

    /// Makes an installation the owner, in place of any other.
    pub fn set_owner(&self, id: &str) -> Result<()> {
        self.prepare()?;
        self.save(OWNER, &id).map(drop)
    }

    /// Checks the key and the format. Returns false if the marker is missing or has a former key.
    pub(crate) fn has_present_marker(&self) -> Result<bool> {
        let Ok(file) = intact(self.request(MARKER, || self.store.get(MARKER)))? else {
            return Ok(false);
        };
        let is_present = !self.cipher.has_former() || self.cipher.present.has_marked(&file);
        let Ok(text) = intact(self.decrypt(MARKER, file))? else { bail!(Fault::Key) };
        let format: u32 = serde_json::from_slice(&text)
            .context("cannot parse the file `format`, which may be from a newer release")?;
        ensure!(matches!(format, 1 | 2), Fault::Format(format));
        Ok(is_present)
    }

    /// Fails if the target has a newer key. This is no [`Fault`]: the files are intact, and the next try may have that key.
    pub(crate) fn check_key(&self) -> Result<()> {
        let path = self.cipher.present.notice();
        ensure!(
            !self.store.has(&path).with_context(|| format!("cannot look for {path}"))?,
            "the key of these backups was replaced: use the newest one, which nodes get with `trilith apply`"
        );
        Ok(())
    }
}
