//! The signed metadata of a source (The Update Framework, TUF), which list its targets. The last metadata are kept in
//! `/var`, so that a source cannot go back to an older list.

use std::collections::HashMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use tough::schema::{Root, Signed};
use tough::{
    ExpirationEnforcement, RepositoryLoader, Transport, TransportError, TransportErrorKind,
    TransportStream, async_trait,
};
use trilith_lifecycle::release::{Manifest, description};
use trilith_types::names::{Sha256, hex, sha256_hex};
use trilith_types::version::Version;
use url::Url;

use crate::memory::{self, settle};
use crate::source::{Bad, NotThere, Source};

/// The base URL in requests from the crate `tough`. It is never used on the network.
const BASE: &str = "trilith://source/";
/// The file in which `tough` keeps the newest root that it has verified.
const ROOT: &str = "root.json";
/// The file in which `tough` stores the latest time that it has seen. It is not kept, because a clock that was wrong
/// once would block all later updates.
const TIME: &str = "latest_known_time.json";
/// The largest size of a manifest or a metadata file, in bytes.
const LONGEST: u64 = 10 << 20;

/// A file that the metadata list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Target {
    /// The path on the source.
    pub(crate) path: String,
    /// The hash of its content.
    pub(crate) sha256: Sha256,
    /// The size in bytes.
    pub(crate) size: u64,
}

/// All targets of a source, by their names.
#[derive(Debug, Clone, Default)]
pub(crate) struct Releases(HashMap<String, Target>);

/// The trusted root, and the metadata from earlier updates.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Trust<'a> {
    /// The SHA-256 of the first root.
    pub(crate) root: &'a Sha256,
    /// The folder with the metadata from earlier updates.
    pub(crate) memory: &'a Path,
    /// Whether the clock can be trusted. If so, expired metadata are refused.
    pub(crate) clock: bool,
}

impl Releases {
    /// Reads and verifies the metadata: the chain of signatures must begin at the first root, and they must not be
    /// older than those from earlier updates.
    pub(crate) async fn look(source: &Source, trust: Trust<'_>) -> Result<Self> {
        let first = first_root(source, trust).await?;
        let (seen, new) = (trust.memory.join("metadata"), trust.memory.join("metadata.new"));
        copy(&seen, &new)?;
        let root = newest_root(&seen).unwrap_or(first);
        let url = |folder: &str| Url::parse(&format!("{BASE}{folder}/"));
        let loader = RepositoryLoader::new(&root, url("metadata")?, url("targets")?);
        let expiry = ExpirationEnforcement::from(trust.clock);
        let loader = loader.transport(Asked(source.clone())).datastore(&new);
        let repository = loader.expiration_enforcement(expiry).load().await;
        // Keep a newer root even if the other metadata are invalid (TUF 5.3.8).
        keep_root(&new, &seen)?;
        let repository = repository.map_err(|error| told(&error))?;
        keep(&new, &seen)?;
        let mut targets = HashMap::new();
        for (name, target) in repository.all_targets() {
            let sha256 = Sha256::try_from(hex(&target.hashes.sha256))?;
            let path = format!("targets/{sha256}.{}", name.resolved());
            let size = target.length;
            targets.insert(name.resolved().to_owned(), Target { path, sha256, size });
        }
        Ok(Self(targets))
    }

    #[cfg(test)]
    pub(crate) fn add(&mut self, name: &str, target: Target) {
        self.0.insert(name.to_owned(), target);
    }

    /// Returns a target by its name, if it has the size from the manifest.
    pub(crate) fn target(&self, name: &str, size: u64) -> Result<&Target> {
        let target = self.0.get(name);
        let target = target.ok_or_else(|| Bad(format!("the metadata do not list {name}")))?;
        if target.size != size {
            return Err(Bad(format!("{name} has {} bytes instead of {size}", target.size)).into());
        }
        Ok(target)
    }

    /// Returns the target of a release's boot loader.
    pub(crate) fn loader(&self, release: &Manifest) -> Result<&Target> {
        self.target(&release.loader.target, release.loader.size)
    }

    /// Downloads and verifies a small target.
    pub(crate) async fn whole(&self, source: &Source, target: &Target) -> Result<Vec<u8>> {
        let Target { path, sha256, size } = target;
        ensure!(*size <= LONGEST, "{path} is larger than {LONGEST} bytes");
        let bytes = source.range(path, 0, *size).await?;
        if sha256_hex(&bytes) != sha256.as_str() {
            return Err(Bad(format!("{path} differs from the signed release")).into());
        }
        Ok(bytes)
    }

    /// Returns the date of a release's sources from its SBOM. `None`: the source does not have that file, as a coordinator
    /// long after the release has last run.
    pub(crate) async fn sources_date(
        &self,
        source: &Source,
        release: &Manifest,
    ) -> Result<Option<u64>> {
        let Some(target) = self.0.get(&release.sbom.target) else { return Ok(None) };
        match self.whole(source, target).await {
            Err(error) if error.is::<NotThere>() => Ok(None),
            text => Ok(description::date_of_sources(&serde_json::from_slice(&text?)?)),
        }
    }

    /// Downloads the manifest of a release. `None`: the source does not have this release.
    pub(crate) async fn manifest(
        &self,
        source: &Source,
        version: &Version,
    ) -> Result<Option<Manifest>> {
        let Some(target) = self.0.get(&Manifest::target(version)) else { return Ok(None) };
        let text = self.whole(source, target).await?;
        let manifest = Manifest::parse(std::str::from_utf8(&text)?);
        let manifest =
            manifest.with_context(|| format!("cannot read the manifest of {version}"))?;
        ensure!(
            manifest.version == *version,
            "the manifest of {version} belongs to another release"
        );
        Ok(Some(manifest))
    }
}

/// Returns the first root, from an earlier update or else from the source.
async fn first_root(source: &Source, Trust { root, memory, .. }: Trust<'_>) -> Result<Vec<u8>> {
    let path = memory.join("1.root.json");
    let is_it = |text: &[u8]| sha256_hex(text) == root.as_str();
    if let Ok(text) = fs::read(&path)
        && is_it(&text)
    {
        return Ok(text);
    }
    let text = source.short("metadata/1.root.json", LONGEST).await?;
    if !is_it(&text) {
        bail!(
            "the first root of the source has the SHA-256 {}, but the request trusts {root}: the source's releases are \
             signed with other keys",
            sha256_hex(&text)
        );
    }
    // The metadata of the former first root are no longer valid.
    let _none = fs::remove_dir_all(memory.join("metadata"));
    memory::write(&path, &text)?;
    Ok(text)
}

/// Returns the newest root that the first one has led to. Without it, the holder of a revoked key could withhold all
/// later metadata.
fn newest_root(folder: &Path) -> Option<Vec<u8>> {
    let text = fs::read(folder.join(ROOT)).ok()?;
    serde_json::from_slice::<Signed<Root>>(&text).is_ok().then_some(text)
}

/// Copies the kept metadata for `tough`, which changes files in place: a power failure would leave incomplete ones.
fn copy(seen: &Path, new: &Path) -> Result<()> {
    let _left = fs::remove_dir_all(new);
    for folder in [seen, new] {
        fs::create_dir_all(folder).with_context(|| format!("cannot make {}", folder.display()))?;
    }
    for path in files(seen)? {
        let name = path.file_name().context("a file without a name")?;
        fs::copy(&path, new.join(name))
            .with_context(|| format!("cannot copy {}", path.display()))?;
    }
    Ok(())
}

/// Keeps the newest root that `tough` has written. It verifies each root against the one before first.
fn keep_root(new: &Path, seen: &Path) -> Result<()> {
    if newest_root(new).is_some() {
        give_place(&new.join(ROOT), seen)?;
        settle(seen)?;
    }
    Ok(())
}

/// Keeps the other metadata that `tough` has written. The timestamp comes last, because it refers to the others.
fn keep(new: &Path, seen: &Path) -> Result<()> {
    let mut all = files(new)?;
    all.retain(|path| !path.ends_with(TIME));
    all.sort_by_key(|path| path.ends_with("timestamp.json"));
    for path in all {
        give_place(&path, seen)?;
    }
    settle(seen)?;
    fs::remove_dir_all(new).with_context(|| format!("cannot remove {}", new.display()))
}

fn give_place(path: &Path, folder: &Path) -> Result<()> {
    let name = path.file_name().context("a file without a name")?;
    let kept = File::open(path).and_then(|file| file.sync_all());
    let kept = kept.and_then(|()| fs::rename(path, folder.join(name)));
    kept.with_context(|| format!("cannot store {}", path.display()))
}

fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let failed = || format!("cannot read {}", folder.display());
    let entries = fs::read_dir(folder).with_context(failed)?;
    entries.map(|entry| Ok(entry.with_context(failed)?.path())).collect()
}

/// Connects `tough` to a source.
#[derive(Debug, Clone)]
struct Asked(Source);

#[async_trait]
impl Transport for Asked {
    async fn fetch(&self, url: Url) -> Result<TransportStream, TransportError> {
        let path = url.path().trim_start_matches('/').to_owned();
        match self.0.short(&path, LONGEST).await {
            Ok(bytes) => Ok(Box::pin(futures_util::stream::iter([Ok(bytes.into())]))),
            Err(error) if error.is::<NotThere>() => {
                Err(TransportError::new(TransportErrorKind::FileNotFound, path))
            }
            Err(error) => Err(TransportError::new_with_cause(
                TransportErrorKind::Other,
                path,
                format!("{error:#}"),
            )),
        }
    }
}

/// Converts an error of `tough`, with its causes.
fn told(error: &dyn std::error::Error) -> anyhow::Error {
    let causes = std::iter::successors(Some(error), |error| error.source());
    let mut words: Vec<String> = causes.map(ToString::to_string).collect();
    words.dedup();
    anyhow::anyhow!("the metadata of the source are refused: {}", words.join(": "))
}
