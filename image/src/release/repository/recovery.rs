//! Replaces a lost folder of releases by the part of it that a coordinator has.

use anyhow::{Context as _, Result, ensure};
use trilith_types::names::{hex, sha256_bytes};

use super::{DESCRIPTIONS, Published, Repository, put};
use crate::release::files;

impl Repository {
    /// Takes over the metadata and the [`DESCRIPTIONS`] of a copy, unless newer ones were taken over before. All releases
    /// then count as pruned, and [`Self::refresh`] publishes them. `fetch` returns a file of the copy by its path, if it exists.
    pub(crate) fn recover(
        &mut self,
        mut fetch: impl FnMut(&str) -> Result<Option<Vec<u8>>>,
    ) -> Result<()> {
        // Only the present keys count: a replaced one may be stolen, and the content is signed again.
        let mut copy = Published::load(std::slice::from_ref(&self.roots.newest), |name| {
            fetch(&format!("metadata/{name}"))?.with_context(|| format!("there is no {name}"))
        })?;
        if self.now.as_ref().is_some_and(|now| now.timestamp.version >= copy.timestamp.version) {
            return Ok(());
        }
        files::make_served_folder(&self.targets())?;
        let mut listed = std::mem::take(&mut copy.targets.signed.targets);
        listed.retain(|name, _| DESCRIPTIONS.iter().any(|end| name.raw().ends_with(*end)));
        for (name, target) in listed {
            // Without a separator, `..` is only a part of the file name, which begins with the digest.
            ensure!(!name.raw().contains('/'), "the target {} is not a file name", name.raw());
            let path = format!("targets/{}.{}", hex(&target.hashes.sha256), name.raw());
            let Some(content) = fetch(&path)? else { continue };
            let is_intact = sha256_bytes(&content)[..] == target.hashes.sha256[..];
            ensure!(is_intact, "{path} was changed after it was signed");
            put(&self.folder.join(path), &content)?;
            copy.targets.signed.targets.insert(name, target);
        }
        self.now = Some(copy);
        Ok(())
    }
}
