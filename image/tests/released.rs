//! Tests with data of released versions, which must still work completely. `tests/released/COMMIT` has files that the
//! program of that commit wrote. Its keys belong to no real cluster.
#![expect(
    clippy::unwrap_used,
    reason = "a test ends by a panic; the exemption covers only #[test] functions"
)]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::{fs, io};

use trilith_cluster::backups::{Header, State};
use trilith_cluster::records::format;
use trilith_cluster::vms::{NodeVms, Vm};
use trilith_config::bundle::Bundle;
use trilith_config::secrets::services::{Entry, LibvirtUse};
use trilith_repository::{BLOCK, Folder, Meter, Repository, Source, Store as _};
use trilith_types::backups::Keep;
use trilith_types::yaml::{self, Value};

fn released(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released/511b983").join(name)
}

fn trilith(args: &[&str]) -> Output {
    let output = Command::new(env!("CARGO_BIN_EXE_trilith"))
        .env("XDG_CONFIG_HOME", env!("CARGO_TARGET_TMPDIR"))
        .env_remove("TRILITH_LOGIN")
        .args(args)
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output
}

/// Copies the files that `trilith cluster` reads and may change, so that the originals stay unchanged.
fn cluster_folder() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    for name in ["cluster.yaml", "secrets.age"] {
        fs::copy(released(name), folder.path().join(name)).unwrap();
    }
    folder
}

/// Asserts that `new` has every value of `old`, except the certificates, which are renewed with time.
fn assert_kept(old: &Value, new: &Value, path: &str) {
    let Value::Mapping(entries) = old else {
        assert_eq!(old, new, "{path}");
        return;
    };
    for (key, value) in entries {
        let path = format!("{path}/{}", key.as_str().unwrap());
        if path != "/identity" {
            assert_kept(value, new.get(key).unwrap_or(&Value::Null), &path);
        }
    }
}

#[test]
fn bundles_from_a_released_secrets_file_keep_all_secrets() {
    let folder = cluster_folder();
    let file = folder.path().join("cluster.yaml");
    let identity = released("identity.txt");
    for node in ["1", "2", "3"] {
        let output = folder.path().join(format!("node{node}.yaml"));
        let [file, identity, output] =
            [&file, &identity, &output].map(|path| path.to_str().unwrap());
        let (node, identity) = (["--node", node], ["--identity", identity]);
        trilith(
            &[&["cluster", "bundle", file][..], &node, &identity, &["--output", output]].concat(),
        );
        let [old, new] = [&released(&format!("node{}.yaml", node[1])), Path::new(output)]
            .map(|path| yaml::from_str::<Value>(&fs::read_to_string(path).unwrap()).unwrap());
        assert_kept(&old["secrets"], &new["secrets"], "");
    }
}

/// New bundles must not disturb the services of a released cluster, even if they change the domain: Patroni keeps
/// access to its data in ZooKeeper, live migration works with nodes that have older bundles, and nodes accept the new
/// bundle as the newer one.
#[test]
fn a_released_cluster_keeps_working_with_new_bundles() {
    let folder = cluster_folder();
    let file = folder.path().join("cluster.yaml");
    let text = fs::read_to_string(&file).unwrap();
    let old = Bundle::parse(&fs::read_to_string(released("node2.yaml")).unwrap()).unwrap();
    let domain = old.config.domain.to_string();
    assert!(text.contains(&domain));
    fs::write(&file, text.replace(&domain, "renamed.example.net")).unwrap();
    let identity = released("identity.txt");
    let [path, identity] = [&file, &identity].map(|path| path.to_str().unwrap());
    let made = trilith(&["cluster", "bundle", path, "--node", "2", "--identity", identity]);
    let new = Bundle::parse(&String::from_utf8(made.stdout).unwrap()).unwrap();
    assert!(new.edition > old.edition);
    assert_eq!(new.secrets.libvirt_use(), LibvirtUse::General);
    assert_eq!(new.secrets.operator_authorities(), old.secrets.identity.authority);
    let patroni = new.secrets.identity_of(Entry::Patroni).unwrap();
    assert_eq!(patroni.common_name(), Some(format!("hv1.{domain}")));
}

#[test]
fn a_released_bundle_can_be_read() {
    for (node, name) in [(1, "hv1"), (2, "hv2"), (3, "hv3")] {
        let text = fs::read_to_string(released(&format!("node{node}.yaml"))).unwrap();
        let bundle = Bundle::parse(&text).unwrap();
        assert_eq!(bundle.config.nodes[&bundle.node].name.to_string(), name);
    }
}

#[test]
fn released_keys_can_be_used() {
    let folder = tempfile::tempdir().unwrap();
    let copied = Command::new("cp").arg("-r").arg(released("keys")).arg(folder.path()).status();
    assert!(copied.unwrap().success());
    let (keys, identity) = (folder.path().join("keys"), released("identity.txt"));
    let [keys, identity] = [&keys, &identity].map(|path| path.to_str().unwrap());
    trilith(&["keys", "rotate", "db", "--yes", "--keys", keys, "--identity", identity]);
    let shown = trilith(&["keys", "show", "--keys", keys]);
    let trust = "4d5dcabb4c4b1880ccf7d9d182fb6447d94f7f373510b8d3b0ab1ed4e79b8e09";
    assert!(String::from_utf8(shown.stdout).unwrap().contains(trust));
}

/// The record of a VM and the report of its node, as ZooKeeper has them.
#[test]
fn a_vm_keeps_its_format_and_its_node_counts_as_behind() {
    for (commit, own) in [("../f0fb22f", 1), ("../b9c1961", 2)] {
        let read = |name: &str| fs::read_to_string(released(commit).join(name)).unwrap();
        let vm: Vm = serde_json::from_str(&read("vm.json")).unwrap();
        assert_eq!(
            (format::least(&vm), serde_json::to_string(&vm).unwrap() + "\n"),
            (own, read("vm.json"))
        );
        let node: NodeVms = serde_json::from_str(&read("node.json")).unwrap();
        let (names, reports) =
            ([(vm.place.node, node.name.clone())].into(), [(vm.place.node, node)].into());
        assert_eq!(
            [own, own + 1].map(|it| format::behind(it, &names, &reports)),
            [vec![], vec!["n4"]]
        );
    }
}

/// The second backup of `web` has only a changed sector, and shares the rest with the first one.
#[test]
fn backups_of_format_1_are_verified_and_extracted() {
    let folder = backups("d4acf36");
    let at = |name: &str| folder.path().join(name).display().to_string();
    let key = released("../d4acf36/backup-key.txt").display().to_string();
    for words in
        [&["verify"][..], &["extract", "web", &at("web")], &["extract", "_state", &at("state")]]
    {
        trilith(&[&["backup", "open", &at("lab"), "--key", &key], words].concat());
    }
    assert!(fs::read(at("web/disk1.raw")).unwrap() == Disk::of_the_sample().0);
    let state: State =
        serde_json::from_slice(&fs::read(at("state/records.json")).unwrap()).unwrap();
    assert_eq!(state.vms[0].name.as_str(), "web");
}

/// Unpacks the target with the folder `lab`.
fn backups(commit: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let archive = fs::File::open(released(&format!("../{commit}/backups.tar"))).unwrap();
    tar::Archive::new(archive).unpack(&folder).unwrap();
    folder
}

/// A disk without a base.
struct Disk(Vec<u8>);

impl Disk {
    /// The disk of `web` in its last backup.
    fn of_the_sample() -> Self {
        let mut disk: Vec<u8> = "first\n".bytes().cycle().take(1 << 20).collect();
        disk[6000..6005].copy_from_slice(b"other");
        disk.resize(5 << 20, 0);
        Self(disk)
    }

    /// The disk of `web` in the sample of 800ff9b3. Each night changes a sector of the first block, and all of the second.
    fn of_night(night: u8) -> Self {
        let mut disk = b"first\n".repeat(1 << 20);
        for it in 1..=night {
            disk[usize::from(it) * 8192] = it;
        }
        disk[BLOCK..].fill(night);
        Self(disk)
    }
}

impl Source for Disk {
    fn size(&self) -> u64 {
        self.0.len() as u64
    }
    fn allocated(&self) -> io::Result<BTreeSet<u64>> {
        Ok([0, 1].into())
    }
    fn changed(&self) -> io::Result<Option<BTreeSet<u64>>> {
        Ok(None)
    }
    fn unsettled(&self) -> io::Result<BTreeSet<u64>> {
        Ok(BTreeSet::new())
    }
    fn read(&self, block: u64) -> io::Result<Vec<u8>> {
        Ok(self.0.chunks(BLOCK).nth(block.try_into().unwrap()).unwrap().to_vec())
    }
    fn read_base(&self, _: u64) -> Option<Vec<u8>> {
        None
    }
}

#[test]
fn backups_of_format_1_are_continued_and_pruned() {
    let (folder, key) =
        (backups("d4acf36"), fs::read_to_string(released("../d4acf36/backup-key.txt")).unwrap());
    let store = || Folder(folder.path().join("lab"));
    let repository = Repository::open(Box::new(store()), &key, Meter::default()).unwrap();
    let old = repository.list(&["web".into()]).unwrap().pop().unwrap().id;
    let header = Header {
        created: old.created + 1,
        job: "a".into(),
        ..repository.seal(&old).unwrap().header
    };
    let (mut round, mut disk) = (repository.begin(header).unwrap(), Disk::of_the_sample());
    disk.0[90_000] = 7;
    round.copy("disk0", &disk).unwrap();
    let seal = round.seal().unwrap();
    repository.prune(&old.series, seal.header.schedule.as_ref(), Keep::default()).unwrap();
    assert_eq!(repository.ids(&old.series).unwrap().len(), 1);
    assert!(repository.reader(&seal, "disk0").unwrap().content().unwrap() == disk.0);
    assert_eq!(
        store().walk(&format!("data/{}", old.series)).count(),
        4,
        "an index, and a piece of each backup"
    );
}

#[test]
fn a_damaged_backup_is_extracted_only_on_request_and_with_a_list_of_the_losses() {
    let (folder, key) = (backups("d4acf36"), released("../d4acf36/backup-key.txt"));
    let at = |name: &str| folder.path().join(name);
    let store = Folder(at("lab"));
    let piece =
        store.walk("data").flatten().find(|(path, _)| path.contains("/disk0/0/0-1-")).unwrap();
    store.put(&piece.0, vec![0; 100]).unwrap();
    let extract = |more: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_trilith"));
        command.args(["backup", "open", "lab", "--key"]).arg(&key).args(["extract", "web", "web"]);
        let output = command.args(more).current_dir(&folder).output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        String::from_utf8(output.stderr).unwrap()
    };
    assert!(extract(&[]).contains("--salvage") && !at("web").exists());
    assert!(extract(&["--salvage"]).contains("web/lost.txt") && at("web/seed.raw").exists());
    let lost = fs::read_to_string(at("web/lost.txt")).unwrap();
    assert_eq!(lost, "# file, first byte, number of bytes\ndisk1.raw 0 4194304\n");
}

/// A schedule has run for five nights, and has kept four backups. A verification followed the fourth night, and the upload of
/// the sixth has no seal.
#[test]
fn a_target_of_800ff9b3_is_restored_continued_and_pruned() {
    let folder = backups("800ff9b3");
    let key = fs::read_to_string(released("../800ff9b3/backup-key.txt")).unwrap();
    let store = || Folder(folder.path().join("lab"));
    let repository = Repository::open(Box::new(store()), &key, Meter::default()).unwrap();
    let old = repository.list(&["web".into()]).unwrap();
    assert!(old.iter().map(|it| it.verified.is_some()).eq([true, true, true, false]));
    let header = repository.seal(&old[3].id).unwrap().header;
    let assert_nights = |nights: &[u8]| {
        let ids = repository.ids(&header.series).unwrap();
        assert_eq!(ids.len(), nights.len());
        for (id, night) in ids.iter().zip(nights) {
            let seal = repository.seal(id).unwrap();
            let content = repository.reader(&seal, "disk0").unwrap().content().unwrap();
            assert!(content == Disk::of_night(*night).0, "night {night}");
        }
        assert_eq!(repository.verify(None).unwrap(), []);
    };
    let files = |part: &str| -> Vec<String> {
        let (store, data) = (store(), format!("data/{}", header.series));
        store.walk(&data).map(|it| it.unwrap().0).filter(|path| path.contains(part)).collect()
    };
    assert_nights(&[2, 3, 4, 5]);
    let mut uploaded = files("/disk0/0/1-");
    uploaded.retain(|path| path.contains("/6/"));

    let next = Header { created: header.created + 2 * 86_400, job: "a".into(), ..header.clone() };
    let mut round = repository.begin(next).unwrap();
    assert_eq!(round.parent(), Some(&old[3].id));
    round.copy("disk0", &Disk::of_night(6)).unwrap();
    round.seal().unwrap();
    for (last, nights) in [(3, &[4, 5, 6][..]), (1, &[6][..])] {
        let keep = Keep { last, ..Keep::default() };
        repository.prune(&header.series, header.schedule.as_ref(), keep).unwrap();
        assert_nights(nights);
    }
    assert_eq!(files("/disk0/0/1-"), uploaded, "the second block is that of the unfinished upload");
    assert_eq!(files("/index-").len(), 1);
    repository.delete(&repository.ids(&header.series).unwrap()[0]).unwrap();
    assert_eq!(files("/"), Vec::<String>::new());
}
