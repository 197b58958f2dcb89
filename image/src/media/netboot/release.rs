//! The release that is served: the output of `trilith build` or `trilith release`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use object::read::pe::PeFile64;
use object::{Object as _, ObjectSection as _};
use tempfile::TempDir;
use trilith_common::builds::{newest, root_hash};
use trilith_lifecycle::netboot::{Manifest, SERVER, path};
use trilith_types::names::Sha256;
use trilith_types::version::Version;

use super::signed::{self, Signed};

/// A release to boot from the network.
pub(crate) struct Release {
    /// The description of the release for nodes.
    pub(crate) manifest: Manifest,
    /// The file of the UKI.
    pub(crate) uki: PathBuf,
    /// The file of the compressed disk image.
    pub(crate) disk: PathBuf,
    /// The kernel command line in the UKI.
    command_line: String,
    /// The folder with the decompressed UKI, if the release is signed.
    unpacked: Option<TempDir>,
}

impl Release {
    /// Finds a release in a folder. In a folder of `trilith release` it is the newest one or the one with the given
    /// version; in a folder of `trilith build` it is the last one built. `trust` is the key `update.trust` of the
    /// cluster file.
    pub(crate) fn find(
        folder: &Path,
        version: Option<&Version>,
        trust: Option<&Sha256>,
    ) -> Result<Self> {
        if signed::is_one(folder) {
            return Self::signed(signed::open(folder, version, trust)?);
        }
        ensure!(
            version.is_none(),
            "--version needs a folder of `trilith release` as --image, and {} is not one",
            folder.display()
        );
        Self::built(folder)
    }

    /// Whether firmware with Secure Boot can start the release.
    pub(crate) fn is_signed(&self) -> bool {
        self.unpacked.is_some()
    }

    fn signed(Signed { name, uki, disk, size, unpacked }: Signed) -> Result<Self> {
        let compressed = fs::metadata(&disk)?.len();
        let root_hash = root_hash(&uki)?;
        let manifest = Manifest { release: name, root_hash, disk: size, compressed };
        let command_line = command_line(&fs::read(&uki)?)?;
        Ok(Self { manifest, uki, disk, command_line, unpacked: Some(unpacked) })
    }

    fn built(folder: &Path) -> Result<Self> {
        let (shown, advice) =
            (folder.display(), "`trilith build` or `trilith release get` creates one");
        let uki = newest(folder, "efi")
            .with_context(|| format!("cannot read the release in {shown}; {advice}"))?;
        Self::of_build(uki.with_context(|| format!("there is no release in {shown}; {advice}"))?)
    }

    /// Reads the build to which this UKI belongs.
    pub(crate) fn of_build(uki: PathBuf) -> Result<Self> {
        let name = uki
            .file_stem()
            .and_then(|name| name.to_str())
            .context("the name of the UKI is not UTF-8")?;
        // `with_extension` would cut a version that contains a point.
        let beside = |ending: &str| uki.with_file_name(format!("{name}.{ending}"));
        let disk = beside("raw.zst");
        let size = |path: &Path| {
            let meta = fs::metadata(path);
            meta.map(|meta| meta.len()).with_context(|| {
                format!("the release is incomplete: cannot read {}", path.display())
            })
        };
        let manifest = Manifest {
            release: name.to_owned(),
            root_hash: root_hash(&uki)?,
            disk: size(&beside("raw"))?,
            compressed: size(&disk)?,
        };
        let command_line = command_line(&fs::read(&uki)?);
        let command_line = command_line.with_context(|| format!("{}", uki.display()))?;
        Ok(Self { manifest, uki, disk, command_line, unpacked: None })
    }

    /// Returns the script for iPXE, which starts the UKI and repeats this until it succeeds.
    ///
    /// iPXE always passes arguments to a program, at least its name. Without Secure Boot these replace the command line
    /// in the UKI (systemd-stub(7)), which contains the root hash. Therefore the script passes the same command line,
    /// and adds the URL of this server.
    pub(crate) fn script(&self, url: &str) -> String {
        let Self { manifest: Manifest { release, .. }, command_line, .. } = self;
        let uki = path::UKI;
        format!(
            "#!ipxe\n\
             :start\n\
             echo {release} from {url}\n\
             chain {url}{uki} {command_line} {SERVER}{url} ||\n\
             echo Cannot start it, trying again in 5 seconds\n\
             sleep 5\n\
             goto start\n"
        )
    }
}

/// Returns the section `.cmdline` of a UKI (UAPI group, Unified Kernel Image).
fn command_line(uki: &[u8]) -> Result<String> {
    let file = PeFile64::parse(uki).context("it is not a UKI")?;
    let section = file.section_by_name(".cmdline").context("it contains no command line")?;
    let text = std::str::from_utf8(section.data()?).context("its command line is not UTF-8")?;
    let text = text.trim_end_matches('\0').trim();
    // iPXE replaces `${…}` by a setting, and treats `||`, `&&` and a line break as ends of the command.
    let odd = ["${", "||", "&&", "\n"].iter().find(|odd| text.contains(**odd));
    ensure!(odd.is_none(), "iPXE cannot pass its command line, which contains {odd:?}");
    Ok(text.to_owned())
}
