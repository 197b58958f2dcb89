//! Reads a release from a folder of `trilith release`: verifies it by its signed metadata, as nodes do, and
//! decompresses the UKI.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use futures_util::TryStreamExt as _;
use tempfile::TempDir;
use tough::schema::Hashes;
use tough::{ExpirationEnforcement, IntoVec as _, Repository, RepositoryLoader, TargetName};
use trilith_lifecycle::release::{Manifest, Part};
use trilith_types::names::{self, hex};
use trilith_types::version::Version;
use url::Url;

use crate::release::block_on;

/// The files of a signed release.
pub(super) struct Signed {
    /// Name of the release, with its version.
    pub(super) name: String,
    /// The decompressed UKI.
    pub(super) uki: PathBuf,
    /// The compressed disk image.
    pub(super) disk: PathBuf,
    /// The size of the decompressed disk image, in bytes.
    pub(super) size: u64,
    /// The temporary folder with the decompressed UKI.
    pub(super) unpacked: TempDir,
}

/// Whether a folder was created by `trilith release`.
pub(super) fn is_one(folder: &Path) -> bool {
    folder.join("metadata/timestamp.json").exists()
}

/// Reads a release: the given version, or the newest one. `trust` is the digest of the first root, from the cluster
/// file. Without it, the first root in the folder is trusted.
pub(super) fn open(
    folder: &Path,
    version: Option<&Version>,
    trust: Option<&names::Sha256>,
) -> Result<Signed> {
    let folder =
        fs::canonicalize(folder).with_context(|| format!("cannot find {}", folder.display()))?;
    block_on(read(&folder, version, trust))
        .with_context(|| format!("cannot read a release in {}", folder.display()))
}

async fn read(
    folder: &Path,
    version: Option<&Version>,
    trust: Option<&names::Sha256>,
) -> Result<Signed> {
    let repository = load(folder, trust).await?;
    let releases = repository.all_targets().map(|(name, _)| name);
    let releases = releases.filter_map(|name| Version::of_label(name.raw().strip_suffix(".yaml")?));
    let version = match version {
        Some(version) => version.clone(),
        None => releases.max().context("the folder has no release")?,
    };
    let manifest = content(&repository, &Manifest::target(&version)).await?;
    let manifest = Manifest::parse(std::str::from_utf8(&manifest)?)?;
    let unpacked = tempfile::Builder::new().prefix("trilith-netboot-").tempdir()?;
    let uki = unpacked.path().join("uki.efi");
    fs::write(&uki, whole(&repository, &manifest.uki).await?).context("cannot unpack the UKI")?;
    let disk = checked(&repository, folder, &manifest.disk.target).await?;
    let size = unpacked_size(&disk)?;
    Ok(Signed { name: version.label(), uki, disk, size, unpacked })
}

/// Reads the metadata. Expired signatures are accepted: the release is the operator's choice, and a server without an
/// OS may have a wrong clock.
async fn load(folder: &Path, trust: Option<&names::Sha256>) -> Result<Repository> {
    let path = folder.join("metadata/1.root.json");
    let root = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let found = names::sha256_hex(&root);
    ensure!(
        trust.is_none_or(|trust| trust.as_str() == found),
        "the SHA-256 of its first root is {found}, and `update.trust` in the cluster file has another one"
    );
    let url = |name: &str| {
        Url::from_directory_path(folder.join(name))
            .ok()
            .context("the path of the folder cannot be a URL")
    };
    let loader = RepositoryLoader::new(&root, url("metadata")?, url("targets")?);
    let loader = loader.expiration_enforcement(ExpirationEnforcement::Unsafe);
    loader.load().await.context("its metadata are not valid")
}

/// Reads and verifies the content of a target.
async fn content(repository: &Repository, name: &str) -> Result<Vec<u8>> {
    let stream = repository.read_target(&TargetName::new(name)?).await?;
    let stream = stream.with_context(|| format!("the folder has no {name}"))?;
    stream.into_vec().await.with_context(|| format!("{name} is not valid"))
}

/// Reads, verifies and decompresses a part of a release.
async fn whole(repository: &Repository, part: &Part) -> Result<Vec<u8>> {
    let name = &part.whole.target;
    let packed = content(repository, name).await?;
    let unpacked = zstd::decode_all(packed.as_slice());
    let unpacked = unpacked.with_context(|| format!("cannot unpack {name}"))?;
    let same = names::sha256_hex(&unpacked) == part.sha256.as_str();
    ensure!(same, "{name} does not match the manifest");
    Ok(unpacked)
}

/// Verifies the whole file of a target, and returns its path.
async fn checked(repository: &Repository, folder: &Path, name: &str) -> Result<PathBuf> {
    let target = TargetName::new(name)?;
    let stream = repository.read_target(&target).await?;
    let stream = stream.with_context(|| format!("the folder has no {name}"))?;
    let read = stream.try_for_each(|_| std::future::ready(Ok(())));
    read.await.with_context(|| format!("{name} is not valid"))?;
    let about = repository.all_targets().find(|(it, _)| **it == target);
    let Hashes { sha256, .. } = &about.context("the target has disappeared")?.1.hashes;
    Ok(folder.join("targets").join(format!("{}.{name}", hex(sha256))))
}

/// Reads the decompressed size in the header of a zstd frame (RFC 8878, 3.1.1.1.4). `trilith release` always writes it.
fn unpacked_size(disk: &Path) -> Result<u64> {
    use std::io::Read as _;
    let mut head = Vec::new();
    File::open(disk)?.take(18).read_to_end(&mut head)?;
    let size = zstd::zstd_safe::get_frame_content_size(&head).ok().flatten();
    size.with_context(|| format!("{} has no size in its header", disk.display()))
}

#[cfg(test)]
mod tests;
