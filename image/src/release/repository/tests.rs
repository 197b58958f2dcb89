//! Tests of a folder of releases with a client: tough, over plain HTTP.

mod lost; // the recovery of a lost folder
mod modes; // who can read the folder

use std::net::TcpListener;
use std::thread;

use futures_util::TryStreamExt as _;
use tempfile::TempDir;
use tough::RepositoryLoader;
use trilith_config::cluster_file::Update;
use trilith_config::secrets::Secret;

use super::*;
use crate::cluster::KeyPair;
use crate::release::block_on;
use crate::release::keys::make::role_key;
use crate::release::keys::store::{Offline, VERSION};
use crate::release::keys::tuf::next_root;

const LONG: Lifetimes = Lifetimes { targets: 365, snapshot: 90, timestamp: 30 };

/// An operator with keys and a folder of releases, a web server for this folder, and a node that stores the metadata
/// that it has seen.
struct World {
    folder: TempDir,
    online: Online,
    offline: Offline,
    url: String,
    /// Whether the versions of a new folder begin at 1, as with earlier releases, so that files have known names.
    counts_from_one: bool,
}

impl World {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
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
        for name in ["keys/roots", "releases", "node"] {
            fs::create_dir_all(folder.path().join(name)).unwrap();
        }
        let root = block_on(next_root((&online, &offline), None, NonZeroU64::MIN, 100)).unwrap();
        fs::write(folder.path().join("keys/roots/1.root.json"), root).unwrap();
        let url = serve(&folder.path().join("releases"));
        Self { folder, online, offline, url, counts_from_one: true }
    }

    fn at(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn repository(&self) -> Repository {
        let roots = Roots::read(&self.at("keys")).unwrap();
        let mut repository = Repository::open(self.at("releases"), roots).unwrap();
        if self.counts_from_one {
            repository.versions_after = 0;
        }
        repository
    }

    fn release(&self, version: &str, lifetimes: &Lifetimes) {
        self.release_in(&Channel::stable(), version, lifetimes);
    }

    fn release_in(&self, channel: &Channel, version: &str, lifetimes: &Lifetimes) {
        let mut repository = self.repository();
        let mut store = Store::new(&repository.targets()).unwrap();
        let version: Version = version.parse().unwrap();
        for end in ["yaml", "root.zst"] {
            fs::write(self.at("made"), format!("{end} of {version}")).unwrap();
            fs::rename(self.at("made"), self.at("releases/made")).unwrap();
            store.take(&self.at("releases/made"), &format!("{}.{end}", version.label())).unwrap();
        }
        let about = (format!("built {version}"), channel);
        block_on(repository.add(&version, about, store.targets, (&self.online, lifetimes)))
            .unwrap();
    }

    /// Returns the newest release in a channel, as `trilith upgrade latest` finds it in a source.
    fn newest(&self, channel: &Channel, source: &str) -> Result<String, String> {
        let root = fs::read(self.at("keys/roots/1.root.json")).unwrap();
        let update = Update {
            source: source.to_owned().try_into().unwrap(),
            trust: hex(&sha256_bytes(&root)).try_into().unwrap(),
            channel: channel.clone(),
            window: None,
            trial: Update::TRIAL,
        };
        let newest =
            channel::newest(&update, &self.at("releases")).map(|version| version.to_string());
        newest.map_err(|error| format!("{error:#}"))
    }

    fn refresh(&self, lifetimes: &Lifetimes) {
        block_on(self.repository().refresh(&self.online, lifetimes)).unwrap();
    }

    /// Signs the list of releases with a new snapshot, without checking who signed the list.
    fn publish_as_it_is(&self) {
        block_on(self.repository().publish(None, &self.online, &LONG)).unwrap();
    }

    fn rotate(&mut self, replace: impl Fn(&mut Online, &mut Offline)) {
        self.rotate_for(100, replace);
    }

    fn rotate_for(&mut self, days: u32, replace: impl Fn(&mut Online, &mut Offline)) {
        let roots = Roots::read(&self.at("keys")).unwrap();
        let before = self.offline.root.clone();
        replace(&mut self.online, &mut self.offline);
        let keys = (&self.online, &self.offline);
        let root = block_on(next_root(keys, Some(&before), roots.next(), days)).unwrap();
        roots.add(&root).unwrap();
    }

    /// Loads the metadata like a node, which trusts the first root and the metadata that it has seen before.
    fn look(&self) -> Result<tough::Repository, String> {
        let root = fs::read(self.at("keys/roots/1.root.json")).unwrap();
        let url = |name: &str| format!("{}/{name}/", self.url).parse().unwrap();
        let loader = RepositoryLoader::new(&root, url("metadata"), url("targets"));
        let loading = loader.datastore(self.at("node")).load();
        block_on(async { Ok(loading.await.map_err(|error| said(&error))) }).unwrap()
    }

    fn fetch(&self, name: &str) -> Result<Vec<u8>, String> {
        let repository = self.look()?;
        let fetching = async {
            let name = TargetName::new(name).unwrap();
            let stream = repository.read_target(&name).await.map_err(|error| said(&error))?;
            let stream = stream.ok_or("there is no such target")?;
            let pieces: Vec<_> = stream.try_collect().await.map_err(|error| said(&error))?;
            Ok::<Vec<u8>, String>(pieces.concat())
        };
        block_on(async { Ok(fetching.await) }).unwrap()
    }

    #[track_caller]
    fn refused(&self, words: &str) {
        let error = self.look().unwrap_err();
        assert!(error.contains(words), "{error}");
    }

    fn metadata(&self, name: &str) -> PathBuf {
        self.at("releases/metadata").join(name)
    }
}

fn said(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

fn serve(folder: &Path) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let files = axum::Router::new().fallback_service(tower_http::services::ServeDir::new(folder));
    thread::spawn(move || {
        block_on(async {
            let listener = tokio::net::TcpListener::from_std(listener)?;
            Ok(axum::serve(listener, files).await?)
        })
    });
    url
}

#[test]
fn releases_are_added_and_fetched() {
    let world = World::new();
    world.release("1.0", &LONG);
    world.release("1.1", &LONG);
    assert_eq!(world.fetch("trilith_1.0.root.zst").unwrap(), b"root.zst of 1.0");
    assert_eq!(world.fetch("trilith_1.1.yaml").unwrap(), b"yaml of 1.1");
    assert_eq!(world.fetch("trilith_1.2.yaml").unwrap_err(), "there is no such target");
    let repository = world.repository();
    let versions: Vec<String> = repository.releases().iter().map(ToString::to_string).collect();
    assert_eq!(versions, ["1.0", "1.1"]);
    assert_eq!(repository.fingerprint(&versions[0].parse().unwrap()), Some("built 1.0"));
}

#[test]
fn the_newest_release_of_a_channel_is_found_in_a_folder_and_on_a_server() {
    let world = World::new();
    let [stable, testing] = ["stable", "testing"].map(|name| channel::parse(name).unwrap());
    world.release("1.9", &LONG);
    world.release("1.10", &LONG);
    world.release_in(&testing, "1.11", &LONG);
    let folder = world.at("releases").display().to_string();
    for source in [&folder, &world.url] {
        assert_eq!(world.newest(&stable, source).as_deref(), Ok("1.10"));
        assert_eq!(world.newest(&testing, source).as_deref(), Ok("1.11"));
    }
    let version = "1.11".parse().unwrap();
    let add = || {
        let signing = (&world.online, &LONG);
        block_on(world.repository().add_channel(&version, &stable, signing)).unwrap()
    };
    assert!(add() && !add(), "the second time, nothing changes");
    assert_eq!(world.newest(&stable, &folder).as_deref(), Ok("1.11"));
    assert_eq!(world.newest(&testing, &folder).as_deref(), Ok("1.11"));
    let error = world.newest(&channel::parse("nightly").unwrap(), &folder).unwrap_err();
    assert!(error.ends_with("has no release in the channel nightly"), "{error}");
    let error = world.newest(&stable, "/nowhere").unwrap_err();
    assert!(error.contains("this computer has no such folder"), "{error}");
}

#[test]
fn a_release_from_before_there_were_channels_is_in_the_channel_stable() {
    let world = World::new();
    world.release_in(&channel::parse("testing").unwrap(), "1.0", &LONG);
    let mut repository = world.repository();
    let mut targets = repository.next_targets(&LONG).unwrap();
    targets.targets.values_mut().for_each(|target| target.custom.clear());
    block_on(repository.publish(Some(targets), &world.online, &LONG)).unwrap();
    let folder = world.at("releases").display().to_string();
    assert_eq!(world.newest(&Channel::stable(), &folder).as_deref(), Ok("1.0"));
}

#[test]
fn releases_that_are_signed_with_other_keys_are_not_offered() {
    let (world, stranger) = (World::new(), World::new());
    stranger.release("1.0", &LONG);
    let error = world.newest(&Channel::stable(), &stranger.url).unwrap_err();
    assert!(error.contains("the releases are signed with other keys"), "{error}");
}

#[test]
fn a_changed_byte_is_refused() {
    let world = World::new();
    world.release("1.0", &LONG);
    let path = world.repository().file("trilith_1.0.root.zst").unwrap();
    fs::write(&path, "root.zst of 1.1").unwrap();
    let error = world.fetch("trilith_1.0.root.zst").unwrap_err();
    assert!(error.contains("Hash mismatch"), "{error}");
    let error = world.repository().file("trilith_1.0.root.zst").unwrap_err().to_string();
    assert!(error.ends_with("was changed after it was signed"), "{error}");
    let list = world.metadata("1.targets.json");
    let text = fs::read_to_string(&list).unwrap().replace("\"version\": 1", "\"version\": 2");
    fs::write(&list, text).unwrap();
    world.refused("Hash mismatch");
}

#[test]
fn metadata_that_has_expired_is_refused() {
    for (name, lifetimes) in [
        ("targets", Lifetimes { targets: 0, ..LONG }),
        ("snapshot", Lifetimes { snapshot: 0, ..LONG }),
        // Without this expiry date, a web server could hide new releases forever by serving old metadata.
        ("timestamp", Lifetimes { timestamp: 0, ..LONG }),
    ] {
        let world = World::new();
        world.release("1.0", &lifetimes);
        world.refused(&format!("{name} metadata is expired"));
        world.refresh(&LONG);
        assert_eq!(world.fetch("trilith_1.0.yaml").unwrap(), b"yaml of 1.0", "signed anew");
    }
}

/// Clients refuse the metadata after the earliest expiry date, including that of the root.
#[test]
fn the_operator_gets_the_earliest_expiry_date_and_a_reminder_for_the_root() {
    let mut world = World::new();
    world.release("1.0", &LONG);
    let until = |world: &World| world.repository().until().unwrap();
    let day = |days| days_from_now(days).unwrap().to_string()[..10].to_owned();
    assert!(
        until(&world).contains(&format!("the signatures expire {}", day(30))),
        "{}",
        until(&world)
    );
    assert!(until(&world).contains(&format!("the root expires {}", day(100))));
    world.refresh(&Lifetimes { targets: 400, snapshot: 300, timestamp: 200 });
    assert!(
        until(&world).contains(&format!("the signatures expire {}", day(100))),
        "{}",
        until(&world)
    );
    world.refresh(&Lifetimes { snapshot: 20, ..LONG });
    assert!(
        until(&world).contains(&format!("the signatures expire {}", day(20))),
        "{}",
        until(&world)
    );
    world.rotate_for(1000, |_, offline| offline.root = role_key().unwrap());
    assert!(!until(&world).contains("the root expires"), "{}", until(&world));
}

/// TUF, "Date-time": `YYYY-MM-DDTHH:MM:SSZ`. Metadata that were signed with fractions are signed again.
#[test]
fn dates_have_no_fractions_of_a_second() {
    let world = World::new();
    world.release("1.0", &LONG);
    let mut repository = world.repository();
    let mut targets = repository.next_targets(&LONG).unwrap();
    targets.expires += jiff::SignedDuration::from_millis(5);
    block_on(repository.publish(Some(targets), &world.online, &LONG)).unwrap();
    drop(repository);
    world.refresh(&LONG);
    for name in ["1.root", "3.targets", "3.snapshot", "timestamp"] {
        let text = fs::read_to_string(world.metadata(&format!("{name}.json"))).unwrap();
        let json: serde_json::Value = serde_json::from_str(&text).unwrap();
        let date = json["signed"]["expires"].as_str().unwrap();
        assert!(
            date.len() == "2026-12-18T23:46:01Z".len() && date.ends_with('Z'),
            "{name}: {date}"
        );
    }
}

#[test]
fn a_node_refuses_older_metadata_than_it_has_seen() {
    let world = World::new();
    world.release("1.0", &LONG);
    let old = fs::read(world.metadata("timestamp.json")).unwrap();
    world.release("1.1", &LONG);
    world.look().unwrap();
    let new = fs::read(world.metadata("timestamp.json")).unwrap();
    fs::write(world.metadata("timestamp.json"), &old).unwrap();
    world.refused("Found version 1 of timestamp metadata when we had previously fetched version 2");

    // The same attack with the timestamp key: the newest timestamp refers to the old snapshot.
    fs::write(world.metadata("timestamp.json"), &new).unwrap();
    let mut forged: Signed<Timestamp> = serde_json::from_slice(&new).unwrap();
    let snapshot = fs::read(world.metadata("1.snapshot.json")).unwrap();
    forged.signed.meta.insert("snapshot.json".into(), describe(&snapshot, NonZeroU64::MIN));
    forged.signed.version = next(2);
    let root = world.repository().roots.newest.clone();
    let forged = block_on(sign(forged.signed, &root, &world.online)).unwrap();
    fs::write(world.metadata("timestamp.json"), forged.buffer()).unwrap();
    world.refused("Snapshot version 1 in timestamp 3 is less than 2 in timestamp 2");
}

#[test]
fn a_replaced_key_can_no_longer_sign() {
    let mut world = World::new();
    world.release("1.0", &LONG);
    world.look().unwrap();
    world.rotate(|online, _| online.targets = role_key().unwrap());
    world.publish_as_it_is();
    world.refused("Failed to verify targets metadata: Signature threshold of 1 not met");
    world.refresh(&LONG);
    assert_eq!(world.fetch("trilith_1.0.yaml").unwrap(), b"yaml of 1.0", "signed by the new key");
}

#[test]
fn every_key_can_be_replaced() {
    let mut world = World::new();
    world.release("1.0", &LONG);
    world.look().unwrap();
    let replace: [fn(&mut Online, &mut Offline); 4] = [
        |_, offline| offline.root = role_key().unwrap(),
        |online, _| online.snapshot = role_key().unwrap(),
        |online, _| online.timestamp = role_key().unwrap(),
        |_, offline| offline.root = role_key().unwrap(),
    ];
    for (number, replace) in (1..).zip(replace) {
        world.rotate(replace);
        world.refresh(&LONG);
        assert_eq!(world.look().unwrap().root().signed.version.get(), number + 1);
    }
    world.release("1.1", &LONG);
    assert_eq!(world.fetch("trilith_1.1.yaml").unwrap(), b"yaml of 1.1");
}

#[test]
fn the_root_of_another_operator_is_refused() {
    let world = World::new();
    world.release("1.0", &LONG);
    let stranger = World::new();
    let keys = (&stranger.online, &stranger.offline);
    let root = block_on(next_root(keys, None, next(1), 100)).unwrap();
    fs::write(world.metadata("2.root.json"), root).unwrap();
    world.refused("Failed to verify root metadata");
    let roots = Roots::read(&stranger.at("keys")).unwrap();
    let error = Repository::open(world.at("releases"), roots).err().unwrap();
    let error = format!("{error:#}");
    assert!(error.contains("timestamp.json is not signed by any of these keys"), "{error}");
}

/// After an interruption at any file, nodes see the releases from before, until the new one is complete.
#[test]
fn an_interrupted_release_is_not_visible() {
    let world = World::new();
    world.release("1.0", &LONG);
    let before = fs::read(world.metadata("timestamp.json")).unwrap();
    world.release("1.1", &LONG);
    // All files except the last one were written.
    fs::write(world.metadata("timestamp.json"), before).unwrap();
    assert_eq!(world.fetch("trilith_1.0.yaml").unwrap(), b"yaml of 1.0");
    assert_eq!(world.fetch("trilith_1.1.yaml").unwrap_err(), "there is no such target");
    let repository = world.repository();
    assert_eq!(repository.releases().len(), 1);
    let store = Store::new(&repository.targets()).unwrap();
    store.sweep(&repository.named()).unwrap();
    let left = fs::read_dir(repository.targets()).unwrap().count();
    assert_eq!(left, 2, "what nothing leads to is gone");
    drop(repository);
    world.release("1.1", &LONG);
    assert_eq!(world.fetch("trilith_1.1.yaml").unwrap(), b"yaml of 1.1");
}

#[test]
fn a_pruned_release_keeps_its_manifest_and_others_keep_everything() {
    let world = World::new();
    world.release("1.0", &LONG);
    world.release("1.0.1", &LONG);
    world.look().unwrap();
    let [old, new] = ["1.0", "1.0.1"].map(|it| it.parse::<Version>().unwrap());
    let mut repository = world.repository();
    block_on(repository.prune(&[old.clone()].into(), (&world.online, &LONG))).unwrap();
    assert!(!repository.is_whole(&old) && repository.is_whole(&new));
    assert_eq!(fs::read_dir(repository.targets()).unwrap().count(), 3);
    assert_eq!(world.fetch("trilith_1.0.yaml").unwrap(), b"yaml of 1.0");
    assert_eq!(world.fetch("trilith_1.0.root.zst").unwrap_err(), "there is no such target");
    assert_eq!(world.fetch("trilith_1.0.1.root.zst").unwrap(), b"root.zst of 1.0.1");
}
