//! Records the stored data of the earlier release before the upgrade. `docs/development/stored-formats.md` describes the
//! recording, and `image/tests/recording` reads it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, Result, ensure};
use trilith_tests::api::COUNTER;
use trilith_tests::artifact;
use trilith_tests::command::run;
use trilith_tests::lab::Lab;
use trilith_tests::quorums::PATIENCE;
use trilith_tests::scenarios::Scenarios;

use super::objects::{DISK, content};
use super::old_image;
use super::tool::old;
use crate::site::Site;

mod operator; // the folder of an operator

/// Commands that add further kinds of records. `COUNTER` and `SHOP` stand for the options of a VM.
const USES: [&str; 17] = [
    "template save small COUNTER",
    "volume create loose --size 1MiB",
    "vm create deleted COUNTER --stopped",
    "vm delete --yes deleted",
    "network tenant create shop",
    "network create front --tenant shop --subnet 10.21.0.0/24 --subnet fd21::/64",
    "network group set shop --tenant shop --in tcp:443 --in icmp",
    "vm create shop1 SHOP --security-group shop --stopped",
    "network public create site --vm shop1 --port tcp:443",
    "vm set shop1 --label tier=gold --snapshot-every 1h --keep-snapshots 2",
    "share create store --iscsi --size 512MiB --cpus 1 --memory 512MiB --address 10.30.0.61/24 \
     --clients iqn.2025-01.net.example:client",
    "vm stop --now store",
    "user invite dave --role viewer",
    "operator revoke bob",
    "backup create",
    "cluster primary n2",
    "cluster hold --for 10m",
];

/// Commands that remove the objects which would disturb the scenarios after the upgrade.
const REMOVALS: [&str; 7] = [
    "cluster hold --end",
    "vm delete --yes --purge store",
    "vm delete --yes --purge shop1",
    "network public delete site",
    "network group delete shop",
    "network delete front",
    "network tenant delete shop",
];

/// The folder in `/var/lib` with the lab's stand-ins for the slots, which is left out.
const LAB_FILES: &str = "trilith-lab";

/// Uses the cluster some more, and records it. A step that fails does not stop the others.
pub(super) fn record(all: &mut Scenarios, site: &Site) {
    let lab = &site.lab;
    let folder = match empty_folder() {
        Ok(folder) => folder,
        failure => return all.check("recording: its folder", failure),
    };
    run_each(all, lab, &USES);
    operator::record(all, site, &folder.join("operator.tar"));
    all.check("recording: a silence", silence_alerts(lab));
    all.check("recording: ZooKeeper", record_tree(lab, &folder.join("zookeeper.json")));
    all.check("recording: /var", record_var(lab, &folder.join("var.json")));
    all.check("recording: the backups", record_backups(site, &folder.join("backups.tar")));
    all.check("recording: it can be published", publish(&folder));
    run_each(all, lab, &REMOVALS);
}

fn run_each(all: &mut Scenarios, lab: &Lab, lines: &[&str]) {
    let shop = COUNTER.replace("none", "front");
    for line in lines {
        let line = line.replace("COUNTER", COUNTER).replace("SHOP", &shop);
        all.check(&format!("recording: {line}"), old(lab, &line));
    }
}

/// Creates `target/recording/COMMIT`.
fn empty_folder() -> Result<PathBuf> {
    // The image is in COMMIT/target/image.
    let image = old_image()?;
    let commit = image.ancestors().nth(3).and_then(Path::file_name);
    let folder = artifact::target().join("recording").join(commit.context("it has no commit")?);
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    fs::create_dir_all(&folder)?;
    Ok(folder.canonicalize()?)
}

/// The silence ends long before the checks of the upgraded cluster.
fn silence_alerts(lab: &Lab) -> Result<()> {
    old(lab, "alert silence --node n4 --for 5m --reason fans")?;
    let node = lab.node("n1")?;
    node.until("the silence is stored", PATIENCE, || {
        node.shell("grep --quiet fans /var/lib/trilith-monitor/ledger.json").map(drop)
    })
}

fn record_tree(lab: &Lab, output: &Path) -> Result<()> {
    let mut python = lab.node("n1")?.command("python3")?;
    Ok(fs::write(output, run(python.args(["-c", include_str!("recording/tree.py")]))?)?)
}

/// Records Trilith's own files of a coordinator and of a hypervisor. All of them are text.
fn record_var(lab: &Lab, output: &Path) -> Result<()> {
    let mut nodes = BTreeMap::new();
    for name in ["n1", "n4"] {
        let node = lab.node(name)?;
        // A file that ends in `.new` exists only while it replaces another one.
        let paths = node.shell(&format!(
            "find /var/lib/trilith* -name {LAB_FILES} -prune -o -type f ! -name '*.new' -print"
        ))?;
        let mut files = BTreeMap::new();
        for path in paths.lines() {
            let text = fs::read_to_string(node.var().join(path.trim_start_matches("/var/")));
            files.insert(path.to_owned(), text.with_context(|| format!("cannot read {path}"))?);
        }
        nodes.insert(name, files);
    }
    Ok(fs::write(output, serde_json::to_string_pretty(&nodes)? + "\n")?)
}

/// Records the target, with the digests of the VMs that have random data. Nothing has written to their disks since the
/// last backup.
fn record_backups(site: &Site, output: &Path) -> Result<()> {
    let node = site.lab.node("n3")?;
    let copy = format!("mkdir /var/recording; mount {DISK} /mnt; cp -r /mnt/lab /var/recording");
    run(node.command("unshare")?.args(["--mount", "sh", "-ec", &copy]))?;
    let folder = node.var().join("recording");
    let digests = BTreeMap::from([("c2", content(site, "c2")?), ("c3", content(site, "c3")?)]);
    fs::write(folder.join("digests.json"), serde_json::to_string(&digests)?)?;
    pack(&folder, output)?;
    Ok(fs::remove_dir_all(folder)?)
}

/// Packs a folder without its owners and times. Git compresses the archive.
fn pack(folder: &Path, archive: &Path) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.args([
        "--create",
        "--sort=name",
        "--mtime=@0",
        "--owner=0",
        "--group=0",
        "--numeric-owner",
    ]);
    run(tar.arg("--file").arg(archive).arg("--directory").arg(folder).arg(".")).map(drop)
}

/// Checks that the recording does not name this host. With `TRILITH_BLESS`, it then copies it to `tests/released`.
fn publish(folder: &Path) -> Result<()> {
    let host_name = nix::unistd::gethostname()?.to_string_lossy().into_owned();
    let paths = [artifact::repository().to_owned(), artifact::target().canonicalize()?];
    let mut private: Vec<String> = paths.iter().map(|path| path.display().to_string()).collect();
    // A shorter name would also match keys and ordinary words.
    private.extend((host_name.len() >= 8).then_some(host_name));
    for entry in folder.read_dir()? {
        let path = entry?.path();
        let bytes = fs::read(&path)?;
        let text = String::from_utf8_lossy(&bytes);
        let found = private.iter().find(|word| text.contains(word.as_str()));
        ensure!(found.is_none(), "{} contains {found:?}", path.display());
    }
    if env::var_os("TRILITH_BLESS").is_some() {
        let released = artifact::repository().join("tests/released");
        run(Command::new("cp").arg("--recursive").arg(folder).arg(released))?;
    }
    Ok(())
}
