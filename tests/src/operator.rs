//! An operator who publishes releases: signing keys, and the release folder for a web server, made by the real
//! commands. Tests share a cached folder, because a release takes minutes to build.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use age::secrecy::ExposeSecret as _;
use anyhow::{Context as _, Result, anyhow, ensure};
use tempfile::TempDir;
use trilith_lifecycle::release::{Manifest, Part};
use trilith_types::version::Version;
use trilith_types::yaml::{self, Value};

use crate::artifact;
use crate::command::{output, run};
use crate::machine::in_tools;

/// The maximum age of the cached folder: signatures are valid for 30 days, and tests change the clock of VMs.
const KEPT: Duration = Duration::from_hours(24);

/// Signing keys and a folder of releases.
#[derive(Debug)]
pub struct Operator {
    folder: PathBuf,
    /// zstd compression level; `None` for the default.
    level: Option<&'static str>,
    /// Removes the folder on drop. `None` for the cached folder.
    _temporary: Option<TempDir>,
}

impl Operator {
    /// The operator with the cached folder, with a release of each of these images. Compression is fast instead of
    /// strong.
    pub fn kept(images: &[&Path]) -> Result<Self> {
        Self::at_hand("operator", Some(FAST), images)
    }

    /// Like [`Operator::kept`], with the default compression, which takes some minutes per release.
    pub fn kept_for_users(images: &[&Path]) -> Result<Self> {
        Self::at_hand("operator-for-users", None, images)
    }

    /// Like [`Operator::kept`], for three releases. Those of other tests would lack the deltas from the first.
    pub fn kept_for_three(images: [&Path; 3]) -> Result<Self> {
        Self::at_hand("operator-for-three", Some(FAST), &images)
    }

    /// Like [`Operator::kept`], for images for arm64.
    pub fn kept_for_arm64(images: &[&Path]) -> Result<Self> {
        Self::at_hand("operator-arm64", Some(FAST), images)
    }

    fn at_hand(name: &str, level: Option<&'static str>, images: &[&Path]) -> Result<Self> {
        let folder = artifact::machines()?.join(name);
        // Tests run in parallel: the lock keeps one from replacing releases that another uses.
        let lock = File::create(folder.with_extension("lock"))?;
        lock.lock().context("cannot wait for the kept releases")?;
        let operator = Self { folder, level, _temporary: None };
        if operator.is_of_use() && operator.release_all(images).is_ok() {
            return Ok(operator);
        }
        if operator.folder.exists() {
            fs::remove_dir_all(&operator.folder).context("cannot remove the kept releases")?;
        }
        operator.make_keys()?;
        operator.release_all(images)?;
        Ok(operator)
    }

    /// A new operator without releases, whose folder is removed on drop.
    pub fn new() -> Result<Self> {
        let temporary = TempDir::new()?;
        let folder = temporary.path().canonicalize()?;
        let operator = Self { folder, level: Some(FAST), _temporary: Some(temporary) };
        operator.make_keys()?;
        Ok(operator)
    }

    /// A copy of this operator, with the same keys and releases. Later signatures and changes of one do not affect the
    /// other.
    pub fn twin(&self) -> Result<Self> {
        let temporary = TempDir::new_in(artifact::machines()?)?;
        let folder = temporary.path().canonicalize()?;
        let twin = Self { folder, level: self.level, _temporary: Some(temporary) };
        let copied = ["keys", "safe", IDENTITY].map(|name| self.at(name));
        run(Command::new("cp").arg("--archive").args(copied).arg(&twin.folder))?;
        fs::create_dir(twin.releases())?;
        let metadata = self.releases().join("metadata");
        run(Command::new("cp").arg("--archive").arg(metadata).arg(twin.releases()))?;
        let targets = twin.releases().join("targets");
        std::os::unix::fs::symlink(self.releases().join("targets"), targets)?;
        Ok(twin)
    }

    /// The folder of releases.
    pub fn releases(&self) -> PathBuf {
        self.at("releases")
    }

    /// The folder of keys, with the certificates in clear text.
    pub fn keys(&self) -> PathBuf {
        self.at("keys")
    }

    /// The folder with keys, releases and all other files of the operator.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// A path in that folder.
    pub fn at(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    fn is_of_use(&self) -> bool {
        let made = self.at(IDENTITY).metadata().and_then(|meta| meta.modified());
        made.is_ok_and(|made| made.elapsed().is_ok_and(|age| age < KEPT))
            && self.at("safe/offline.age").exists()
    }

    fn make_keys(&self) -> Result<()> {
        fs::create_dir_all(&self.folder)?;
        #[expect(deprecated, reason = "operators have X25519 keys")]
        let identity = age::x25519::Identity::generate();
        fs::write(self.at(IDENTITY), identity.to_string().expose_secret())?;
        let mut init = self.trilith(&["keys", "init", "--name", "attic"])?;
        init.arg("--recipient").arg(identity.to_public().to_string());
        fs::create_dir_all(self.at("safe"))?;
        run(init.arg("--keys").arg(self.keys()).arg("--root-keys").arg(self.at("safe")))?;
        Ok(())
    }

    /// Runs `trilith` with these arguments in the operator's folder.
    pub fn trilith(&self, words: &[&str]) -> Result<Command> {
        let mut command = Command::new(artifact::program("trilith")?);
        command.env("XDG_CONFIG_HOME", &self.folder).env_remove("TRILITH_LOGIN");
        command.args(words).current_dir(&self.folder);
        Ok(command)
    }

    /// Decrypts the private keys.
    fn open(&self, command: &mut Command) {
        command.arg("--keys").arg(self.keys()).arg("--identity").arg(self.at(IDENTITY));
    }

    /// Runs `trilith release` for each image, the oldest first. Skips releases that exist.
    pub fn release_all(&self, images: &[&Path]) -> Result<()> {
        let mut images: Vec<(Version, &Path)> =
            images.iter().map(|image| Ok((version(image)?, *image))).collect::<Result<_>>()?;
        images.sort();
        for (version, image) in images {
            let build = TempDir::new_in(&self.folder)?;
            gather(image, &version, build.path())?;
            let mut release = self.trilith(&["release"])?;
            release.args(self.level.map(|level| format!("--level={level}")));
            release.arg(build.path()).arg("--output").arg(self.releases());
            self.open(&mut release);
            run(&mut release)?;
        }
        Ok(())
    }

    /// Runs `trilith release refresh`, with metadata that is valid for this number of days.
    pub fn refresh(&self, days: u32) -> Result<()> {
        let mut refresh = self.trilith(&["release", "refresh"])?;
        refresh.arg(self.releases()).arg(format!("--timestamp-days={days}"));
        self.open(&mut refresh);
        run(&mut refresh).map(drop)
    }

    /// Runs `trilith keys rotate`.
    pub fn rotate(&self, role: &str) -> Result<()> {
        let mut rotate = self.trilith(&["keys", "rotate", role, "--yes"])?;
        rotate.arg("--root-keys").arg(self.at("safe"));
        self.open(&mut rotate);
        run(&mut rotate).map(drop)
    }

    /// Runs `trilith keys enroll` and returns the folder with the files for the firmware. Boot media of later releases
    /// contain them.
    pub fn enroll(&self) -> Result<PathBuf> {
        let mut enroll = self.trilith(&["keys", "enroll"])?;
        enroll.arg("--root-keys").arg(self.at("safe"));
        self.open(&mut enroll);
        run(&mut enroll)?;
        Ok(self.keys().join("enroll"))
    }

    /// The disk image of a release, from which boot media are made.
    pub fn disk_image(&self, version: &Version) -> Result<PathBuf> {
        let (packed, disk) = (self.target(&self.manifest(version)?.disk.target)?, self.at("raw"));
        zstd::stream::copy_decode(File::open(packed)?, File::create(&disk)?)?;
        Ok(disk)
    }

    /// The trust anchor of nodes: the SHA-256 of the first `root.json`.
    pub fn trust(&self) -> Result<String> {
        let root = self.releases().join("metadata/1.root.json");
        let said = run(Command::new("sha256sum").arg(root))?;
        Ok(said.split_whitespace().next().context("sha256sum says nothing")?.to_owned())
    }

    /// The manifest of a release.
    pub fn manifest(&self, version: &Version) -> Result<Manifest> {
        let text = fs::read_to_string(self.target(&Manifest::target(version))?)?;
        Ok(Manifest::parse(&text)?)
    }

    /// The path of a target's file in the release folder.
    pub fn target(&self, name: &str) -> Result<PathBuf> {
        let folder = self.releases().join("targets");
        let ending = format!(".{name}");
        let mut all = fs::read_dir(&folder)?.filter_map(|entry| Some(entry.ok()?.path()));
        let is = |path: &PathBuf| path.to_str().is_some_and(|path| path.ends_with(&ending));
        all.find(is).with_context(|| format!("no target {name} in {}", folder.display()))
    }

    /// The SHA-256 of a release's boot loader, which is the beginning of the target's file name.
    pub fn loader(&self, version: &Version) -> Result<String> {
        let path = self.target(&self.manifest(version)?.loader.target)?;
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        Ok(name.split('.').next().unwrap_or_default().to_owned())
    }

    /// Decompresses a part of a release to its form in a slot or on an ESP.
    pub fn whole(&self, part: &Part) -> Result<Vec<u8>> {
        Ok(zstd::decode_all(File::open(self.target(&part.whole.target)?)?)?)
    }

    /// Signs an EFI program like `trilith release`.
    pub fn sign(&self, program: &Path) -> Result<()> {
        let identity = fs::read_to_string(self.at(IDENTITY))?;
        let identity: age::x25519::Identity =
            identity.parse().map_err(|reason| anyhow!("the age identity: {reason}"))?;
        let keys = age::decrypt(&identity, &fs::read(self.at("keys/online.age"))?)?;
        let keys: Value = yaml::from_slice(&keys)?;
        let pair = keys["db"].as_sequence().and_then(|all| all.last()).context("no db key")?;
        let text = |name: &str| pair[name].as_str().with_context(|| format!("db has no {name}"));
        sign(program, text("key")?, text("certificate")?)
    }
}

/// Links one build into a folder of its own, because `trilith release` takes the newest build of a folder.
fn gather(image: &Path, version: &Version, into: &Path) -> Result<()> {
    let own = format!("{}.", version.label());
    for entry in fs::read_dir(folder_of(image)?)? {
        let (name, from) = entry.map(|entry| (entry.file_name(), entry.path()))?;
        if name.to_string_lossy().starts_with(&own) {
            let to = into.join(&name);
            fs::hard_link(&from, &to)
                .or_else(|_| fs::copy(&from, &to).map(drop))
                .with_context(|| format!("cannot copy {}", from.display()))?;
        }
    }
    Ok(())
}

/// The fastest compression level of zstd.
const FAST: &str = "1";
/// The file with the age key that decrypts the signing keys.
const IDENTITY: &str = "identity";

/// The version in an image's file name.
pub fn version(image: &Path) -> Result<Version> {
    let label = image.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
    Version::of_label(label).with_context(|| format!("{} is no release's", image.display()))
}

/// Signs an EFI program with a new key that no firmware trusts.
pub fn sign_as_a_stranger(program: &Path) -> Result<()> {
    let folder = folder_of(program)?;
    let (key, certificate) = (folder.join("stranger.key"), folder.join("stranger.pem"));
    let mut openssl = in_tools("openssl", &[folder])?;
    openssl.args(["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=stranger"]);
    run(openssl.arg("-keyout").arg(&key).arg("-out").arg(&certificate))?;
    sign(program, &fs::read_to_string(key)?, &fs::read_to_string(certificate)?)
}

fn sign(program: &Path, key: &str, certificate: &str) -> Result<()> {
    // A plain file is safe enough for these keys: they are used only in this test.
    let folder = TempDir::new_in(folder_of(program)?)?;
    let (key_file, certificate_file) = (folder.path().join("key"), folder.path().join("pem"));
    fs::write(&key_file, key)?;
    fs::write(&certificate_file, certificate)?;
    let signed = folder.path().join("signed.efi");
    let mut sbsign = in_tools("sbsign", &[folder_of(program)?])?;
    sbsign.arg("--key").arg(&key_file).arg("--cert").arg(&certificate_file);
    let said = output(sbsign.arg("--output").arg(&signed).arg(program))?;
    let why = String::from_utf8_lossy(&said.stderr);
    ensure!(said.status.success(), "cannot sign {}: {why}", program.display());
    fs::rename(signed, program).context("cannot put the signed program in place")
}

fn folder_of(file: &Path) -> Result<&Path> {
    file.parent().with_context(|| format!("{} has no folder", file.display()))
}
