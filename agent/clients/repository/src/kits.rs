//! The recovery kits on a target. They are sealed already, and are read without the key of the backups, which is inside them.

use anyhow::{Context as _, Result};
use trilith_cluster::backups::FILES;
use trilith_config::edition::Edition;
use trilith_config::recovery::Kit;

use crate::{Repository, Store};

/// The folder of the kits, each of which is named by its edition.
const FOLDER: &str = "recovery";
/// The number of kits that stay.
const KEPT: usize = 20;

/// The paths of the kits in a store, the newest first.
///
/// # Errors
/// The store does not answer.
pub fn kits(store: &dyn Store) -> Result<Vec<String>> {
    let mut all = Vec::new();
    for file in store.walk(FOLDER) {
        let (path, _) = file.with_context(|| format!("cannot list {FOLDER}"))?;
        let edition = path.rsplit('/').next().and_then(Edition::parse);
        all.extend(edition.map(|edition| (edition, path)));
    }
    all.sort();
    Ok(all.into_iter().rev().map(|(_, path)| path).collect())
}

impl Repository {
    /// Stores a kit unless an intact copy is there, and removes the oldest ones.
    ///
    /// A kit with a confirmed code replaces the backups of [`FILES`]. A thief with the key of the backups could test
    /// passphrases against the secrets file in them.
    pub fn keep_kit(&self, kit: &Kit) -> Result<()> {
        let (path, content) = (format!("{FOLDER}/{}", kit.edition), kit.text().into_bytes());
        if !self.store.get(&path).is_ok_and(|stored| stored == content) {
            self.store.put(&path, content).with_context(|| format!("cannot write {path}"))?;
            self.remove(kits(&*self.store)?.into_iter().skip(KEPT).filter(|it| *it != path))?;
        }
        if kit.label.confirmed {
            self.ids(FILES)?.iter().try_for_each(|id| self.delete(id))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;
    use crate::{Folder, Meter};

    fn kit(edition: u32, confirmed: bool) -> Kit {
        let label = json!({"digest": "d", "confirmed": confirmed});
        from_value(json!({"edition": edition.to_string(), "label": label, "sealed": "s"})).unwrap()
    }

    #[test]
    fn the_newest_kits_stay_and_a_confirmed_one_replaces_the_secrets_file() {
        let folder = tempfile::tempdir().unwrap();
        let store = || Folder(folder.path().to_owned());
        let repository = Repository::open(Box::new(store()), "key", Meter::default()).unwrap();
        let header = from_value(json!({"series": FILES, "created": 1, "job": "a"})).unwrap();
        let mut round = repository.begin(header).unwrap();
        round.add("secrets.age", b"guessable".as_slice()).unwrap();
        round.seal().unwrap();

        (1..=25).for_each(|edition| repository.keep_kit(&kit(edition, false)).unwrap());
        let all = kits(&store()).unwrap();
        assert_eq!((all.len(), &*all[0], &*all[19]), (20, "recovery/25", "recovery/6"));
        assert_eq!(repository.ids(FILES).unwrap().len(), 1);

        store().put("recovery/26", b"damaged".into()).unwrap();
        repository.keep_kit(&kit(26, true)).unwrap();
        assert_eq!(store().get("recovery/26").unwrap(), kit(26, true).text().as_bytes());
        assert_eq!(store().walk("data").chain(store().walk("seals")).count(), 0);
    }
}
