//! Publishes releases for one cluster, with keys that are opened once for a long command.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, ensure};
use trilith_common::builds::complete_in;
use trilith_config::cluster_file::Update;
use trilith_types::names::{Channel, RootHash};
use trilith_types::version::Version;

use super::keys::store::Online;
use super::keys::{self, tuf};
use super::repository::{Lifetimes, Repository};
use super::source::Source;
use super::{block_on, work};
use crate::cluster::vault::Unlock;
use crate::exit;

/// A locked folder of releases, and the keys that sign it.
pub(crate) struct Publisher<'a> {
    repository: Repository,
    online: Online,
    settings: work::Settings<'a>,
}

/// A release in the folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Published {
    pub(crate) version: Version,
    pub(crate) channels: BTreeSet<Channel>,
    /// Whether nodes can download it. Of a pruned release, only the description is left.
    pub(crate) is_whole: bool,
}

impl<'a> Publisher<'a> {
    /// Opens the folder of releases and that of the keys, which the cluster must trust. `level` is that of zstd.
    pub(crate) fn open(
        (folder, keys): (&Path, &'a Path),
        unlock: &Unlock,
        update: &'a Update,
        level: i32,
    ) -> Result<Self> {
        let roots = tuf::Roots::read(keys)?;
        ensure!(
            roots.have(&update.trust),
            "`update.trust` in the cluster file belongs to other keys than those in {}: name their folder with --keys",
            keys.display()
        );
        let (_, online): (_, Online) = unlock.open(&keys::online(keys))?;
        let settings = work::Settings {
            channel: &update.channel,
            previous: work::PREVIOUS,
            min_from: Version::number(0),
            level,
            keys,
            enroll: None,
        };
        Ok(Self { repository: Repository::open(folder.to_owned(), roots)?, online, settings })
    }

    /// Returns all releases, from the oldest to the newest.
    pub(crate) fn releases(&self) -> Vec<Published> {
        let describe = |version| Published {
            channels: self.repository.channels(&version),
            is_whole: self.repository.is_whole(&version),
            version,
        };
        self.repository.releases().into_iter().map(describe).collect()
    }

    /// Takes over a copy of a lost folder; see [`Repository::recover`]. [`Self::refresh`] publishes it.
    pub(crate) fn recover(
        &mut self,
        fetch: impl FnMut(&str) -> Result<Option<Vec<u8>>>,
    ) -> Result<()> {
        self.repository.recover(fetch)
    }

    /// Signs the published metadata again, even if they have expired.
    pub(crate) fn refresh(&mut self) -> Result<()> {
        if let Some(reminder) = self.repository.reminder()? {
            exit::note(&reminder);
        }
        if self.repository.releases().is_empty() {
            return Ok(());
        }
        block_on(self.repository.refresh(&self.online, &Lifetimes::DEFAULT))
    }

    /// Publishes a build as the successor of a release. Nodes that are too old for that one are too old for this one.
    pub(crate) fn publish_after(
        &mut self,
        base: &Version,
        builds: &Path,
        version: &Version,
    ) -> Result<()> {
        let min_from = if self.repository.releases().contains(base) {
            self.repository.manifest(base)?.min_from
        } else {
            Version::number(0)
        };
        self.publish(builds, version, min_from)
    }

    /// Publishes a build in the channel of the cluster.
    fn publish(&mut self, builds: &Path, version: &Version, min_from: Version) -> Result<()> {
        self.settings.min_from = min_from;
        let (source, signing) =
            (Source::of(builds, version.clone())?, (&self.online, &Lifetimes::DEFAULT));
        work::release(source, &self.settings, &mut self.repository, signing)
    }

    /// Publishes the build that a node runs, from one of these folders, unless its version is published. Returns whether
    /// the folder of releases now has this build. A node that has not reported its root hash accepts any build.
    pub(crate) fn provide(
        &mut self,
        (version, hash): (&Version, Option<&RootHash>),
        builds: &[impl AsRef<Path>],
    ) -> Result<bool> {
        let is_it = |other: &RootHash| hash.is_none_or(|hash| hash == other);
        if self.repository.releases().contains(version) {
            return Ok(is_it(&self.repository.manifest(version)?.root_hash));
        }
        for folder in
            builds.iter().map(AsRef::as_ref).filter(|it| complete_in(it).contains(version))
        {
            if is_it(&Source::of(folder, version.clone())?.root_hash) {
                return self.publish(folder, version, Version::number(0)).map(|()| true);
            }
        }
        Ok(false)
    }

    /// Deletes the large files of these releases.
    pub(crate) fn prune(&mut self, versions: &BTreeSet<Version>) -> Result<()> {
        if versions.is_empty() {
            return Ok(());
        }
        block_on(self.repository.prune(versions, (&self.online, &Lifetimes::DEFAULT)))
    }
}
