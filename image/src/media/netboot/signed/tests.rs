use std::num::NonZeroU64;
use std::os::unix::fs::FileExt as _;

use tough::editor::RepositoryEditor;
use tough::editor::signed::PathExists;
use trilith_config::secrets::Secret;
use trilith_lifecycle::release::Download;
use trilith_types::yaml;

use super::*;
use crate::cluster::KeyPair;
use crate::release::keys::make::role_key;
use crate::release::keys::store::{Offline, Online, VERSION};
use crate::release::keys::tuf::{days_from_now, next_root, signers};

/// A folder of releases. UKI and disk image of each contain its version.
struct World {
    folder: TempDir,
    trust: names::Sha256,
}

fn keys() -> (Online, Offline) {
    let none = || KeyPair { certificate: String::new(), key: Secret::from(String::new()) };
    let online = Online {
        version: VERSION,
        recipients: Vec::new(),
        db: Vec::new(),
        verity: none(),
        targets: role_key().unwrap(),
        snapshot: role_key().unwrap(),
        timestamp: role_key().unwrap(),
    };
    let offline = Offline {
        version: VERSION,
        recipients: Vec::new(),
        root: role_key().unwrap(),
        root_before: None,
        pk: none(),
        kek: none(),
        owner: String::new(),
    };
    (online, offline)
}

/// Writes the targets of a release to a folder.
fn release(folder: &Path, version: &str) {
    let put = |ending: &str, content: &[u8]| {
        let target = format!("trilith_{version}.{ending}");
        fs::write(folder.join(&target), content).unwrap();
        Download { target, size: content.len() as u64 }
    };
    let part = |ending: &str| {
        let content = format!("{ending} of {version}");
        let sha256 = names::sha256_hex(content.as_bytes()).try_into().unwrap();
        let whole =
            put(&format!("{ending}.zst"), &zstd::encode_all(content.as_bytes(), 1).unwrap());
        Part { size: content.len() as u64, sha256, whole, chunks: None, deltas: Vec::new() }
    };
    let manifest = Manifest {
        version: version.parse().unwrap(),
        architecture: "amd64".parse().unwrap(),
        min_from: "0".parse().unwrap(),
        formats: [].into(),
        root_hash: "00".repeat(32).try_into().unwrap(),
        uki: part("efi"),
        root: part("root"),
        verity: part("verity"),
        loader: put("loader", b""),
        disk: put("raw.zst", &zstd::bulk::compress(&[7; 5000], 1).unwrap()),
        root_signature: None,
        packages: put("packages.txt", b""),
        sbom: put("spdx.json", b""),
    };
    put("yaml", yaml::to_string(&manifest).unwrap().as_bytes());
}

impl World {
    fn new(versions: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let made = tempfile::tempdir().unwrap();
        let (metadata, targets) = (folder.path().join("metadata"), folder.path().join("targets"));
        fs::create_dir(&metadata).unwrap();
        fs::create_dir(&targets).unwrap();
        let (online, offline) = keys();
        let root = next_root((&online, &offline), None, NonZeroU64::MIN, 100);
        let root = block_on(root).unwrap();
        fs::write(metadata.join("1.root.json"), &root).unwrap();
        for version in versions {
            release(made.path(), version);
        }
        let signing = async {
            let mut editor = RepositoryEditor::new(metadata.join("1.root.json")).await?;
            for entry in fs::read_dir(made.path())? {
                editor.add_target_path(entry?.path()).await?;
            }
            let end = days_from_now(0)?;
            editor.targets_version(NonZeroU64::MIN)?.targets_expires(end)?;
            editor.snapshot_version(NonZeroU64::MIN).snapshot_expires(end);
            editor.timestamp_version(NonZeroU64::MIN).timestamp_expires(end);
            let keys = signers([&online.targets, &online.snapshot, &online.timestamp]);
            let signed = editor.sign(&keys).await?;
            signed.write(&metadata).await?;
            Ok(signed.copy_targets(made.path(), &targets, PathExists::Fail).await?)
        };
        block_on(signing).unwrap();
        let trust = names::sha256_hex(&root).try_into().unwrap();
        Self { folder, trust }
    }

    fn open(&self, version: Option<&str>) -> Result<Signed> {
        let version = version.map(|version| version.parse().unwrap());
        open(self.folder.path(), version.as_ref(), Some(&self.trust))
    }

    #[track_caller]
    fn refused(&self, words: &str) {
        let error = self.open(None).err().unwrap();
        assert!(format!("{error:#}").contains(words), "{error:#}");
    }

    /// Changes the last byte of a target's file.
    fn spoil(&self, name: &str) {
        let all = fs::read_dir(self.folder.path().join("targets")).unwrap();
        let mut all = all.map(|entry| entry.unwrap().path());
        let path = all.find(|path| path.to_str().unwrap().ends_with(name)).unwrap();
        let file = File::options().write(true).open(&path).unwrap();
        file.write_all_at(b"!", path.metadata().unwrap().len() - 1).unwrap();
    }
}

#[test]
fn the_newest_release_is_served_unless_a_version_is_given() {
    let world = World::new(&["1.9", "1.10"]);
    let signed = world.open(None).unwrap();
    assert_eq!((signed.name.as_str(), signed.size), ("trilith_1.10", 5000));
    assert_eq!(fs::read(&signed.uki).unwrap(), b"efi of 1.10");
    assert_eq!(zstd::decode_all(File::open(&signed.disk).unwrap()).unwrap(), [7; 5000]);
    assert_eq!(fs::read(world.open(Some("1.9")).unwrap().uki).unwrap(), b"efi of 1.9");
    let missing = format!("{:#}", world.open(Some("2")).err().unwrap());
    assert!(missing.contains("the folder has no trilith_2.yaml"), "{missing}");
}

#[test]
fn files_without_a_valid_signature_are_not_served() {
    for name in ["trilith_1.0.efi.zst", "trilith_1.0.raw.zst", "trilith_1.0.yaml"] {
        let world = World::new(&["1.0"]);
        world.spoil(name);
        world.refused(&format!("{name} is not valid"));
    }
    let stranger = World::new(&["1.0"]);
    let world = World { trust: World::new(&[]).trust, ..stranger };
    world.refused("`update.trust` in the cluster file has another one");
}
