//! The key slots in the LUKS header of an OSD.
//!
//! Ceph cannot keep a secret from the holders of its keys (docs/reference/security.md). So the passphrase is a share that the monitors
//! store, followed by a key that only the node's bundle has. Earlier releases use the share alone. The number of the slot tells
//! which it is, and after an interruption at any point one slot still opens the device.

use std::io::Write as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use tempfile::NamedTempFile;
use trilith_disks::exec;

/// The slot for the share alone.
pub(crate) const SHARE: &str = "0";
/// The slot for the share with the key of the node.
pub(crate) const BOTH: &str = "1";
/// A random passphrase needs no slow derivation.
pub(crate) const QUICK: [&str; 2] = ["--pbkdf=pbkdf2", "--pbkdf-force-iterations=1000"];

/// The header of a device.
pub(crate) struct Header<'a> {
    pub(crate) device: &'a str,
    /// A folder in memory, for passphrases.
    pub(crate) folder: &'a Path,
}

impl Header<'_> {
    pub(crate) fn has(&self, slot: &str) -> Result<bool> {
        let dump = exec::output("cryptsetup", &["luksDump", "--dump-json-metadata", self.device])?;
        let dump: Value = serde_json::from_str(&dump).context("cannot parse the LUKS header")?;
        Ok(dump["keyslots"].get(slot).is_some())
    }

    /// The passphrase that opens the device; `None`: it needs another key. A device that opens with the key of its `former` node
    /// gets a slot for the share, until [`Self::bind`].
    pub(crate) fn passphrase(
        &self,
        share: &str,
        own: Option<&str>,
        former: Option<&str>,
    ) -> Result<Option<String>> {
        if self.opens(SHARE, share)? {
            return Ok(Some(share.to_owned()));
        }
        let [own, former] = [own, former].map(|key| key.map(|key| format!("{share}{key}")));
        match (own, former) {
            (Some(own), _) if self.opens(BOTH, &own)? => Ok(Some(own)),
            (_, Some(former)) if self.opens(BOTH, &former)? => {
                self.add(SHARE, share, &former).map(|()| Some(share.to_owned()))
            }
            _ => Ok(None),
        }
    }

    /// Makes a device that opens with the share alone need this key as well.
    pub(crate) fn bind(&self, share: &str, key: &str) -> Result<()> {
        let both = format!("{share}{key}");
        if !self.opens(BOTH, &both)? {
            ensure!(self.opens(SHARE, share)?, "the monitors have another passphrase");
            self.add(BOTH, &both, share)?;
        }
        self.remove(SHARE, &both)
    }

    fn opens(&self, slot: &str, passphrase: &str) -> Result<bool> {
        let file = self.file(passphrase)?;
        let test = ["open", "--test-passphrase", "--key-slot", slot, "--key-file"];
        let test = [&test[..], &[path(&file)?, self.device]].concat();
        Ok(exec::answer("cryptsetup", &test)?.is_some())
    }

    /// Replaces what the slot has. An interrupted removal leaves a slot that opens nothing.
    fn add(&self, slot: &str, new: &str, present: &str) -> Result<()> {
        if self.has(slot)? {
            self.remove(slot, present)?;
        }
        let (new, present) = (self.file(new)?, self.file(present)?);
        // With `--new-key-slot`, the present passphrase may be in any slot.
        let add = ["luksAddKey", "--batch-mode", "--new-key-slot", slot, "--key-file"];
        let files = [path(&present)?, self.device, path(&new)?];
        exec::run("cryptsetup", &[&add[..], &files, &QUICK].concat())
    }

    /// cryptsetup refuses this unless `other` opens another slot.
    fn remove(&self, slot: &str, other: &str) -> Result<()> {
        exec::tell("cryptsetup", &["luksKillSlot", "--key-file=-", self.device, slot], other)
            .map(drop)
    }

    fn file(&self, passphrase: &str) -> Result<NamedTempFile> {
        let mut file = NamedTempFile::new_in(self.folder)?;
        file.write_all(passphrase.as_bytes())?;
        Ok(file)
    }
}

fn path(file: &NamedTempFile) -> Result<&str> {
    file.path().to_str().context("the folder's path is not UTF-8")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a test on a header as earlier releases create it, with the share `share`.
    fn with_old_header(test: impl FnOnce(&Header<'_>)) {
        let folder = tempfile::tempdir().unwrap();
        let file = NamedTempFile::new_in(&folder).unwrap();
        file.as_file().set_len(32 << 20).unwrap();
        let format = ["luksFormat", "--batch-mode", "--type=luks2", "--key-file=-"];
        let device = path(&file).unwrap();
        exec::tell("cryptsetup", &[&format[..], &QUICK, &[device]].concat(), "share").unwrap();
        test(&Header { device, folder: folder.path() });
    }

    #[test]
    #[ignore = "needs cryptsetup"]
    fn the_share_of_the_monitors_no_longer_opens_a_bound_device() {
        with_old_header(|header| {
            let found = |own| header.passphrase("share", own, None).unwrap();
            assert_eq!(found(Some("key")).as_deref(), Some("share"));
            header.bind("share", "key").unwrap();
            assert_eq!(found(Some("key")).as_deref(), Some("sharekey"));
            assert_eq!((found(None), found(Some("other"))), (None, None));
            assert!(!header.has(SHARE).unwrap() && !header.opens(BOTH, "share").unwrap());
        });
    }

    #[test]
    #[ignore = "needs cryptsetup"]
    fn a_wrong_share_or_an_interruption_loses_nothing() {
        with_old_header(|header| {
            assert!(header.bind("wrong", "key").is_err());
            header.add(BOTH, "shareearlier", "share").unwrap();
            assert!(header.remove(SHARE, "share").is_err(), "only another slot permits it");
            assert_eq!(header.passphrase("share", None, None).unwrap().as_deref(), Some("share"));
            header.bind("share", "key").unwrap();
            assert!(header.opens(BOTH, "sharekey").unwrap());
        });
    }

    #[test]
    #[ignore = "needs cryptsetup"]
    fn a_slot_that_a_power_cut_has_left_wiped_is_ignored_and_removed() {
        with_old_header(|header| {
            header.add(BOTH, "sharekey", "share").unwrap();
            let file = std::fs::File::options().write(true).open(header.device).unwrap();
            // The area of the first slot follows the two copies of the header.
            std::os::unix::fs::FileExt::write_all_at(&file, &[0; 4096], 32 << 10).unwrap();
            let found = header.passphrase("share", Some("key"), None).unwrap();
            assert_eq!(found.as_deref(), Some("sharekey"));
            header.bind("share", "key").unwrap();
            assert!(!header.has(SHARE).unwrap());
        });
    }

    #[test]
    #[ignore = "needs cryptsetup"]
    fn a_disk_moves_to_another_node_with_the_key_of_its_former_one() {
        with_old_header(|header| {
            header.bind("share", "first").unwrap();
            let found = |former| header.passphrase("share", Some("second"), former).unwrap();
            assert_eq!((found(None), found(Some("wrong"))), (None, None));
            assert_eq!(found(Some("first")).as_deref(), Some("share"));
            header.bind("share", "second").unwrap();
            assert_eq!(found(None).as_deref(), Some("sharesecond"));
            assert!(!header.opens(BOTH, "sharefirst").unwrap());
        });
    }
}
