//! The steps of publishing a build.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use trilith_common::folders::remove;
use trilith_lifecycle::release::{Chunks, Delta, Download, Manifest, Part, Seed, WINDOW, formats};
use trilith_secure_boot::sign_root_hash;
use trilith_types::architecture::Architecture;
use trilith_types::names::{Channel, Sha256, hex};
use trilith_types::version::Version;
use trilith_types::yaml;
use zstd::stream::raw::CParameter;

use super::keys::Enrollment;
use super::keys::store::Online;
use super::repository::{Lifetimes, Repository};
use super::sign::{self, Esp};
use super::source::Source;
use super::store::Store;
use super::{block_on, delta, files};
use crate::progress::Progress;

/// Number of earlier releases to create deltas from, unless the operator chooses another.
pub(super) const PREVIOUS: usize = 3;

/// How a build is published. [`super::Options`] describes the values.
pub(super) struct Settings<'a> {
    pub(super) channel: &'a Channel,
    pub(super) previous: usize,
    pub(super) min_from: Version,
    pub(super) level: i32,
    pub(super) keys: &'a Path,
    pub(super) enroll: Option<&'a Path>,
}

impl Settings<'_> {
    /// Returns the Secure Boot keys that firmware enrolls from media of this release, if there are any.
    fn enrollment(&self, online: &Online) -> Result<Option<Enrollment>> {
        let usual = Enrollment::folder(self.keys);
        let folder = self.enroll.or_else(|| usual.exists().then_some(&*usual));
        folder.map(|folder| Enrollment::read(folder, online)).transpose()
    }
}

/// Publishes a build as a release. Does nothing if the same build is published already.
pub(super) fn release(
    source: Source,
    options: &Settings<'_>,
    repository: &mut Repository,
    signing: (&Online, &Lifetimes),
) -> Result<()> {
    let progress = Progress::start();
    let version = source.version.clone();
    progress.step(&format!("publishing {} from {}", version.label(), source.folder.display()));
    let fingerprint = source.fingerprint()?;
    if let Some(there) = repository.fingerprint(&version) {
        ensure!(
            there == fingerprint,
            "{version} is released already, from another build: a published release cannot change; build it again with \
             another version"
        );
        ensure!(
            repository.is_whole(&version),
            "the images of {version} were deleted by --keep: build it again with another version"
        );
        if block_on(repository.add_channel(&version, options.channel, signing))? {
            progress.step(&format!("{version} is now in the channel {} as well", options.channel));
        } else {
            progress.kept(&version.label());
        }
        return Ok(());
    }
    let folder = repository.work();
    remove(&folder)?;
    files::make_folder(&folder)?;
    let store = Store::new(&repository.targets())?;
    store.sweep(&repository.named())?;
    let mut making = Making { options, progress, source, store, folder: folder.clone() };
    let manifest = making.manifest(repository, signing.0)?;
    making.write("yaml", yaml::to_string(&manifest)?.as_bytes())?;
    making.progress.step("metadata");
    let targets = making.store.targets;
    let about = (fingerprint, options.channel);
    block_on(repository.add(&version, about, targets, signing))?;
    remove(&folder)?;
    making.progress.step("done");
    Ok(())
}

/// A release under construction.
struct Making<'a> {
    options: &'a Settings<'a>,
    progress: Progress,
    source: Source,
    store: Store,
    folder: PathBuf,
}

impl Making<'_> {
    /// Creates all files of the release except the manifest, and returns the manifest.
    fn manifest(&mut self, repository: &Repository, online: &Online) -> Result<Manifest> {
        let architecture = self.architecture(repository)?;
        let keys = self.options.enrollment(online)?;
        self.progress.step("signatures for firmware");
        let loader = self.signed_loader(architecture, online)?;
        let uki = self.signed_uki(online)?;
        let hash = self.source.root_hash.to_string();
        let signature = sign_root_hash(&hash, &sign::signer(&online.verity)?)
            .context("cannot sign the root hash")?;
        let disk = self.disk(architecture, &loader, &uki, keys.as_ref())?;
        let packages = self.source.path("packages.txt");
        let packages = fs::read_to_string(&packages)
            .with_context(|| format!("cannot read {}", packages.display()))?;
        let [efi, root, verity] = [
            ("efi", uki),
            ("root", self.source.path("root")),
            ("verity", self.source.path("verity")),
        ];
        let mut manifest = Manifest {
            version: self.source.version.clone(),
            architecture,
            min_from: self.options.min_from.clone(),
            formats: formats(&packages)?,
            root_hash: self.source.root_hash.clone(),
            uki: self.part(&efi)?,
            root: self.part(&root)?,
            verity: self.part(&verity)?,
            loader: self.write("loader", &loader)?,
            disk,
            root_signature: Some(self.write("roothash.p7s", &signature)?),
            packages: self.write("packages.txt", packages.as_bytes())?,
            sbom: self.copy("spdx.json")?,
        };
        let archive = self.chunks(&root.1)?;
        manifest.root.chunks = Some(Chunks { archive, seeds: Vec::new() });
        for version in self.previous(repository) {
            let old = repository.manifest(&version)?;
            self.progress.step(&format!("deltas from {version}"));
            manifest.uki.deltas.extend(self.delta(&old, &efi, repository)?);
            manifest.root.deltas.extend(self.delta(&old, &root, repository)?);
            manifest.verity.deltas.extend(self.delta(&old, &verity, repository)?);
            self.seed(&old, repository, &mut manifest.root.chunks)?;
        }
        Ok(manifest)
    }

    /// Returns the architecture of the build. Nodes take any release of their folder, so all must have the same.
    fn architecture(&self, repository: &Repository) -> Result<Architecture> {
        let own = crate::uefi::architecture(&self.source.path("efi"))?;
        if let Some(version) = repository.releases().into_iter().next_back() {
            let other = repository.manifest(&version)?.architecture;
            ensure!(
                own == other,
                "this build is for {own}, and release {version} in the folder is for {other}: use one folder for each architecture"
            );
        }
        Ok(own)
    }

    /// Returns the earlier releases to create deltas from, newest first.
    fn previous(&self, repository: &Repository) -> Vec<Version> {
        let all = repository.releases().into_iter().rev().filter(|it| repository.is_whole(it));
        all.filter(|it| *it < self.source.version).take(self.options.previous).collect()
    }

    fn name(&self, ending: &str) -> String {
        format!("{}.{ending}", self.source.version.label())
    }

    fn take(&mut self, path: &Path, ending: &str) -> Result<Download> {
        let name = self.name(ending);
        self.store.take(path, &name)
    }

    fn write(&mut self, ending: &str, content: &[u8]) -> Result<Download> {
        let path = self.folder.join(ending);
        fs::write(&path, content).with_context(|| format!("cannot write {}", path.display()))?;
        self.take(&path, ending)
    }

    fn copy(&mut self, ending: &str) -> Result<Download> {
        let (from, to) = (self.source.path(ending), self.folder.join(ending));
        fs::copy(&from, &to).with_context(|| format!("cannot copy {}", from.display()))?;
        self.take(&to, ending)
    }

    /// Compresses a whole part.
    fn part(&mut self, (ending, path): &(&str, PathBuf)) -> Result<Part> {
        self.progress.step(&format!("{ending}: complete download"));
        let (sha256, size) = files::digest(path)?;
        let packed = self.folder.join("whole.zst");
        pack(path, &packed, self.options.level)
            .with_context(|| format!("cannot compress {}", path.display()))?;
        let whole = self.take(&packed, &format!("{ending}.zst"))?;
        let sha256 = Sha256::try_from(hex(&sha256))?;
        Ok(Part { size, sha256, whole, chunks: None, deltas: Vec::new() })
    }

    /// Returns the boot loader of the build's disk image, with signatures.
    fn signed_loader(&self, architecture: Architecture, online: &Online) -> Result<Vec<u8>> {
        let path = self.source.path("raw");
        let disk = File::open(&path).with_context(|| format!("cannot open {}", path.display()))?;
        let esp = Esp::find(disk)
            .with_context(|| format!("{} is not a disk image of a release", path.display()))?;
        sign::program(sign::loader(&esp, architecture)?, &online.db)
            .with_context(|| format!("cannot sign the boot loader in {}", path.display()))
    }

    /// Writes the build's UKI with signatures to the working folder, and returns its path there.
    fn signed_uki(&self, online: &Online) -> Result<PathBuf> {
        let (from, to) = (self.source.path("efi"), self.folder.join("efi"));
        let uki = fs::read(&from).with_context(|| format!("cannot read {}", from.display()))?;
        let uki = sign::program(uki, &online.db)
            .with_context(|| format!("cannot sign {}", from.display()))?;
        fs::write(&to, uki).with_context(|| format!("cannot write {}", to.display()))?;
        Ok(to)
    }

    /// Creates the disk image for boot media, with the signed boot loader and UKI.
    fn disk(
        &mut self,
        architecture: Architecture,
        loader: &[u8],
        uki: &Path,
        keys: Option<&Enrollment>,
    ) -> Result<Download> {
        self.progress.step("disk image");
        let (built, disk) = (self.source.path("raw"), self.folder.join("raw"));
        let copy = writable_copy(&built, &disk)
            .with_context(|| format!("cannot copy {}", built.display()))?;
        let esp = Esp::find(copy).with_context(|| format!("cannot use {}", disk.display()))?;
        let uki = fs::read(uki).with_context(|| format!("cannot read {}", uki.display()))?;
        sign::replace_programs(&esp, architecture, loader, &uki)?;
        if let Some(keys) = keys {
            sign::enroll(&esp, keys.files())?;
        }
        let packed = self.folder.join("raw.zst");
        pack(&disk, &packed, self.options.level)
            .with_context(|| format!("cannot compress {}", disk.display()))?;
        fs::remove_file(&disk).context("cannot remove the disk image")?;
        self.take(&packed, "raw.zst")
    }

    fn chunks(&mut self, root: &Path) -> Result<Download> {
        self.progress.step("root: chunks");
        let path = self.folder.join("root.cba");
        trilith_chunks::make(root, &path)?;
        self.take(&path, "root.cba")
    }

    /// Creates the delta from an older release for one part. Returns `None` if it is not smaller than the whole part.
    fn delta(
        &mut self,
        old: &Manifest,
        (ending, new): &(&str, PathBuf),
        repository: &Repository,
    ) -> Result<Option<Delta>> {
        let (kind, part) = match *ending {
            "efi" => {
                let kernel = delta::Kernel::find(new, &self.source.path("root"))?;
                (delta::Kind::System(kernel), &old.uki)
            }
            "root" => (delta::Kind::Other, &old.root),
            _ => (delta::Kind::Other, &old.verity),
        };
        let unpacked = self.folder.join("old");
        unpack(&repository.file(&part.whole.target)?, &unpacked)
            .with_context(|| format!("cannot unpack {}", part.whole.target))?;
        let path = self.folder.join("delta");
        let pieces = delta::make(kind, (&unpacked, new), &path, self.options.level)?;
        fs::remove_file(&unpacked).context("cannot remove an old part")?;
        let size = fs::metadata(&path).context("cannot read the size of a delta")?.len();
        let target = self.name(&format!("{ending}.zst"));
        let whole = self.store.size(&target).context("the complete download is missing")?;
        if size >= whole {
            return Ok(None);
        }
        let download = self.take(&path, &format!("{ending}.from_{}.delta", old.version))?;
        Ok(Some(Delta { base: old.base(), download, pieces }))
    }

    /// Records how much of the chunks a node with an older release downloads.
    fn seed(
        &self,
        old: &Manifest,
        repository: &Repository,
        chunks: &mut Option<Chunks>,
    ) -> Result<()> {
        let (Some(new), Some(old_chunks)) = (chunks, &old.root.chunks) else { return Ok(()) };
        let archive = self.store.path(&new.archive.target)?;
        let before = repository.file(&old_chunks.archive.target)?;
        let fetch = trilith_chunks::lacking(&archive, &before)?;
        new.seeds.push(Seed { base: old.base(), fetch });
        Ok(())
    }
}

/// Copies a file without its permissions, and returns the copy open for reading and writing.
fn writable_copy(from: &Path, to: &Path) -> io::Result<File> {
    let mut copy = File::create_new(to)?;
    io::copy(&mut File::open(from)?, &mut copy)?;
    Ok(copy)
}

/// Compresses a file. Every zstd decompresses a window of 128 MiB without extra options.
fn pack(from: &Path, to: &Path, level: i32) -> io::Result<()> {
    let mut input = File::open(from)?;
    let mut encoder = zstd::Encoder::new(File::create(to)?, level)?;
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    encoder.multithread(u32::try_from(threads).unwrap_or(1))?;
    encoder.set_parameter(CParameter::EnableLongDistanceMatching(true))?;
    encoder.set_parameter(CParameter::WindowLog(WINDOW))?;
    encoder.set_pledged_src_size(Some(input.metadata()?.len()))?;
    encoder.include_checksum(true)?;
    io::copy(&mut input, &mut encoder)?;
    encoder.finish().map(drop)
}

fn unpack(from: &Path, to: &Path) -> io::Result<()> {
    let mut decoder = zstd::Decoder::new(File::open(from)?)?;
    io::copy(&mut decoder, &mut File::create(to)?).map(drop)
}
