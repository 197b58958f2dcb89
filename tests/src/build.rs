//! A small build: the same files as `trilith build` leaves, made by the same programs, with little content. Root file
//! system, hash tree, UKI and ESP are real.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use tempfile::TempDir;
use trilith_lifecycle::release::frames;
use trilith_types::names::RootHash;

use crate::command::run;
use crate::loops::Loop;
use crate::machine::in_tools;

/// The folder of systemd's EFI programs.
const BOOT: &str = "/usr/lib/systemd/boot/efi";

/// The path of the UKI on the ESP, with the name that mkosi gives it.
pub const UKI: &str = "EFI/Linux/trilith-6.12.0-0123.efi";

/// The package list of the build.
const PACKAGES: &str = "\
ceph-mon 18.2.7+ds-1+deb13u1 amd64
libvirt-daemon 11.3.0-3+deb13u3 amd64
postgresql-17 17.12-0+deb13u1 amd64
qemu-system-x86 1:10.0.13+ds-0+deb13u1 amd64
zookeeper 3.9.3-1+deb13u1 all
";

/// The size of each file in the root file system, in bytes.
const FILE: usize = 300_000;

/// A small build in a folder.
#[derive(Debug)]
pub struct Build {
    folder: PathBuf,
    name: String,
    /// The root hash of the root file system.
    pub hash: String,
}

impl Build {
    /// Creates a build of this version in a new folder. Two builds with different seed words differ in one file of
    /// forty.
    pub fn make(folder: &Path, version: &str, word: &str) -> Result<Self> {
        Self::of_size(folder, version, word, FILE)
    }

    /// Like [`Build::make`], with this size in bytes for each of the forty files.
    pub fn of_size(folder: &Path, version: &str, word: &str, size: usize) -> Result<Self> {
        Self::differing(folder, (version, word), size, 1)
    }

    /// Like [`Build::make`], with this number of files that differ.
    pub fn differing(
        folder: &Path,
        (version, word): (&str, &str),
        size: usize,
        files: usize,
    ) -> Result<Self> {
        fs::create_dir_all(folder.join("tree/usr"))?;
        for number in 0..40 {
            let word = if (7..7 + files).contains(&number) { word } else { "the same" };
            fs::write(
                folder.join(format!("tree/usr/{number}")),
                noise(&format!("{number} {word}"), size),
            )?;
        }
        let name = format!("trilith_{version}");
        let mut build = Self { folder: folder.to_owned(), name, hash: String::new() };
        build.root()?;
        build.uki(None)?;
        build.disk()?;
        fs::write(build.path("packages.txt"), PACKAGES)?;
        fs::write(build.path("spdx.json"), "{}\n")?;
        build.sum_up()?;
        Ok(build)
    }

    /// Gives the UKI an initrd with this number of MiB of content, which shrinks to a quarter like kernel modules. The
    /// initrds of two versions differ in 1 MiB.
    pub fn with_initrd(self, mib: usize) -> Result<Self> {
        let bytes = [noise(&self.name, 1 << 20), noise("initrd", (mib << 18) - (1 << 20))].concat();
        let initrd = self.folder.join("initrd");
        let mut frame = frames::encoder(fs::File::create(&initrd)?)?;
        for quarter in bytes.chunks(1024) {
            frame.write_all(&[quarter, &[0; 3072]].concat())?;
        }
        frame.finish()?;
        self.uki(Some(&initrd))?;
        self.disk()?;
        self.sum_up()?;
        Ok(self)
    }

    /// The path of the build's file whose name ends like this.
    pub fn path(&self, ending: &str) -> PathBuf {
        self.folder.join(format!("{}.{ending}", self.name))
    }

    /// Writes the checksums of the build's files.
    fn sum_up(&self) -> Result<()> {
        let files = ["efi", "root", "verity", "packages.txt", "spdx.json"];
        let files = files.map(|ending| format!("{}.{ending}", self.name));
        let sums = run(Command::new("sha256sum").current_dir(&self.folder).args(files))?;
        Ok(fs::write(self.path("SHA256SUMS"), sums)?)
    }

    fn tool(&self, program: &str) -> Result<Command> {
        in_tools(program, &[&self.folder])
    }

    fn root(&mut self) -> Result<()> {
        let (root, tree) = (self.path("root"), self.path("verity"));
        let mut erofs = self.tool("mkfs.erofs")?;
        erofs.args(["--quiet", "-T0", "-U", "11111111-1111-4111-8111-111111111111"]);
        run(erofs.arg(&root).arg(self.folder.join("tree")))?;
        let said =
            run(self.tool("veritysetup")?.arg("format").arg(&root).arg(&tree).arg("--salt=00"))?;
        let hash = said.lines().find_map(|line| line.strip_prefix("Root hash:"));
        hash.context("veritysetup names no root hash")?.trim().clone_into(&mut self.hash);
        // veritysetup creates the hash tree readable by root only.
        Ok(fs::set_permissions(tree, fs::Permissions::from_mode(0o644))?)
    }

    fn uki(&self, initrd: Option<&Path>) -> Result<()> {
        let kernel = self.folder.join("kernel");
        fs::write(&kernel, [b"MZ".as_slice(), &noise("kernel", FILE)].concat())?;
        let mut ukify = self.tool("ukify")?;
        ukify.arg("build").arg(format!("--linux={}", kernel.display()));
        ukify.arg(format!("--stub={BOOT}/linuxx64.efi.stub")).arg("--uname=6.12.0");
        ukify.args(initrd.map(|it| format!("--initrd={}", it.display())));
        ukify.arg(format!("--cmdline=root=/dev/mapper/root ro roothash={}", self.hash));
        run(ukify.arg(format!("--output={}", self.path("efi").display())))?;
        Ok(())
    }

    /// Creates a disk with only an ESP, which holds the boot loader, the UKI and the files that `bootctl install`
    /// creates.
    fn disk(&self) -> Result<()> {
        let disk = self.path("raw");
        fs::File::create(&disk)?.set_len(32 << 20)?;
        let table = "echo 'label: gpt\nstart=2048, size=61440, type=uefi' | sfdisk --quiet $0";
        run(self.tool("sh")?.args(["-c", table]).arg(&disk))?;
        run(self.tool("mkfs.vfat")?.args(["--offset=2048", "-F16"]).arg(&disk).arg("30720"))?;
        let esp = format!("{}@@1M", disk.display());
        let mut folders = self.tool("mmd")?;
        run(folders
            .args(["-i", &esp, "::/EFI", "::/EFI/systemd", "::/EFI/BOOT", "::/EFI/Linux"])
            .args(["::/loader", "::/loader/keys"]))?;
        let (loader, uki) = (format!("{BOOT}/systemd-bootx64.efi"), self.path("efi"));
        let settings = self.folder.join("loader.conf");
        fs::write(&settings, "#timeout 3\n")?;
        for (from, to) in [
            (Path::new(&loader), "EFI/systemd/systemd-bootx64.efi"),
            (Path::new(&loader), "EFI/BOOT/BOOTX64.EFI"),
            (&uki, UKI),
            (&settings, "loader/loader.conf"),
        ] {
            run(self.tool("mcopy")?.args(["-i", &esp]).arg(from).arg(format!("::/{to}")))?;
        }
        Ok(())
    }
}

/// Creates an installed disk with this release in slot A.
pub fn divided(folder: &TempDir, first: &Build, version: &str) -> Result<Loop> {
    let path = folder.path().join("disk");
    fs::File::create(&path)?.set_len(24 << 30)?;
    let root: RootHash = first.hash.clone().try_into()?;
    let (data, tree) = (root.data(), root.tree());
    let (root, verity) =
        ("4f68bce3-e8cd-4db1-96e7-fbcaf984b709", "2c7357ed-ebd2-46d9-aec1-23d437ec2bf5");
    let table = format!(
        "label: gpt\n\
         size=2GiB, type=uefi, name=trilith-esp\n\
         size=3GiB, type={root}, name=trilith_{version}, uuid={data}\n\
         size=64MiB, type={verity}, name=trilith_{version}, uuid={tree}\n\
         size=3GiB, type={root}, name=_empty\n\
         size=64MiB, type={verity}, name=_empty\n\
         type=c459012a-150e-4d1f-b99d-925b11cffa1e, name=trilith-var\n"
    );
    let script = folder.path().join("table");
    fs::write(&script, table)?;
    let divide = "sfdisk --quiet $0 < $1";
    run(in_tools("sh", &[folder.path()])?.args(["-c", divide]).arg(&path).arg(&script))?;
    let disk = Loop::new(&path, 512)?;
    disk.look(6);
    for (number, ending) in [(2, "root"), (3, "verity")] {
        let device = fs::OpenOptions::new().write(true).open(disk.partition(number))?;
        device.write_all_at(&fs::read(first.path(ending))?, 0)?;
        device.sync_all()?;
    }
    Ok(disk)
}

/// Incompressible bytes, the same for the same seed word (xorshift).
fn noise(word: &str, size: usize) -> Vec<u8> {
    let seed = word.bytes().fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    let step = |state: &u64| {
        let state = state ^ (state << 13);
        let state = state ^ (state >> 7);
        Some(state ^ (state << 17))
    };
    let words = std::iter::successors(Some(seed), step);
    words.flat_map(u64::to_le_bytes).take(size).collect()
}
