//! Derives builds of other versions from the image, without mkosi. They boot, install and upgrade like the image. Their
//! root lacks large files that a hypervisor without VMs does not read, because an emulated node needs minutes to copy
//! and verify a gigabyte.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use trilith_lifecycle::slots::ESP;
use trilith_types::architecture::Architecture;
use trilith_types::names::RootHash;
use trilith_types::version::Version;

use crate::artifact;
use crate::command::run;
use crate::machine::in_tools_with;
use crate::uki::Uki;

/// The paths that are left out, as extended regular expressions.
const UNUSED: [&str; 7] = [
    "^usr/bin/(prometheus|qemu-system-.*)$",
    "^usr/bin/ceph-(mon|mgr|osd|.*-tool)$",
    "^usr/lib/(firmware|jvm|python3/dist-packages)/",
    "^usr/lib/modules/.*/kernel/drivers/(infiniband|net/ethernet|scsi/.*)/",
    "^usr/lib/modules/.*/kernel/fs/(btrfs|nfs|nfsd|ocfs2|smb|xfs)/",
    "^usr/lib/x86_64-linux-gnu/(librgw|perl/)",
    "^usr/share/(OVMF|doc|java|perl|qemu)/",
];

/// Packs the root `$1` again as `$2`, with the version `$3` and further options of mkfs.erofs(1).
const ROOT: &str = r#"from=$1 to=$2 version=$3 release=/tmp/root/usr/lib/os-release; shift 3
    mkdir /tmp/root
    mount -t erofs -o loop,ro "$from" /tmp/root
    sed "s/^IMAGE_VERSION=.*/IMAGE_VERSION=$version/" $release > /tmp/os-release
    chmod 644 /tmp/os-release
    mount --bind /tmp/os-release $release
    mkfs.erofs --quiet "$@" "$to" /tmp/root"#;

/// Copies the ESP of the disk `$1`, with `$3` MiB, to the disk `$2`, and replaces its UKI by `$4` with the name `$5`.
const COPY_ESP: &str = r#"dd if="$1" of="$2" bs=1M skip=1 seek=1 count="$3" conv=sparse status=none
    mdel -i "$2@@1M" '::/EFI/Linux/*.efi'
    mcopy -i "$2@@1M" "$4" "::/EFI/Linux/$5""#;

const MIB: u64 = 1 << 20;
const SECTOR: u64 = 512;
/// The size of the image's ESP in MiB (`overlays/repart`). It begins after the first MiB.
const ESP_SIZE: u64 = 512;

/// A derived build: the files that `trilith release` reads.
#[derive(Debug)]
pub struct Slim {
    /// The version.
    pub version: Version,
    /// The disk image. It has only an ESP outside of [`Slim::with_slot`], which saves its compression in a release.
    pub image: PathBuf,
}

impl Slim {
    /// Creates the build in a folder. Builds whose versions have the same length differ in a few blocks.
    pub fn derive(folder: &Path, version: &str) -> Result<Self> {
        let version: Version = version.parse()?;
        let slim = Self { image: folder.join(format!("{}.raw", version.label())), version };
        let hash = slim.root()?;
        slim.uki(&hash)?;
        slim.esp(&hash)?;
        for ending in ["packages.txt", "spdx.json"] {
            fs::copy(artifact::image()?.with_extension(ending), slim.path(ending))?;
        }
        let files = ["efi", "root", "verity", "packages.txt", "spdx.json"];
        let files = files.map(|ending| format!("{}.{ending}", slim.version.label()));
        let sums = run(Command::new("sha256sum").current_dir(folder).args(files))?;
        fs::write(slim.path("SHA256SUMS"), sums)?;
        Ok(slim)
    }

    /// The path of the build's file whose name ends like this.
    pub fn path(&self, ending: &str) -> PathBuf {
        self.image.with_extension(ending)
    }

    /// Calls a function with the disk image, which has root and hash tree meanwhile, so that it boots.
    pub fn with_slot<T>(&self, read: impl FnOnce(&Path) -> Result<T>) -> Result<T> {
        self.add_slot()?;
        let result = read(&self.image)?;
        self.divide(1 + ESP_SIZE, "")?;
        Ok(result)
    }

    fn add_slot(&self) -> Result<()> {
        let hash = RootHash::try_from(fs::read_to_string(self.path("roothash"))?)?;
        let [root, tree] = Architecture::Amd64.slot_types();
        let (mut start, mut lines) = (1 + ESP_SIZE, Vec::new());
        for (ending, kind, uuid) in [("root", root, hash.data()), ("verity", tree, hash.tree())] {
            let (size, name) = (self.path(ending).metadata()?.len(), self.version.label());
            let mut copy = self.script(r#"dd if="$1" of="$2" bs=1M seek="$3" conv=notrunc"#)?;
            run(copy.arg(self.path(ending)).arg(&self.image).arg(start.to_string()))?;
            let sectors = size / SECTOR;
            lines.push(format!(
                "start={start}MiB, size={sectors}, type={kind}, uuid={uuid}, name={name}"
            ));
            start += size.div_ceil(MIB);
        }
        self.divide(start, &lines.join("\n"))
    }

    /// Creates root and hash tree.
    fn root(&self) -> Result<RootHash> {
        let mut pack = self.script(ROOT)?;
        pack.arg(artifact::root()?).arg(self.path("root")).arg(self.version.as_str());
        run(pack.args(UNUSED.map(|paths| format!("--exclude-regex={paths}"))))?;
        // With the same salt, the same blocks have the same hashes.
        let mut format = self.script(r#"veritysetup format --salt=00 --root-hash-file "$@""#)?;
        run(format.args(["roothash", "root", "verity"].map(|ending| self.path(ending))))?;
        Ok(RootHash::try_from(fs::read_to_string(self.path("roothash"))?)?)
    }

    fn uki(&self, hash: &RootHash) -> Result<()> {
        let mut uki = Uki::parse(&fs::read(artifact::image()?.with_extension("efi"))?)?;
        let line = uki.command_line()?;
        let old = RootHash::of_command_line(&line).context("the UKI names no root")?;
        uki.set_command_line(&line.replace(&old.to_string(), &hash.to_string()));
        uki.set_version(&self.version)?;
        uki.build(self.folder()?, &format!("{}.efi", self.version.label())).map(drop)
    }

    /// Creates the disk image. As in the image, the name of the UKI has the root hash and no version.
    fn esp(&self, hash: &RootHash) -> Result<()> {
        let mut copy = self.script(COPY_ESP)?;
        copy.arg(artifact::image()?).arg(&self.image).arg(ESP_SIZE.to_string());
        run(copy.arg(self.path("efi")).arg(format!("trilith-slim-{hash}.efi")))?;
        self.divide(1 + ESP_SIZE, "")
    }

    /// Writes the partition table: the ESP and these lines of sfdisk(8), whose partitions end at this MiB.
    fn divide(&self, end: u64, more: &str) -> Result<()> {
        File::options().write(true).open(&self.image)?.set_len((end + 1) * MIB)?;
        let table = format!(
            "label: gpt\nstart=1MiB, size={ESP_SIZE}MiB, type={ESP}, name=trilith-esp\n{more}"
        );
        let script = r#"echo "$1" | sfdisk --quiet --wipe never --wipe-partitions never "$2""#;
        run(self.script(script)?.arg(table).arg(&self.image)).map(drop)
    }

    /// A shell script in the tools tree, which sees this build and the image. Its mounts end with it.
    fn script(&self, script: &str) -> Result<Command> {
        let image = artifact::image()?;
        let folders = [self.folder()?, image.parent().context("an image without a folder")?];
        let mut shell = in_tools_with("sh", &folders, &["--cap-add", "ALL"].map(String::from))?;
        shell.args(["-ec", script, "sh"]);
        Ok(shell)
    }

    fn folder(&self) -> Result<&Path> {
        self.image.parent().context("a build without a folder")
    }
}
