//! Tests of `trilith release get` and of the download in `trilith usb`, with a web server on loopback and a tiny image.
#![expect(
    clippy::unwrap_used,
    reason = "a test ends by a panic; the exemption covers only #[test] functions"
)]

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead as _, BufReader, Cursor, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

use fatfs::{FileSystem, FormatVolumeOptions, FsOptions, format_volume};
use gpt::partition::Partition;
use gpt::{GptConfig, partition_types};
use serde_json::{Value, json};
use ssh_key::private::Ed25519Keypair;
use ssh_key::{HashAlg, LineEnding, PrivateKey};
use tempfile::TempDir;
use trilith_common::builds::complete_in;
use trilith_golden::repository;
use trilith_types::names::{RootHash, sha256_hex};
use trilith_types::utc;
use trilith_types::version::Version;

const MIB: usize = 1 << 20;
const PACKED: &str = "trilith_2.raw.zst";
/// The number of bytes of the compressed image that arrive before an interruption.
const ARRIVED: usize = 100_000;

type Files = BTreeMap<String, Vec<u8>>;

fn key(seed: u8) -> PrivateKey {
    Ed25519Keypair::from_seed(&[seed; 32]).into()
}

/// Returns an ESP of 2 MiB with this UKI.
fn esp(uki: &[u8]) -> Vec<u8> {
    let mut bytes = vec![0; 2 * MIB];
    format_volume(Cursor::new(&mut bytes[..]), FormatVolumeOptions::new()).unwrap();
    let volume = FileSystem::new(Cursor::new(&mut bytes[..]), FsOptions::new()).unwrap();
    let systems = volume.root_dir().create_dir("EFI").unwrap().create_dir("Linux").unwrap();
    systems.create_file("trilith-6.12.efi").unwrap().write_all(uki).unwrap();
    drop(systems);
    volume.unmount().unwrap();
    bytes
}

/// Returns the files of a build, and its root hash. Root and hash tree are shorter than their partitions.
fn build(version: u64) -> (Files, RootHash) {
    let hash = RootHash::try_from(sha256_hex(&version.to_le_bytes())).unwrap();
    let mut root = vec![0; 300_000];
    fastrand::Rng::with_seed(version).fill(&mut root);
    let (uki, tree) = (format!("roothash={hash}").repeat(100).into_bytes(), vec![7; 4096]);
    let mut disk = vec![0; 8 * MIB];
    let mut partitions = BTreeMap::new();
    for (number, kind, uuid, content) in [
        (1_u32, partition_types::EFI, uuid::Uuid::max().to_string(), &esp(&uki)),
        (2, partition_types::LINUX_FS, hash.data(), &root),
        (3, partition_types::LINUX_FS, hash.tree(), &tree),
    ] {
        let start = (2 * usize::try_from(number).unwrap() - 1) * MIB;
        disk[start..start + content.len()].copy_from_slice(content);
        let partition = Partition {
            part_type_guid: kind,
            part_guid: uuid.parse().unwrap(),
            first_lba: start as u64 / 512,
            last_lba: (start + 2 * MIB) as u64 / 512 - 1,
            flags: 0,
            name: number.to_string(),
        };
        partitions.insert(number, partition);
    }
    let table = GptConfig::new().writable(true).create_from_device(Cursor::new(disk), None);
    let mut table = table.unwrap();
    table.update_partitions(partitions).unwrap();
    let disk = table.write().unwrap().into_inner();
    let files = [
        ("raw.zst", zstd::encode_all(disk.as_slice(), 1).unwrap()),
        ("raw", disk),
        ("efi", uki),
        ("root", root),
        ("verity", tree),
        ("packages.txt", b"base-files 13.8 amd64\n".to_vec()),
        ("spdx.json", b"{}".to_vec()),
    ];
    (files.map(|(ending, content)| (format!("trilith_{version}.{ending}"), content)).into(), hash)
}

/// The state of a web server. It redirects `/latest/NAME` to `/NAME`, as release pages do.
#[derive(Default)]
struct Served {
    files: Files,
    ignores_ranges: bool,
    /// Whether the next connection for the image breaks after [`ARRIVED`] bytes.
    breaks_once: bool,
    /// The first byte of each request for the image.
    starts: Vec<usize>,
}

impl Served {
    fn answer(&mut self, mut stream: &TcpStream) {
        let lines = BufReader::new(stream).lines().map_while(Result::ok);
        let lines: Vec<String> = lines.take_while(|it| !it.is_empty()).collect();
        let path = lines[0].split(' ').nth(1).unwrap();
        let name = path.rsplit('/').next().unwrap();
        let range = lines.iter().find_map(|it| it.strip_prefix("range: bytes="));
        let start: usize = range.map_or(0, |it| it.trim_end_matches('-').parse().unwrap());
        let is_redirected = path.contains("/latest/");
        let (status, body) = match self.files.get(name) {
            _ if is_redirected => (format!("302 Found\r\nlocation: /{name}"), &[][..]),
            None => ("404 Not Found".to_owned(), &[][..]),
            Some(file) if start == 0 || self.ignores_ranges => ("200 OK".to_owned(), &file[..]),
            Some(file) if start >= file.len() => ("416 Range Not Satisfiable".to_owned(), &[][..]),
            Some(file) => {
                let range = format!("bytes {start}-{}/{}", file.len() - 1, file.len());
                (format!("206 Partial Content\r\ncontent-range: {range}"), &file[start..])
            }
        };
        let mut sent = body;
        if name == PACKED && !is_redirected {
            self.starts.push(start);
            if std::mem::take(&mut self.breaks_once) {
                sent = &body[..ARRIVED];
            }
        }
        let head = format!(
            "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        let _closed = stream.write_all(&[head.as_bytes(), sent].concat());
    }
}

/// A web server with release 2, and the folder of an operator whose host has no CA certificates.
struct Site {
    served: Arc<Mutex<Served>>,
    address: String,
    folder: TempDir,
}

impl Site {
    fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let site = Self { served: Arc::default(), address, folder: TempDir::new().unwrap() };
        let served = Arc::clone(&site.served);
        thread::spawn(move || {
            for stream in listener.incoming() {
                served.lock().unwrap().answer(&stream.unwrap());
            }
        });
        fs::write(site.at("key.pub"), key(1).public_key().to_openssh().unwrap() + "\n").unwrap();
        fs::write(site.at("no-certificates"), "").unwrap();
        site.publish(2, |_| {});
        site
    }

    fn at(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn served(&self) -> MutexGuard<'_, Served> {
        self.served.lock().unwrap()
    }

    /// Serves a release, whose manifest is changed before it is signed.
    fn publish(&self, version: u64, change: impl FnOnce(&mut Value)) {
        let (mut files, hash) = build(version);
        let entry = |content: &[u8]| json!({"size": content.len(), "sha256": sha256_hex(content)});
        let entries: BTreeMap<_, _> =
            files.iter().map(|(name, content)| (name.clone(), entry(content))).collect();
        let mut manifest = json!({
            "format": 1, "version": version.to_string(), "date": date(0), "architecture": "amd64",
            "root_hash": hash, "files": entries,
        });
        change(&mut manifest);
        files.retain(|name, _| {
            ["raw.zst", "packages.txt", "spdx.json"].iter().any(|it| name.ends_with(it))
        });
        files.insert("manifest.json".into(), manifest.to_string().into_bytes());
        self.served().files = files;
        self.sign(&key(1), "trilith-release");
    }

    fn sign(&self, key: &PrivateKey, namespace: &str) {
        let mut served = self.served();
        let signature =
            key.sign(namespace, HashAlg::Sha512, &served.files["manifest.json"]).unwrap();
        served.files.insert(
            "manifest.json.sig".into(),
            signature.to_pem(LineEnding::LF).unwrap().into_bytes(),
        );
    }

    /// Changes a file after the publication.
    fn damage(&self, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
        change(self.served().files.get_mut(name).unwrap());
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_trilith"));
        command.args(line.split(' ')).current_dir(self.folder.path()).env_clear();
        command.env("HOME", self.folder.path()).env("SSL_CERT_FILE", "no-certificates");
        command
    }

    fn download(&self, line: &str) -> Command {
        self.command(&format!("{line} --from {}/latest --trust key.pub", self.address))
    }

    fn get(&self) -> Output {
        self.download("release get").output().unwrap()
    }

    /// Returns the names in the folder of builds.
    fn left(&self) -> Vec<String> {
        let entries = fs::read_dir(self.at("target/image")).into_iter().flatten();
        entries.map(|it| it.unwrap().file_name().into_string().unwrap()).collect()
    }

    /// Checks that a command has succeeded, and that the folder has the whole build of release 2.
    fn assert_complete(&self, output: &Output) {
        assert!(output.status.success(), "{}", errors(output));
        let folder = self.at("target/image");
        for (name, content) in build(2).0 {
            let stored = fs::read(folder.join(&name)).unwrap();
            // Each disk image has other random IDs.
            assert!(stored == content || name.contains(".raw"), "{name}");
        }
        let sums = fs::read_to_string(folder.join("trilith_2.SHA256SUMS")).unwrap();
        assert_eq!(sums.lines().count(), 8);
        for (digest, name) in sums.lines().map(|it| it.split_once("  ").unwrap()) {
            assert_eq!(sha256_hex(&fs::read(folder.join(name)).unwrap()), digest, "{name}");
        }
        assert!(complete_in(&folder).contains(&Version::number(2)));
        assert!(!self.left().iter().any(|it| it.starts_with(".download")));
    }
}

/// Returns the time that many days from now.
fn date(days: i64) -> String {
    utc::format((jiff::Timestamp::now().as_second() + days * 86400).cast_unsigned())
}

fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn assert_refused(output: &Output, reason: &str) {
    assert_eq!(
        (output.status.code(), output.stdout.len()),
        (Some(1), 0),
        "{reason}: {}",
        errors(output)
    );
    assert!(errors(output).contains(reason), "{reason}: {}", errors(output));
}

#[test]
fn a_download_becomes_a_sparse_build_and_is_not_repeated() {
    let site = Site::new();
    for _ in 0..2 {
        let output = site.get();
        site.assert_complete(&output);
        let image = site.at("target/image/trilith_2.raw").canonicalize().unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("{}\n", image.display()));
        let about = image.metadata().unwrap();
        assert!(about.blocks() * 512 < about.len() / 2);
    }
    assert_eq!(site.served().starts, [0]);
    fs::remove_file(site.at("target/image/trilith_2.root")).unwrap();
    site.assert_complete(&site.get());
}

#[test]
fn a_download_continues_after_a_broken_connection() {
    for ignores_ranges in [false, true] {
        let site = Site::new();
        site.served().ignores_ranges = ignores_ranges;
        site.served().breaks_once = true;
        site.assert_complete(&site.get());
        assert_eq!(site.served().starts, [0, ARRIVED]);
    }
}

#[test]
fn a_cut_download_is_refused_and_the_next_run_continues_it() {
    for ignores_ranges in [false, true] {
        let site = Site::new();
        site.served().ignores_ranges = ignores_ranges;
        let whole = site.served().files[PACKED].clone();
        site.damage(PACKED, |it| it.truncate(ARRIVED));
        assert_refused(&site.get(), "is cut");
        let left = site.left();
        assert!(left.len() == 1 && left[0].starts_with(".download-"), "{left:?}");
        site.damage(PACKED, |it| *it = whole);
        site.served().starts.clear();
        site.assert_complete(&site.get());
        assert_eq!(site.served().starts, [ARRIVED]);
    }
}

#[test]
fn a_refused_download_leaves_no_file() {
    let refuses = |reason: &str, change: fn(&Site)| {
        let site = Site::new();
        change(&site);
        assert_refused(&site.get(), reason);
        assert!(site.left().is_empty(), "{reason}: {:?}", site.left());
    };
    refuses("was changed", |site| site.damage(PACKED, |it| it[ARRIVED] ^= 1));
    refuses("was changed", |site| site.damage(PACKED, |it| it.push(0)));
    refuses("was changed", |site| site.damage("trilith_2.spdx.json", |it| it[0] ^= 1));
    refuses("is longer than", |site| site.damage("trilith_2.packages.txt", |it| it.push(0)));
    refuses("not match its signature", |site| site.damage("manifest.json", |it| it.push(b' ')));
    refuses("not match its signature", |site| site.sign(&key(1), "git"));
    refuses("another key", |site| site.sign(&key(2), "trilith-release"));
    refuses("90 days ago", |site| site.publish(2, |it| it["date"] = date(-91).into()));
    refuses("in the future", |site| site.publish(2, |it| it["date"] = date(1).into()));
    refuses("not for amd64", |site| site.publish(2, |it| it["architecture"] = "arm64".into()));
    refuses("a newer `trilith`", |site| site.publish(2, |it| it["format"] = 2.into()));
    refuses("404", |site| drop(site.served().files.remove(PACKED)));
}

#[test]
fn a_part_that_differs_from_the_manifest_leaves_no_build() {
    for (digest, reason) in [
        ("/files/trilith_2.efi/sha256", "trilith_2.efi: its SHA-256"),
        ("/root_hash", "has no root"),
    ] {
        let site = Site::new();
        site.publish(2, |it| *it.pointer_mut(digest).unwrap() = "a".repeat(64).into());
        assert_refused(&site.get(), reason);
        assert!(site.left().iter().all(|it| it.starts_with(".download-")), "{:?}", site.left());
    }
}

#[test]
fn a_download_neither_hides_nor_replaces_a_build() {
    let site = Site::new();
    let first = site.get();
    site.publish(1, |_| {});
    assert_refused(&site.get(), "1 is older than 2");
    site.publish(2, |it| it["root_hash"] = "a".repeat(64).into());
    assert_refused(&site.get(), "has another build of 2");
    site.assert_complete(&first);
    site.publish(3, |_| {});
    assert!(site.get().status.success());
    assert_eq!(complete_in(&site.at("target/image")), [2, 3].map(Version::number).into());
}

#[test]
fn a_download_uses_the_proxy_of_the_environment() {
    let (site, proxy) = (Site::new(), Site::new());
    site.served().files.clear();
    let output = site.download("release get").env("http_proxy", &proxy.address).output();
    site.assert_complete(&output.unwrap());
}

#[test]
fn usb_checks_its_output_first_and_writes_only_a_verified_download() {
    let site = Site::new();
    fs::copy(repository("tests/released/511b983/identity.txt"), site.at("identity")).unwrap();
    let init = "cluster init attic --output . --recipient age1j7whkj3wj2d3d0uf5tg75zptyt3v0szf3ve5jsnsu84t8tt07szqf9rx5u";
    let made = site.command(init).output().unwrap();
    assert!(made.status.success(), "{}", errors(&made));
    let line = |output: &str| format!("usb --discover --identity identity --output {output}");
    let usb = |output: &str| site.download(&line(output)).output().unwrap();

    assert_refused(&usb("cluster.yaml"), "replaces no other files");
    assert_refused(&usb("missing/stick.iso"), "there is no folder");
    assert!(site.served().starts.is_empty());

    site.damage(PACKED, |it| it[ARRIVED] ^= 1);
    assert_refused(&usb("stick.iso"), "was changed");
    assert!(!site.at("stick.iso").exists());

    site.publish(2, |_| {});
    site.assert_complete(&usb("stick.iso"));
    let root = &build(2).0["trilith_2.root"];
    assert!(fs::read(site.at("stick.iso")).unwrap()[3 * MIB..].starts_with(root));
    let again = site.command(&line("stick.iso")).output().unwrap();
    assert!(again.status.success(), "the download counts as a build: {}", errors(&again));
}
