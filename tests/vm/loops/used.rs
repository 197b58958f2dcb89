//! Tests the installer and `trilith-osd` on disks that other systems have used. LVM, LUKS, NTFS, ext4, ZFS and Ceph come from
//! the real tools. The signature of mdraid is written by the test, because mdadm needs a driver: [`crate::used`] has a real array.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Result, ensure};
use nix::fcntl::OFlag;
use serde_json::json;
use tempfile::TempDir;
use trilith_node::ceph::osds::layout::METADATA;
use trilith_tests::artifact;
use trilith_tests::command::{attempt, run, sh};
use trilith_tests::installed::make_osd;
use trilith_tests::loops::{self, Loop};
use trilith_tests::machine::in_tools;

use super::{Bench, END, bundle_with};
use crate::used::volume_group;

const MIB: u64 = 1 << 20;
/// The size of each old partition. They follow each other from [`FIRST`] on.
const EACH: u64 = 64 * MIB;
/// The position of the first old partition. No new file system has its own data there.
const FIRST: u64 = 3000 * MIB;
const CLUSTER: &str = "6b1e1c5e-7c31-4c4f-9f0a-0d5a3c7d9a11";
/// The UUID of the only OSD in the map.
const KNOWN: &str = "90204252-85a7-8f98-8de3-0642dcdf8900";
/// The UUID of an OSD of another cluster.
const FOREIGN: &str = "11111111-85a7-8f98-8de3-0642dcdf8900";

/// A pool of 64 MiB from zfs-fuse 0.7.0: `zpool create -m none rpool FILE`, `zpool export rpool`, `xz FILE`. It is stored,
/// because that program needs a daemon and FUSE.
const POOL: &str = "tests/vm/loops/zfs-pool.xz";

/// Runs a script in the tools tree.
fn script(text: &str) -> Result<String> {
    run(in_tools("sh", &[])?.args(["-ec", text]))
}

fn put(device: &Path, at: u64, bytes: &[u8]) -> Result<()> {
    let file = File::options().write(true).open(device)?;
    file.write_all_at(bytes, at)?;
    Ok(file.sync_all()?)
}

fn osd_label(uuid: &str) -> Vec<u8> {
    format!("bluestore block device\n{uuid}\n").into_bytes()
}

/// Gives a disk a table with LVM, LUKS, NTFS, mdraid, ZFS and an OSD of another cluster, each in a partition.
fn use_up(disk: &Loop) -> Result<()> {
    let line = |index: u64| format!("{}MiB,{}MiB", (FIRST + index * EACH) / MIB, EACH / MIB);
    let lines = (0..6).map(line).collect::<Vec<_>>().join("\n");
    script(&format!("echo '{lines}' | sfdisk -q --label gpt {}", disk.path().display()))?;
    disk.look(6);
    let [lvm, luks, ntfs, raid, zfs, ceph] = [1, 2, 3, 4, 5, 6].map(|it| disk.partition(it));
    script(&format!(
        "{}
         echo secret | cryptsetup luksFormat -q --disable-locks --pbkdf pbkdf2 --pbkdf-force-iterations 1000 {luks}
         mkntfs --quick --quiet {ntfs}
         mkfs.ext4 -q {raid} 60M",
        volume_group(&lvm)
    ))?;
    // The superblock of version 0.90, behind the file system of the array.
    put(Path::new(&raid), EACH - (64 << 10), &0xa92b_4efc_u32.to_le_bytes())?;
    let pool = File::open(artifact::repository().join(POOL))?;
    let pool = in_tools("xz", &[])?.args(["--decompress", "--stdout"]).stdin(pool).output()?;
    ensure!(pool.status.success(), "cannot unpack {POOL}");
    put(Path::new(&zfs), 0, &pool.stdout)?;
    let folder = tempfile::Builder::new().prefix("osd").tempdir_in(artifact::target())?;
    let osd = folder.path().join("osd");
    File::create(&osd)?.set_len(EACH)?;
    make_osd(&osd)?;
    put(Path::new(&ceph), 0, &fs::read(osd)?)
}

/// Checks that both ends of all old partitions are blank.
fn is_erased(file: &Path) -> Result<()> {
    let (file, mut bytes) = (File::open(file)?, vec![0; 1 << 20]);
    for at in (0..6).flat_map(|it| [FIRST + it * EACH, FIRST + (it + 1) * EACH - MIB]) {
        file.read_exact_at(&mut bytes, at)?;
        ensure!(bytes.iter().all(|byte| *byte == 0), "there is data at {} MiB", at / MIB);
    }
    Ok(())
}

/// The time of the last write through the loop device of a file.
fn written(disk: &Loop, file: &Path) -> Result<SystemTime> {
    sh(&format!("blockdev --flushbufs {}", disk.path().display()))?;
    Ok(fs::metadata(file)?.modified()?)
}

/// Claims a partition in the same way as a mount, a volume or an array.
fn hold(partition: &str) -> Result<File> {
    Ok(File::options().read(true).custom_flags(OFlag::O_EXCL.bits()).open(partition)?)
}

#[test]
fn a_system_disk_is_erased_once_it_is_named_and_free() -> Result<()> {
    let bench = Bench::new(512)?;
    use_up(&bench.disk)?;
    let before = written(&bench.disk, &bench.at("disk"))?;
    bench.install()?.wait("it holds data that is not from this node")?;
    let kinds = "LVM2_member crypto_LUKS ntfs linux_raid_member zfs_member ceph_bluestore";
    for kind in kinds.split(' ') {
        ensure!(bench.said().contains(kind), "no {kind} in: {}", bench.said());
    }
    let bundle = bundle_with(&bench.folder, Some("DISK1"))?;
    fs::write(bench.at("run/trilith/install/bundle.yaml"), bundle)?;
    let held = hold(&bench.partition(3))?;
    bench.install()?.wait("is in use: a part of it is mounted")?;
    drop(held);
    let open = File::open(bench.partition(3))?;
    bench.install()?.wait("is in use: a program has")?;
    drop(open);
    ensure!(written(&bench.disk, &bench.at("disk"))? == before, "the disk was changed");
    bench.install()?.wait(END)?;
    is_erased(&bench.at("disk"))?;
    bench.holds_the_release()
}

/// A node with two disks. Scripts stand in for Ceph, so that the creation of an OSD ends when its partitions are there.
struct Node {
    data: Loop,
    fast: Loop,
    folder: TempDir,
}

impl Node {
    fn new() -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("osd").tempdir_in(artifact::target())?;
        let at = |name: &str| folder.path().join(name);
        for name in ["run/bin", "run/trilith/osds/disk-a"] {
            fs::create_dir_all(at(name))?;
        }
        let map = json!({"osds": [{"osd": 3, "uuid": KNOWN, "state": ["exists"]}]});
        let rados = format!("echo '{}'", json!({"answer": map}));
        for (name, text) in [("rados", rados.as_str()), ("run/bin/ceph-bluestore-tool", "exit 1")] {
            fs::write(at(name), format!("#!/bin/sh\n{text}\n"))?;
            fs::set_permissions(at(name), fs::Permissions::from_mode(0o755))?;
        }
        fs::write(at("cmdline"), "")?;
        let disk = |name: &str| {
            File::create(at(name))?.set_len(4 << 30)?;
            Loop::new(&at(name), 512)
        };
        let (data, fast) = (disk("data")?, disk("fast")?);
        Ok(Self { data, fast, folder })
    }

    fn at(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Asks for an OSD with its metadata on the other disk, and returns the messages. The arguments say whether `overwrite`
    /// names each disk.
    fn activate(&self, data: bool, fast: bool) -> Result<String> {
        let path = self.fast.path().display().to_string();
        let request = json!({
            "device": self.data.path(), "cluster": CLUSTER, "make": true, "overwrite": data,
            "per_disk": 1, "db_size": 1 << 30, "db_disks": {path: fast},
        });
        fs::write(self.at("run/trilith/osds/disk-a/request"), request.to_string())?;
        let program = "/usr/lib/trilith/trilith-osd";
        let bench = loops::Bench {
            disks: vec![&self.data, &self.fast],
            run: self.at("run"),
            command_line: self.at("cmdline"),
            more: vec![
                (artifact::program("trilith-osd")?, program),
                (artifact::program("trilith-versions")?, "/usr/lib/trilith/trilith-versions"),
                (self.at("rados"), "/usr/lib/trilith/trilith-rados"),
            ],
        };
        let arguments = ["PATH=/run/bin:/usr/sbin:/usr/bin", program, "activate", "a"];
        Ok(attempt(bench.command("env")?.args(arguments))?.1)
    }

    /// Checks that the disk for data is refused for this reason, and not written to.
    fn refuses(&self, overwrite: bool, reason: &str) -> Result<()> {
        let before = written(&self.data, &self.at("data"))?;
        let said = self.activate(overwrite, false)?;
        ensure!(said.contains(reason), "{said}");
        ensure!(written(&self.data, &self.at("data"))? == before, "the disk was changed");
        Ok(())
    }
}

/// Checks that a disk has one partition, which belongs to the cluster.
fn is_taken(disk: &Loop, said: &str) -> Result<()> {
    let labels = sh(&format!("partx --raw --noheadings --output NAME {}", disk.path().display()));
    ensure!(labels.is_ok_and(|it| it.trim() == CLUSTER), "{said}");
    Ok(())
}

#[test]
fn disks_for_data_and_metadata_are_erased_once_they_are_named_and_free() -> Result<()> {
    let node = Node::new()?;
    use_up(&node.data)?;
    use_up(&node.fast)?;
    let before = written(&node.fast, &node.at("fast"))?;
    node.refuses(false, "it is not blank")?;
    let held = hold(&node.data.partition(1))?;
    node.refuses(true, "is in use")?;
    drop(held);
    let said = node.activate(true, false)?;
    is_taken(&node.data, &said)?;
    is_erased(&node.at("data"))?;
    ensure!(said.contains("not named in `overwrite`"), "{said}");
    ensure!(written(&node.fast, &node.at("fast"))? == before, "the disk was changed");
    is_taken(&node.fast, &node.activate(true, true)?)?;
    is_erased(&node.at("fast"))
}

#[test]
fn a_whole_disk_loses_its_volume_group_and_the_copies_of_a_label() -> Result<()> {
    let node = Node::new()?;
    script(&volume_group(&node.data.path().display().to_string()))?;
    put(&node.data.path(), 1 << 30, &osd_label(FOREIGN))?;
    node.refuses(false, "it is not blank: LVM2_member")?;
    is_taken(&node.data, &node.activate(true, false)?)?;
    let mut copy = [1; 64];
    File::open(node.at("data"))?.read_exact_at(&mut copy, 1 << 30)?;
    ensure!(copy == [0; 64], "the copy of the label is left");
    Ok(())
}

#[test]
fn partitions_of_the_cluster_are_never_overwritten() -> Result<()> {
    let node = Node::new()?;
    let sfdisk = |what: &str, value: &str| {
        script(&format!("sfdisk -q --part-{what} {} 6 {value}", node.data.path().display()))
    };
    use_up(&node.data)?;
    put(Path::new(&node.data.partition(6)), 0, &osd_label(KNOWN))?;
    node.refuses(true, "it has an OSD of this cluster")?;
    put(Path::new(&node.data.partition(6)), 0, &osd_label(FOREIGN))?;
    sfdisk("label", "trilith-var")?;
    node.refuses(true, "it has the /var of a node")?;
    sfdisk("type", METADATA)?;
    sfdisk("label", CLUSTER)?;
    node.refuses(true, "it has an OSD of this cluster")
}
