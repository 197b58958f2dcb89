//! The signed metadata of a folder of releases (The Update Framework, specification 1.0, with consistent snapshots).

mod recovery; // replaces a lost folder

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs::{self, File};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use aws_lc_rs::rand::SystemRandom;
use clap::Args;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tough::TargetName;
use tough::editor::signed::SignedRole;
use tough::schema::{
    Hashes, KeyHolder, Metafile, Role, RoleType, Root, Signed, Snapshot, Target, Targets, Timestamp,
};
use trilith_lifecycle::release::Manifest;
use trilith_types::names::{Channel, hex, sha256_bytes};
use trilith_types::version::Version;

use super::keys::store::Online;
use super::keys::tuf::{Roots, SPECIFICATION, days_from_now, signers};
use super::store::Store;
use super::{channel, files};
use crate::output::write_served;

/// The key in the metadata of a release's manifest with the fingerprint of its build
/// ([`super::source::Source::fingerprint`]).
const FINGERPRINT: &str = "build";

/// Number of days before the root expires from which on the operator is reminded to replace it. Replacing it needs the
/// offline keys.
const REMINDER: u32 = 180;

/// Days until signatures expire.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Lifetimes {
    /// Days until the list of releases expires. It is signed again with each
    /// release, and by `trilith release refresh` when half of the time is over.
    #[arg(long = "targets-days", value_name = "DAYS", default_value_t = Self::DEFAULT.targets)]
    targets: u32,
    /// Days until the version of that list expires.
    #[arg(long = "snapshot-days", value_name = "DAYS", default_value_t = Self::DEFAULT.snapshot)]
    snapshot: u32,
    /// Days until nodes no longer accept this version as the newest. Run
    /// `trilith release refresh` before.
    #[arg(long = "timestamp-days", value_name = "DAYS", default_value_t = Self::DEFAULT.timestamp)]
    timestamp: u32,
}

impl Lifetimes {
    /// The lifetimes without options.
    pub(super) const DEFAULT: Self = Self { targets: 365, snapshot: 90, timestamp: 30 };
}

/// The name endings of the files that describe a release. They stay when it is pruned, for the comparison of packages and
/// for the way back.
pub(super) const DESCRIPTIONS: [&str; 3] = ["yaml", "packages.txt", "spdx.json"];

/// A folder of releases, locked against other `trilith release` commands.
pub(crate) struct Repository {
    folder: PathBuf,
    roots: Roots,
    /// The published metadata; `None` if nothing is published yet.
    now: Option<Published>,
    /// The version after which the metadata of a new folder begin: the time, in seconds since 1970-01-01 UTC. Nodes refuse
    /// lower versions than they have seen. Those of a lost folder began earlier, and have grown more slowly than the time.
    versions_after: u64,
    /// The lock is held because two commands at once would write the same versions of the metadata.
    _lock: File,
}

struct Published {
    targets: Signed<Targets>,
    snapshot: Snapshot,
    timestamp: Timestamp,
}

impl Published {
    /// Reads metadata, which must be signed with keys that one of the roots names. `read` returns a file by its name.
    fn load(roots: &[Root], mut read: impl FnMut(&str) -> Result<Vec<u8>>) -> Result<Self> {
        let name = "timestamp.json";
        let timestamp = verified::<Timestamp>(name, &read(name)?, None, roots)?.signed;
        let told =
            timestamp.meta.get("snapshot.json").context("timestamp.json names no snapshot")?;
        let name = format!("{}.snapshot.json", told.version);
        let snapshot =
            verified::<Snapshot>(&name, &read(&name)?, told.hashes.as_ref(), roots)?.signed;
        let told = snapshot.meta.get("targets.json").context("the snapshot names no targets")?;
        let name = format!("{}.targets.json", told.version);
        let targets = verified(&name, &read(&name)?, told.hashes.as_ref(), roots)?;
        Ok(Self { targets, snapshot, timestamp })
    }
}

/// Parses a file of metadata, and verifies its digest and its signature.
fn verified<T: Role + Serialize + DeserializeOwned>(
    name: &str,
    text: &[u8],
    hashes: Option<&Hashes>,
    roots: &[Root],
) -> Result<Signed<T>> {
    let known = hashes.is_none_or(|hashes| sha256_bytes(text)[..] == hashes.sha256[..]);
    ensure!(known, "{name} was changed after it was signed");
    let role: Signed<T> = serde_json::from_slice(text)
        .with_context(|| format!("cannot read the metadata in {name}"))?;
    let ours = roots.iter().any(|root| root.verify_role(&role).is_ok());
    ensure!(ours, "{name} is not signed by any of these keys");
    Ok(role)
}

impl Repository {
    /// Opens the folder, or creates it. The published metadata must be signed with keys that one of these roots names.
    pub(crate) fn open(folder: PathBuf, roots: Roots) -> Result<Self> {
        files::make_folder(&folder)?;
        let lock =
            File::open(&folder).with_context(|| format!("cannot open {}", folder.display()))?;
        if lock.try_lock().is_err() {
            bail!("another `trilith release` is using {}: wait for its end", folder.display());
        }
        let versions_after = jiff::Timestamp::now().as_second().try_into()?;
        let mut repository = Self { folder, roots, now: None, versions_after, _lock: lock };
        if repository.metadata("timestamp.json").exists() {
            let reading = || {
                format!(
                    "the releases in {} were not signed with these keys",
                    repository.folder.display()
                )
            };
            repository.now = Some(repository.load().with_context(reading)?);
        }
        Ok(repository)
    }

    fn metadata(&self, name: &str) -> PathBuf {
        self.folder.join("metadata").join(name)
    }

    /// Returns the folder of the targets.
    pub(super) fn targets(&self) -> PathBuf {
        self.folder.join("targets")
    }

    /// Returns the working folder for a new release. It is on the same file system, so that finished files can be
    /// renamed.
    pub(super) fn work(&self) -> PathBuf {
        self.folder.join(".work")
    }

    /// Reads the published metadata. It may have expired, or be signed with keys that were replaced since, because
    /// signing it again solves both.
    fn load(&self) -> Result<Published> {
        let roots = self.roots.files.iter();
        let roots: Result<Vec<Signed<Root>>, _> =
            roots.map(|it| serde_json::from_slice(it)).collect();
        let roots = roots.context("cannot read a root of the keys")?;
        let roots: Vec<Root> = roots.into_iter().map(|it| it.signed).collect();
        Published::load(&roots, |name| {
            let path = self.metadata(name);
            fs::read(&path).with_context(|| format!("cannot read {}", path.display()))
        })
    }

    /// Returns all releases, from the oldest version to the newest.
    pub(super) fn releases(&self) -> Vec<Version> {
        let names = self.now.iter().flat_map(|now| now.targets.signed.targets.keys());
        let versions =
            names.filter_map(|name| Version::of_label(name.raw().strip_suffix(".yaml")?));
        let mut versions: Vec<Version> = versions.collect();
        versions.sort();
        versions
    }

    /// Returns the channels of a published release.
    pub(super) fn channels(&self, version: &Version) -> BTreeSet<Channel> {
        self.target(&Manifest::target(version)).map_or_default(channel::channels)
    }

    /// Whether a release is published and not pruned.
    pub(super) fn is_whole(&self, version: &Version) -> bool {
        self.target(&root(version)).is_some()
    }

    /// Returns the file names of all targets.
    pub(super) fn named(&self) -> HashSet<String> {
        let targets = self.now.iter().flat_map(|now| &now.targets.signed.targets);
        targets.map(|(name, it)| format!("{}.{}", hex(&it.hashes.sha256), name.raw())).collect()
    }

    /// Returns the fingerprint of the build of a published release.
    pub(super) fn fingerprint(&self, version: &Version) -> Option<&str> {
        self.target(&Manifest::target(version))?.custom.get(FINGERPRINT)?.as_str()
    }

    /// Returns the manifest of a published release.
    pub(super) fn manifest(&self, version: &Version) -> Result<Manifest> {
        let path = self.file(&Manifest::target(version))?;
        let text = fs::read_to_string(&path);
        let text = text.with_context(|| format!("cannot read {}", path.display()))?;
        Manifest::parse(&text)
            .with_context(|| format!("cannot read the manifest {}", path.display()))
    }

    /// Returns the path of a target's file, after verifying its digest.
    pub(super) fn file(&self, name: &str) -> Result<PathBuf> {
        let target = self.target(name).with_context(|| format!("there is no target {name}"))?;
        let path = self.targets().join(format!("{}.{name}", hex(&target.hashes.sha256)));
        let (sha256, _) = files::digest(&path)?;
        ensure!(
            sha256 == target.hashes.sha256.as_ref(),
            "{} was changed after it was signed",
            path.display()
        );
        Ok(path)
    }

    fn target(&self, name: &str) -> Option<&Target> {
        self.now.as_ref()?.targets.signed.targets.get(&TargetName::new(name).ok()?)
    }

    /// Adds a release to a channel. `own` has its targets, including the manifest.
    pub(super) async fn add(
        &mut self,
        version: &Version,
        (fingerprint, channel): (String, &Channel),
        mut own: HashMap<TargetName, Target>,
        (online, lifetimes): (&Online, &Lifetimes),
    ) -> Result<()> {
        if let Some(manifest) = own.get_mut(&TargetName::new(Manifest::target(version))?) {
            manifest.custom.insert(FINGERPRINT.to_owned(), fingerprint.into());
            channel::set(manifest, channel);
        }
        let mut targets = self.next_targets(lifetimes)?;
        targets.targets.extend(own);
        self.publish(Some(targets), online, lifetimes).await
    }

    /// Adds a published release to one more channel. Returns `false` if it is in this channel already.
    pub(super) async fn add_channel(
        &mut self,
        version: &Version,
        channel: &Channel,
        (online, lifetimes): (&Online, &Lifetimes),
    ) -> Result<bool> {
        let mut targets = self.next_targets(lifetimes)?;
        let manifest = targets.targets.get_mut(&TargetName::new(Manifest::target(version))?);
        let manifest = manifest.with_context(|| format!("{version} is not published"))?;
        if !channel::add(manifest, channel) {
            return Ok(false);
        }
        self.publish(Some(targets), online, lifetimes).await?;
        Ok(true)
    }

    /// Deletes all files of these releases except their [`DESCRIPTIONS`].
    pub(super) async fn prune(
        &mut self,
        versions: &BTreeSet<Version>,
        (online, lifetimes): (&Online, &Lifetimes),
    ) -> Result<()> {
        let releases = self.releases().into_iter();
        let prefixes: Vec<_> = releases.map(|it| (format!("{}.", it.label()), it)).collect();
        let mut targets = self.next_targets(lifetimes)?;
        targets.targets.retain(|name, _| {
            // The names of 1.0.1 also begin like those of 1.0.
            let owners = prefixes.iter();
            let owners =
                owners.filter_map(|(it, owner)| Some((name.raw().strip_prefix(it)?, owner)));
            let owner = owners.min_by_key(|(ending, _)| ending.len());
            owner.is_none_or(|(ending, owner)| {
                DESCRIPTIONS.contains(&ending) || !versions.contains(owner)
            })
        });
        self.publish(Some(targets), online, lifetimes).await?;
        Store::new(&self.targets())?.sweep(&self.named())
    }

    /// Signs the published metadata again. The list of releases is signed only if its signature is no longer valid or
    /// half of its lifetime is over.
    pub(super) async fn refresh(&mut self, online: &Online, lifetimes: &Lifetimes) -> Result<()> {
        let now = self.now.as_ref();
        let now =
            now.with_context(|| format!("there are no releases in {}", self.folder.display()))?;
        let half = days_from_now(lifetimes.targets / 2)?;
        let counts = self.roots.newest.verify_role(&now.targets).is_ok();
        let expires = now.targets.signed.expires;
        // Earlier releases of `trilith` wrote fractions of a second, which other clients refuse.
        let whole = expires.subsec_nanosecond() == 0;
        let targets = if counts && whole && expires > half {
            None
        } else {
            Some(self.next_targets(lifetimes)?)
        };
        self.publish(targets, online, lifetimes).await
    }

    /// Returns the text for the operator about the date until which nodes accept the releases, with a reminder if the
    /// root expires soon.
    pub(super) fn until(&self) -> Result<String> {
        let folder = self.folder.display();
        let Some(Published { targets, snapshot, timestamp }) = &self.now else {
            return Ok(format!("{folder}: no release is published"));
        };
        let root = self.roots.newest.expires;
        let ends = [root, targets.signed.expires, snapshot.expires, timestamp.expires];
        let end = ends.into_iter().min().unwrap_or(root);
        let text =
            format!("{folder}: the signatures expire {end}; run `trilith release refresh` before");
        Ok([text].into_iter().chain(self.reminder()?).collect::<Vec<_>>().join("\n"))
    }

    /// Returns a reminder for the operator if the root expires soon.
    pub(super) fn reminder(&self) -> Result<Option<String>> {
        let root = self.roots.newest.expires;
        Ok((root < days_from_now(REMINDER)?).then(|| {
            format!(
                "the root expires {root}, and nodes then refuse every release: replace it before, with `trilith keys \
                 rotate root`, which needs the offline keys, and then `trilith release refresh`"
            )
        }))
    }

    fn next_targets(&self, lifetimes: &Lifetimes) -> Result<Targets> {
        let expires = days_from_now(lifetimes.targets)?;
        let before = self.now.as_ref().map(|now| &now.targets.signed);
        let version = before.map_or(self.versions_after, |before| before.version.get());
        let mut targets = Targets::new(SPECIFICATION.to_owned(), next(version), expires);
        // There are no delegated roles. The default is an empty list of them, which is something else in the metadata.
        targets.delegations = None;
        targets.targets = before.map_or_default(|before| before.targets.clone());
        Ok(targets)
    }

    /// Publishes a new list of targets, if there is one, and then the metadata that refer to it. timestamp.json is
    /// written last.
    async fn publish(
        &mut self,
        targets: Option<Targets>,
        online: &Online,
        lifetimes: &Lifetimes,
    ) -> Result<()> {
        let metadata = self.folder.join("metadata");
        files::make_served_folder(&metadata)?;
        let root = &self.roots.newest;
        let targets = match (targets, &self.now) {
            (Some(targets), _) => sign(targets, root, online).await?.signed().clone(),
            (None, Some(now)) => now.targets.clone(),
            (None, None) => bail!("there are no releases in {}", self.folder.display()),
        };
        let text = text(&targets)?;
        put(&metadata.join(format!("{}.targets.json", targets.signed.version)), &text)?;

        let version =
            next(self.now.as_ref().map_or(self.versions_after, |now| now.snapshot.version.get()));
        let expires = days_from_now(lifetimes.snapshot)?;
        let mut snapshot = Snapshot::new(SPECIFICATION.to_owned(), version, expires);
        let described = describe(&text, targets.signed.version);
        snapshot.meta.insert("targets.json".to_owned(), described);
        let snapshot = sign(snapshot, root, online).await?;
        put(&metadata.join(format!("{version}.snapshot.json")), snapshot.buffer())?;

        let before =
            self.now.as_ref().map_or(self.versions_after, |now| now.timestamp.version.get());
        let expires = days_from_now(lifetimes.timestamp)?;
        let mut timestamp = Timestamp::new(SPECIFICATION.to_owned(), next(before), expires);
        let described = describe(snapshot.buffer(), version);
        timestamp.meta.insert("snapshot.json".to_owned(), described);
        let timestamp = sign(timestamp, root, online).await?;
        // If a key was replaced, clients cannot verify the metadata between the writing of the new root and of
        // timestamp.json. Both are therefore written at the end, directly after each other.
        for (number, root) in (1..).zip(&self.roots.files) {
            put(&metadata.join(format!("{number}.root.json")), root)?;
        }
        put(&metadata.join("timestamp.json"), timestamp.buffer())?;
        let timestamp = timestamp.signed().signed.clone();
        let snapshot = snapshot.signed().signed.clone();
        self.now = Some(Published { targets, snapshot, timestamp });
        Ok(())
    }
}

/// Returns the name of the target with the whole root of a release, which a pruned release lacks.
pub(super) fn root(version: &Version) -> String {
    format!("{}.root.zst", version.label())
}

fn next(version: u64) -> NonZeroU64 {
    NonZeroU64::MIN.saturating_add(version)
}

fn put(path: &Path, content: &[u8]) -> Result<()> {
    if fs::read(path).is_ok_and(|there| there == content) {
        return Ok(());
    }
    write_served(path, content).with_context(|| format!("cannot write {}", path.display()))
}

/// Formats signed metadata for a file. tough does this only for metadata that it has just signed.
fn text<T: Serialize>(signed: &Signed<T>) -> Result<Vec<u8>> {
    let mut text = serde_json::to_vec_pretty(signed).context("cannot write metadata")?;
    text.push(b'\n');
    Ok(text)
}

fn describe(text: &[u8], version: NonZeroU64) -> Metafile {
    let sha256 = sha256_bytes(text).to_vec().into();
    let hashes = Some(Hashes { sha256, _extra: HashMap::new() });
    Metafile { hashes, length: Some(text.len() as u64), version, _extra: HashMap::new() }
}

/// Signs metadata with the key that the newest root assigns to their role.
async fn sign<T: Role + Serialize>(role: T, root: &Root, online: &Online) -> Result<SignedRole<T>> {
    let key = match T::TYPE {
        RoleType::Targets => &online.targets,
        RoleType::Snapshot => &online.snapshot,
        RoleType::Timestamp => &online.timestamp,
        RoleType::Root | RoleType::DelegatedTargets => {
            bail!("no online key signs this kind of metadata")
        }
    };
    let (holder, signers) = (KeyHolder::Root(root.clone()), signers([key]));
    let signed = SignedRole::new(role, &holder, &signers, &SystemRandom::new()).await;
    signed.with_context(|| format!("the {} key does not belong to the newest root", T::TYPE))
}

#[cfg(test)]
mod tests;
