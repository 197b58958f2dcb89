//! Tests `trilith keys` and `trilith release`: they turn small builds into signed releases, which independent programs
//! judge. The unit tests of `image/src/release/repository.rs` check how nodes read the signed metadata.

use std::fs;
use std::io::Read as _;
use std::ops::Deref;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context as _, Result, ensure};
use trilith_lifecycle::release::{Manifest, Part, WINDOW};
use trilith_tests::build::{Build, UKI};
use trilith_tests::command::{output, run};
use trilith_tests::machine::in_tools;
use trilith_tests::program::Program;
use trilith_tests::{artifact, operator};

use crate::faults::next_image;

/// An operator for tests of single commands.
pub(super) struct Operator(operator::Operator);

impl Deref for Operator {
    type Target = operator::Operator;

    fn deref(&self) -> &operator::Operator {
        &self.0
    }
}

impl Operator {
    pub(super) fn new() -> Result<Self> {
        Ok(Self(operator::Operator::new()?))
    }

    /// Runs `trilith` with these arguments and the folder of keys.
    pub(super) fn trilith(&self, words: &[&str]) -> Result<Command> {
        let mut command = self.0.trilith(words)?;
        command.arg("--keys").arg(self.keys());
        Ok(command)
    }

    pub(super) fn releasing(&self, build: &str) -> Result<Command> {
        let mut command = self.trilith(&["release"])?;
        command.arg(self.at(build)).arg("--output").arg(self.at("releases"));
        command.arg("--identity").arg(self.at("identity"));
        Ok(command)
    }

    pub(super) fn release(&self, build: &str) -> Result<Output> {
        output(&mut self.releasing(build)?)
    }

    pub(super) fn manifest(&self, version: &str) -> Result<Manifest> {
        self.0.manifest(&version.parse()?)
    }

    /// Applies a delta to the old version of a part, like a node.
    fn by_delta(&self, part: &Part, old: &[u8]) -> Result<Vec<u8>> {
        let delta = part.deltas.first().context("there is no delta")?;
        let bytes = fs::read(self.target(&delta.download.target)?)?;
        let (mut new, mut rest) = (Vec::new(), bytes.as_slice());
        for piece in &delta.pieces {
            let (frame, behind) = rest.split_at(usize::try_from(piece.size)?);
            rest = behind;
            let prefix = &old[usize::try_from(piece.from)?..][..usize::try_from(piece.reads)?];
            let mut decoder = zstd::stream::read::Decoder::with_ref_prefix(frame, prefix)?;
            decoder.window_log_max(WINDOW)?;
            decoder.read_to_end(&mut new)?;
        }
        Ok(new)
    }

    /// Checks the programs and keys on the ESP of the disk image.
    fn disk(&self, manifest: &Manifest) -> Result<()> {
        for name in ["EFI/systemd/systemd-bootx64.efi", "EFI/BOOT/BOOTX64.EFI", UKI] {
            let program = self.on_media(manifest, name)?;
            ensure!(self.starts(&program, "db.pem")?, "{name} on the disk image");
        }
        let keys = self.on_media(manifest, "loader/keys/auto/PK.auth");
        ensure!(keys.is_err(), "the disk image has keys, although none were created");
        self.check_esp(manifest)
    }

    /// Checks the file system on the ESP of the disk image.
    fn check_esp(&self, manifest: &Manifest) -> Result<()> {
        let disk = fs::read(self.disk_image(&manifest.version)?)?;
        fs::write(self.at("esp"), &disk[1 << 20..])?;
        let said = output(in_tools("fsck.vfat", &[self.folder()])?.arg("-n").arg(self.at("esp")))?;
        ensure!(said.status.success(), "{}", String::from_utf8_lossy(&said.stdout));
        Ok(())
    }

    /// Whether a signature of PKCS #7 belongs to this content, and to the key of this certificate.
    fn is_signed(&self, content: &[u8], signature: &[u8], certificate: &str) -> Result<bool> {
        fs::write(self.at("content"), content)?;
        fs::write(self.at("signature"), signature)?;
        let mut openssl = in_tools("openssl", &[self.folder()])?;
        openssl.args(["smime", "-verify", "-binary", "-noverify", "-nointern", "-inform", "DER"]);
        openssl.arg("-in").arg(self.at("signature")).arg("-content").arg(self.at("content"));
        openssl.arg("-certfile").arg(self.at("keys").join(certificate));
        Ok(output(openssl.args(["-out", "/dev/null"]))?.status.success())
    }

    /// Reads a file from the ESP of the disk image.
    fn on_media(&self, manifest: &Manifest, name: &str) -> Result<Vec<u8>> {
        let disk = self.disk_image(&manifest.version)?;
        let (esp, taken) = (format!("{}@@1M", disk.display()), self.at("taken"));
        let mut mcopy = in_tools("mcopy", &[self.folder()])?;
        run(mcopy.args(["-o", "-i", &esp, &format!("::/{name}")]).arg(&taken))?;
        Ok(fs::read(&taken)?)
    }

    /// Whether firmware with this certificate would start a program.
    fn starts(&self, program: &[u8], certificate: &str) -> Result<bool> {
        let path = self.at("program.efi");
        fs::write(&path, program)?;
        let mut command = in_tools("sbverify", &[self.folder()])?;
        command.arg("--cert").arg(self.at("keys").join(certificate)).arg(&path);
        Ok(output(&mut command)?.status.success())
    }
}

pub(super) fn done(command: &mut Command) -> Result<()> {
    run(command).map(drop)
}

pub(super) fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Every file below a folder.
fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(files(&path)?);
        } else {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

/// The delta between two UKIs works on the unpacked initrds, which must be packed again byte for byte. This requires
/// the same zstd version in mkosi and in the library, for the packages' part and for the kernel modules.
#[test]
fn initrds_are_packed_again_byte_for_byte() -> Result<()> {
    let (image, next) = (artifact::image()?, next_image()?);
    let operator = operator::Operator::kept(&[&image, &next])?;
    let manifest = operator.manifest(&operator::version(&next)?)?;
    let delta = manifest.uki.deltas.first().context("there is no delta")?;
    let inside = delta.pieces.iter().filter(|piece| piece.inside.is_some()).count();
    ensure!(inside == 4, "{:?}", delta.pieces);
    ensure!(delta.pieces.iter().any(|it| it.in_root.is_some()), "the kernel would come twice");
    Ok(())
}

#[test]
fn builds_become_releases() -> Result<()> {
    let operator = Operator::new()?;
    let first = Build::make(&operator.at("first"), "1.0-1", "one")?;
    let second = Build::make(&operator.at("second"), "1.0-2", "two")?;
    // The offline keys are moved away from here on, because no later command may need them.
    fs::rename(operator.at("safe"), operator.at("away"))?;
    for build in ["first", "second"] {
        let released = operator.release(build)?;
        ensure!(released.status.success(), "{}", said(&released));
    }
    ensure!(!operator.at("releases/.work").exists(), "the folder to work in is gone");
    let (old, new) = (operator.manifest("1.0-1")?, operator.manifest("1.0-2")?);
    ensure!(new.root_hash.to_string() == second.hash && old.root_hash.to_string() == first.hash);
    ensure!(old.data().may_follow(&new).is_ok() && new.data().may_return(&old).is_ok());
    ensure!(operator.whole(&new.root)? == fs::read(second.path("root"))?, "the root");
    ensure!(operator.whole(&new.verity)? == fs::read(second.path("verity"))?, "the hash tree");
    for (name, old, new) in [
        ("uki", &old.uki, &new.uki),
        ("root", &old.root, &new.root),
        ("verity", &old.verity, &new.verity),
    ] {
        let made = operator.by_delta(new, &operator.whole(old)?)?;
        ensure!(made == operator.whole(new)?, "{name} by delta");
        let (delta, whole) = (new.deltas[0].download.size, new.whole.size);
        ensure!(delta < whole / 2, "{name}: {delta} of {whole} bytes");
    }
    let seeds = &new.root.chunks.as_ref().context("no chunks")?.seeds;
    ensure!(seeds.len() == 1 && seeds[0].fetch < new.root.whole.size / 2, "{seeds:?}");

    let uki = operator.whole(&new.uki)?;
    ensure!(operator.starts(&uki, "db.pem")? && !operator.starts(&uki, "KEK.pem")?, "the UKI");
    ensure!(
        !operator.starts(&fs::read(second.path("efi"))?, "db.pem")?,
        "what was built is unsigned"
    );
    ensure!(
        operator.starts(&fs::read(operator.target(&new.loader.target)?)?, "db.pem")?,
        "the loader"
    );
    let mut changed = uki;
    changed[5000] ^= 1;
    ensure!(!operator.starts(&changed, "db.pem")?, "a changed UKI");

    let signature = new.root_signature.as_ref().context("the root hash has no signature")?;
    let signature = fs::read(operator.target(&signature.target)?)?;
    ensure!(operator.is_signed(second.hash.as_bytes(), &signature, "verity.pem")?, "the root hash");
    ensure!(!operator.is_signed(first.hash.as_bytes(), &signature, "verity.pem")?, "another one");

    operator.disk(&new)?;
    never_changed(&operator)
}

/// `trilith release` never changes an existing release, and refuses another build with the same version.
fn never_changed(operator: &Operator) -> Result<()> {
    let before = files(&operator.at("releases"))?;
    let again = operator.release("second")?;
    ensure!(
        again.status.success() && files(&operator.at("releases"))? == before,
        "{}",
        said(&again)
    );
    let other = Build::make(&operator.at("other"), "1.0-2", "three")?;
    let refused = operator.release("other")?;
    ensure!(
        said(&refused).contains("1.0-2 is released already, from another build"),
        "{}",
        said(&refused)
    );
    // An interrupted build can leave the UKI of one build next to the other files of another build.
    fs::copy(operator.at("second/trilith_1.0-2.efi"), other.path("efi"))?;
    let mixed = said(&operator.release("other")?);
    ensure!(mixed.contains("trilith_1.0-2.efi does not match SHA256SUMS"), "{mixed}");
    ensure!(files(&operator.at("releases"))? == before, "nothing was changed");

    let mut refresh = operator.trilith(&["release", "refresh"])?;
    refresh.arg(operator.at("releases")).arg("--identity").arg(operator.at("identity"));
    done(&mut refresh)?;
    let (snapshots, lists) = (versions(operator, "snapshot")?, versions(operator, "targets")?);
    ensure!((snapshots.len(), lists.len()) == (3, 2), "only what had to be");
    Ok(())
}

/// The files with the metadata of a role, the oldest first.
fn versions(operator: &Operator, role: &str) -> Result<Vec<PathBuf>> {
    let all = files(&operator.at("releases/metadata"))?.into_iter();
    Ok(all.filter(|it| it.to_string_lossy().ends_with(&format!(".{role}.json"))).collect())
}

/// After a SIGKILL during `trilith release`, nodes still see the old releases, and the next run removes all incomplete
/// files.
#[test]
fn a_release_is_cut_off() -> Result<()> {
    let operator = Operator::new()?;
    Build::make(&operator.at("first"), "1.0-1", "one")?;
    Build::make(&operator.at("second"), "1.0-2", "two")?;
    ensure!(operator.release("first")?.status.success());
    let metadata = || -> Result<Vec<Vec<u8>>> {
        let files = files(&operator.at("releases/metadata"))?;
        Ok(files.iter().map(fs::read).collect::<Result<_, _>>()?)
    };
    let (before, targets) = (metadata()?, files(&operator.at("releases/targets"))?);
    for step in ["disk image", "root: chunks", "deltas from 1.0-1"] {
        let running = Program::start(&mut operator.releasing("second")?)?;
        running.until(step)?;
        drop(running);
        ensure!(metadata()? == before, "at {step}: nodes see an incomplete release");
        let left = files(&operator.at("releases/targets"))?;
        ensure!(targets.iter().all(|target| left.contains(target)), "at {step}: nothing is lost");
    }
    let released = operator.release("second")?;
    ensure!(released.status.success(), "{}", said(&released));
    ensure!(!operator.at("releases/.work").exists(), "the folder to work in is gone");
    let list = fs::read_to_string(versions(&operator, "targets")?.last().context("no list")?)?;
    for target in files(&operator.at("releases/targets"))? {
        let name = target.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let (sha256, name) = name.split_once('.').context("an odd name")?;
        ensure!(list.contains(sha256) && list.contains(name), "{name} is left over");
    }
    Ok(())
}

#[test]
fn keys_are_kept_and_replaced() -> Result<()> {
    let operator = Operator::new()?;
    for path in files(&operator.at("keys"))?.into_iter().chain(files(&operator.at("safe"))?) {
        let secret = path.extension().is_some_and(|end| end == "age");
        let mode = path.metadata()?.permissions().mode() & 0o777;
        ensure!(!secret || mode == 0o600, "{}: {mode:o}", path.display());
        let content = fs::read(&path)?;
        ensure!(!String::from_utf8_lossy(&content).contains("PRIVATE KEY"), "{}", path.display());
    }
    #[expect(deprecated, reason = "operators have X25519 keys")]
    let recipient = age::x25519::Identity::generate().to_public().to_string();
    let again = output(
        operator
            .trilith(&["keys", "init", "--recipient", &recipient])?
            .arg("--root-keys")
            .arg(operator.at("safe")),
    )?;
    ensure!(said(&again).contains("it is not overwritten"), "{}", said(&again));

    // After a rotation of `db`, the new key and the previous one sign programs. A key that was rotated twice no longer
    // signs.
    Build::make(&operator.at("first"), "1.0-1", "one")?;
    let certificate =
        |name: &str| fs::copy(operator.at("keys/db.pem"), operator.at("keys").join(name));
    certificate("first.pem")?;
    let rotate = |role: &str| -> Result<()> {
        let mut command = operator.trilith(&["keys", "rotate", role, "--yes"])?;
        command.arg("--root-keys").arg(operator.at("safe"));
        done(command.arg("--identity").arg(operator.at("identity")))
    };
    rotate("db")?;
    let pem = fs::read_to_string(operator.at("keys/db.pem"))?;
    let end = pem.rfind("-----BEGIN").context("no certificate")?;
    fs::write(operator.at("keys/second.pem"), &pem[end..])?;
    for role in ["targets", "snapshot", "timestamp", "root"] {
        rotate(role)?;
    }
    let released = operator.release("first")?;
    ensure!(released.status.success(), "{}", said(&released));
    let uki = operator.whole(&operator.manifest("1.0-1")?.uki)?;
    ensure!(operator.starts(&uki, "first.pem")? && operator.starts(&uki, "second.pem")?, "both");
    rotate("db")?;
    Build::make(&operator.at("second"), "1.0-2", "two")?;
    let released = operator.release("second")?;
    ensure!(released.status.success(), "{}", said(&released));
    let uki = operator.whole(&operator.manifest("1.0-2")?.uki)?;
    ensure!(
        !operator.starts(&uki, "first.pem")? && operator.starts(&uki, "second.pem")?,
        "the last two"
    );
    Ok(())
}

/// The certificate of the lost key is available for the firmware's `dbx`.
#[test]
fn a_lost_db_key_no_longer_signs() -> Result<()> {
    let operator = Operator::new()?;
    let before = fs::read_to_string(operator.at("keys/db.pem"))?;
    let rotate = |role: &str| -> Result<Output> {
        let mut command = operator.trilith(&["keys", "rotate", role, "--lost", "--yes"])?;
        command.arg("--root-keys").arg(operator.at("safe"));
        output(command.arg("--identity").arg(operator.at("identity")))
    };
    let refused = rotate("targets")?;
    ensure!(said(&refused).contains("--lost is for db"), "{}", said(&refused));
    let replaced = rotate("db")?;
    ensure!(said(&replaced).contains("add the new certificate"), "{}", said(&replaced));
    ensure!(fs::read_to_string(operator.at("keys/db-lost.pem"))? == before);
    Build::make(&operator.at("build"), "1.0-1", "one")?;
    let released = operator.release("build")?;
    ensure!(released.status.success(), "{}", said(&released));
    let manifest = operator.manifest("1.0-1")?;
    let loader = fs::read(operator.target(&manifest.loader.target)?)?;
    for program in [loader, operator.whole(&manifest.uki)?] {
        ensure!(operator.starts(&program, "db.pem")? && !operator.starts(&program, "db-lost.pem")?);
    }
    Ok(())
}

#[test]
fn enrollment_files_are_signed() -> Result<()> {
    let operator = Operator::new()?;
    let enroll = |more: &[&str], into: &str| -> Result<()> {
        let mut command = operator.trilith(&["keys", "enroll"])?;
        command.arg("--root-keys").arg(operator.at("safe"));
        command
            .arg("--identity")
            .arg(operator.at("identity"))
            .arg("--output")
            .arg(operator.at(into));
        done(command.args(more))
    };
    enroll(&[], "all")?;
    enroll(&["--no-microsoft"], "own")?;
    for (folder, numbers) in [("all", [1, 3, 6]), ("own", [1, 1, 1])] {
        for ((name, signer), number) in
            [("PK", "PK"), ("KEK", "PK"), ("db", "KEK")].into_iter().zip(numbers)
        {
            let variable = Variable::read(&operator, folder, name)?;
            variable.check(&operator, name, signer)?;
            ensure!(variable.certificates()? == number, "{folder}/{name}");
        }
    }
    // `trilith release` adds the enrollment files to boot media, but refuses files whose keys no longer sign.
    Build::make(&operator.at("build"), "1.0-1", "one")?;
    done(operator.releasing("build")?.arg("--enroll").arg(operator.at("own")))?;
    let manifest = operator.manifest("1.0-1")?;
    for name in ["PK.auth", "KEK.auth", "db.auth"] {
        let given = operator.on_media(&manifest, &format!("loader/keys/auto/{name}"))?;
        ensure!(given == fs::read(operator.at("own").join(name))?, "{name} on the disk image");
    }
    operator.check_esp(&manifest)?;
    let settings = String::from_utf8(operator.on_media(&manifest, "loader/loader.conf")?)?;
    ensure!(settings == "#timeout 3\nsecure-boot-enroll force\n", "{settings}");
    for _ in 0..2 {
        let mut rotate = operator.trilith(&["keys", "rotate", "db", "--yes"])?;
        rotate.arg("--root-keys").arg(operator.at("safe"));
        done(rotate.arg("--identity").arg(operator.at("identity")))?;
    }
    Build::make(&operator.at("next"), "1.0-2", "two")?;
    let old = output(operator.releasing("next")?.arg("--enroll").arg(operator.at("own")))?;
    ensure!(said(&old).contains("run `trilith keys enroll` again"), "{}", said(&old));
    Ok(())
}

/// A signed firmware variable: time, signature, and the content (UEFI 2.10, 8.2.2).
struct Variable {
    time: Vec<u8>,
    signature: Vec<u8>,
    lists: Vec<u8>,
}

impl Variable {
    fn read(operator: &Operator, folder: &str, name: &str) -> Result<Self> {
        let bytes = fs::read(operator.at(folder).join(format!("{name}.auth")))?;
        // EFI_TIME; then WIN_CERTIFICATE_UEFI_GUID with its length, revision 2.0, type EFI_GUID, and
        // EFI_CERT_TYPE_PKCS7_GUID.
        let (time, rest) = bytes.split_at(16);
        let length = usize::try_from(u32::from_le_bytes(rest[..4].try_into()?))?;
        ensure!(rest[4..8] == [0, 2, 0xf1, 0x0e], "{name}: no WIN_CERTIFICATE");
        ensure!(rest[8..12] == 0x4aaf_d29d_u32.to_le_bytes(), "{name}: no PKCS #7");
        let (certificate, lists) = rest.split_at(length);
        Ok(Self { time: time.into(), signature: certificate[24..].into(), lists: lists.into() })
    }

    /// Checks like firmware that this key signed the content for exactly this variable.
    fn check(&self, operator: &Operator, name: &str, signer: &str) -> Result<()> {
        // EFI_GLOBAL_VARIABLE, and EFI_IMAGE_SECURITY_DATABASE for `db`.
        let global = "61dfe48bca93d211aa0d00e098032b8c";
        let database = "cbb219d73a3d9645a3bcdad00e67656f";
        let vendor = if name == "db" { database } else { global };
        let vendor = (0..16).map(|at| u8::from_str_radix(&vendor[2 * at..][..2], 16));
        let mut content: Vec<u8> = name.encode_utf16().flat_map(u16::to_le_bytes).collect();
        content.extend(vendor.collect::<Result<Vec<u8>, _>>()?);
        // The attributes: non-volatile, boot service access, runtime access, time-based authenticated write access.
        content.extend(0x27_u32.to_le_bytes());
        content.extend(&self.time);
        content.extend(&self.lists);
        let (signature, certificate) = (wrapped(&self.signature)?, format!("{signer}.pem"));
        ensure!(operator.is_signed(&content, &signature, &certificate)?, "{name} by {signer}");
        Ok(())
    }

    /// The number of signature lists, each with one X.509 certificate (UEFI 2.10, 32.4.1: `EFI_SIGNATURE_LIST`).
    fn certificates(&self) -> Result<usize> {
        let (mut rest, mut count) = (self.lists.as_slice(), 0);
        while !rest.is_empty() {
            ensure!(rest[..4] == 0xa5c0_59a1_u32.to_le_bytes(), "a list of other things");
            rest = &rest[usize::try_from(u32::from_le_bytes(rest[16..20].try_into()?))?..];
            count += 1;
        }
        Ok(count)
    }
}

/// Wraps the `SignedData` of a firmware variable in a `ContentInfo` (RFC 2315, 7), which openssl requires.
fn wrapped(data: &[u8]) -> Result<Vec<u8>> {
    let length = |content: usize| u16::try_from(content).map(u16::to_be_bytes);
    let oid = [6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 2];
    let inner = [&[0xa0, 0x82][..], &length(data.len())?, data].concat();
    Ok([&[0x30, 0x82][..], &length(oid.len() + inner.len())?, &oid, &inner].concat())
}
