//! Signs boot loader, UKI and Secure Boot variables with the programs of the tools tree. These programs get the keys in
//! memory only, never on a command line or in a file on a disk.

use std::ffi::CString;
use std::fs::{self, File};
use std::io::{Seek as _, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use gpt::GptConfig;
use nix::sys::memfd::{MFdFlags, memfd_create};
use trilith_common::tools::Tools;
use trilith_config::secrets::Secret;
use trilith_types::architecture::Architecture;
use trilith_types::names::RootHash;

use super::keys::Enrollment;
use crate::cluster::KeyPair;
use crate::{exec, uefi};

/// The paths at which the programs find a key and its certificate.
const KEY: &str = "/run/trilith-keys/key.pem";
const CERTIFICATE: &str = "/run/trilith-keys/certificate.pem";

/// The sector size of the partition table, in bytes.
const SECTOR: u64 = 512;

/// The folder of the UKIs on the ESP, as mtools expect it.
const SYSTEMS: &str = "::/EFI/Linux";
/// The folder on the ESP with keys that systemd-boot enrolls in setup mode (systemd-boot(7), "Secure Boot").
const KEYS: &str = "::/loader/keys/auto";
/// The configuration file of systemd-boot on the ESP.
const SETTINGS: &str = "::/loader/loader.conf";
/// Makes systemd-boot enroll the keys in setup mode. By default it does so only in VMs, or when a person selects it in
/// the menu (loader.conf(5)). The operator has already decided by creating these files and by putting the firmware into
/// setup mode.
const ENROLL: &str = "secure-boot-enroll force\n";

/// The tools tree, and the working folder of its programs.
pub(crate) struct Bench {
    tools: Tools,
    folder: PathBuf,
}

impl Bench {
    /// Opens a tools tree. Without `tools` it is that of the current repository.
    pub(crate) fn new(tools: Option<&Path>, folder: &Path) -> Result<Self> {
        let folder = fs::canonicalize(folder);
        let folder = folder.context("cannot find the working folder")?;
        Ok(Self { tools: Tools::existing(tools, &folder)?, folder })
    }

    /// Makes another folder visible to the programs.
    pub(crate) fn show(&mut self, folder: &Path) -> Result<()> {
        let folder = fs::canonicalize(folder)
            .with_context(|| format!("cannot find {}", folder.display()))?;
        self.tools.bind(&folder, false);
        Ok(())
    }

    /// Returns the path of a file in the working folder.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// Runs a program that reads a key at [`KEY`] and its certificate at [`CERTIFICATE`].
    fn run_with(&self, pair: &KeyPair, program: &str, arguments: &[&str]) -> Result<()> {
        let certificate = Secret::from(pair.certificate.clone());
        let shown = [(KEY, &pair.key), (CERTIFICATE, &certificate)];
        let shown = shown.map(|(path, text)| Ok((path, in_memory(text)?)));
        let shown: Vec<(&str, File)> = shown.into_iter().collect::<Result<_>>()?;
        let mut command = self.tools.command_with(program, &shown);
        exec::output(command.args(arguments)).map(drop)
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Result<()> {
        exec::output(self.tools.command(program).args(arguments)).map(drop)
    }

    /// Signs a UEFI program (Authenticode) with all of these keys, and verifies each signature.
    pub(crate) fn sign(&self, program: &Path, keys: &[KeyPair], output: &str) -> Result<PathBuf> {
        let mut from = fs::canonicalize(program)
            .with_context(|| format!("cannot find {}", program.display()))?;
        for (number, pair) in keys.iter().enumerate() {
            let to = self.path(&format!("{output}.{number}"));
            let arguments =
                ["--key", KEY, "--cert", CERTIFICATE, "--output", text(&to)?, text(&from)?];
            self.run_with(pair, "sbsign", &arguments)
                .with_context(|| format!("cannot sign {}", program.display()))?;
            from = to;
        }
        for pair in keys {
            self.run_with(pair, "sbverify", &["--cert", CERTIFICATE, text(&from)?]).with_context(
                || format!("the new signature of {} is not valid", program.display()),
            )?;
        }
        Ok(from)
    }

    /// Signs a root hash in the form that the kernel expects (PKCS #7 over its text, without certificates and
    /// attributes), and verifies the signature.
    pub(crate) fn sign_root(&self, hash: &RootHash, pair: &KeyPair) -> Result<PathBuf> {
        let (hash_file, signature) = (self.path("roothash"), self.path("roothash.p7s"));
        fs::write(&hash_file, hash.to_string()).context("cannot write the root hash")?;
        let (hash, signed) = (text(&hash_file)?, text(&signature)?);
        let sign = ["smime", "-sign", "-binary", "-nocerts", "-noattr", "-outform", "DER"];
        let keys = ["-inkey", KEY, "-signer", CERTIFICATE, "-in", hash, "-out", signed];
        self.run_with(pair, "openssl", &[&sign[..], &keys].concat())
            .context("cannot sign the root hash")?;
        let check = ["smime", "-verify", "-binary", "-noverify", "-nointern", "-inform", "DER"];
        let from = ["-in", signed, "-content", hash, "-certfile", CERTIFICATE, "-out", "/dev/null"];
        self.run_with(pair, "openssl", &[&check[..], &from].concat())
            .context("the new signature of the root hash is not valid")?;
        Ok(signature)
    }

    /// Copies the boot loader from the ESP of a disk image.
    pub(crate) fn loader(&self, disk: &Path, architecture: Architecture) -> Result<PathBuf> {
        let output = self.path("loader");
        self.run(
            "mcopy",
            &["-i", &esp(disk)?, &format!("::/{}", architecture.loaders()[0]), text(&output)?],
        )
        .with_context(|| format!("cannot read the boot loader in {}", disk.display()))?;
        Ok(output)
    }

    /// Replaces the boot loader and the UKI on the ESP of a disk image by signed ones.
    pub(crate) fn dress(&self, disk: &Path, loader: &Path, uki: &Path) -> Result<()> {
        let esp = esp(disk)?;
        let list = exec::output(self.tools.command("mdir").args(["-b", "-i", &esp, SYSTEMS]))
            .with_context(|| format!("cannot list the UKIs in {}", disk.display()))?;
        let systems: Vec<&str> = list.lines().filter(|line| is_program(line)).collect();
        let [system] = systems[..] else {
            bail!("{} has {} UKIs instead of one", disk.display(), systems.len())
        };
        let loaders = uefi::architecture(uki)?.loaders().map(|name| (loader, format!("::/{name}")));
        for (from, to) in loaders.into_iter().chain([(uki, system.to_owned())]) {
            let from = fs::canonicalize(from)?;
            self.run("mcopy", &["-o", "-i", &esp, text(&from)?, &to])
                .with_context(|| format!("cannot write {to} in {}", disk.display()))?;
        }
        Ok(())
    }

    /// Adds Secure Boot keys to the ESP of a disk image, and makes the boot loader enroll them in setup mode.
    pub(crate) fn enroll(&self, disk: &Path, keys: &Enrollment) -> Result<()> {
        let esp = esp(disk)?;
        let onto = || format!("cannot write the keys for firmware in {}", disk.display());
        self.run("mmd", &["-i", &esp, KEYS]).with_context(onto)?;
        let settings = exec::output(self.tools.command("mtype").args(["-i", &esp, SETTINGS]));
        let settings = settings.with_context(onto)? + ENROLL;
        let files = keys.files().map(|(name, content)| (format!("{KEYS}/{name}"), content));
        for (to, content) in files.chain([(SETTINGS.to_owned(), settings.as_bytes())]) {
            let from = self.path("enroll");
            fs::write(&from, content)
                .with_context(|| format!("cannot write {}", from.display()))?;
            self.run("mcopy", &["-o", "-i", &esp, text(&from)?, &to]).with_context(onto)?;
        }
        Ok(())
    }

    /// Creates a signed value for a Secure Boot variable: a list of certificates with their owners (UEFI 2.10, 8.2.2
    /// and 32.4.1).
    pub(crate) fn variable(
        &self,
        name: &str,
        certificates: &[(&str, &str)],
        signer: &KeyPair,
    ) -> Result<PathBuf> {
        let mut all = Vec::new();
        let (pem, list) = (self.path("certificate.pem"), self.path("certificate.esl"));
        for (owner, certificate) in certificates {
            fs::write(&pem, certificate).context("cannot write a certificate")?;
            self.run("cert-to-efi-sig-list", &["-g", owner, text(&pem)?, text(&list)?])?;
            all.extend(fs::read(&list).context("cannot read a certificate's list")?);
        }
        let (lists, output) = (self.path("all.esl"), self.path(&format!("{name}.auth")));
        fs::write(&lists, all).context("cannot write a list of certificates")?;
        let arguments = ["-k", KEY, "-c", CERTIFICATE, name, text(&lists)?, text(&output)?];
        self.run_with(signer, "sign-efi-sig-list", &arguments)
            .with_context(|| format!("cannot sign the variable {name}"))?;
        Ok(output)
    }
}

/// Whether a file on an ESP is a UEFI program. FAT ignores the case of names.
fn is_program(path: &str) -> bool {
    Path::new(path).extension().is_some_and(|it| it.eq_ignore_ascii_case("efi"))
}

/// Returns the ESP of a disk image as mtools expect it: path and offset.
fn esp(disk: &Path) -> Result<String> {
    let reading = || format!("{} is not a disk image of a release", disk.display());
    let table = GptConfig::new().open(disk).with_context(reading)?;
    let mut partitions = table.partitions().values();
    let esp = partitions.find(|it| it.part_type_guid == gpt::partition_types::EFI);
    let start = esp.with_context(reading)?.first_lba * SECTOR;
    let disk = fs::canonicalize(disk).with_context(reading)?;
    Ok(format!("{}@@{start}", disk.display()))
}

/// Creates a file in memory, which programs inherit.
fn in_memory(content: &Secret) -> Result<File> {
    let name = CString::new("trilith").context("the name of a memory file has a zero byte")?;
    let file =
        memfd_create(name.as_c_str(), MFdFlags::empty()).context("cannot create a memory file")?;
    let mut file = File::from(file);
    file.write_all(content.reveal().as_bytes()).context("cannot write a memory file")?;
    file.rewind().context("cannot rewind a memory file")?;
    Ok(file)
}

fn text(path: &Path) -> Result<&str> {
    path.to_str().with_context(|| format!("{} is not UTF-8", path.display()))
}
