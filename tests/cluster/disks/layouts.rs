//! Tests that each layout of OSDs survives the loss of its disk, and the commands that replace disks. In the end no OSD
//! of the beginning is left, and the data is still there.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use trilith_tests::command::run;
use trilith_tests::lab::{Container, Lab, Spec};
use trilith_tests::quorums::{ceph, start};

use crate::say;

/// The longest wait for a step.
const SLOW: Duration = Duration::from_mins(6);
/// The number of OSDs in the cluster file.
const OSDS: usize = 5;

#[test]
fn each_layout_survives_the_loss_of_its_disk() -> Result<()> {
    let cluster = Path::new(env!("CARGO_MANIFEST_DIR")).join("cluster/disks/layouts.yaml");
    let (lab, begin) = (Lab::tied(&Spec { cluster, ..Spec::sample()? })?, Instant::now());
    for (node, bay, id) in [
        ("n1", 0, "plain"),
        ("n2", 0, "split"),
        ("n3", 0, "slow"),
        ("n3", 1, "fast"),
        ("n3", 2, "worn"),
    ] {
        fs::write(Bay::of(&lab, node, bay)?.file.with_extension("id"), id)?;
    }
    start(&lab, &lab.names())?;
    let monitor = lab.node("n1")?;
    let mut osds = renewed(&lab, &BTreeSet::new(), OSDS)?;
    monitor.shell("ceph osd pool set noautoscale && seq 3000000 | rbd import --object-size 256K - machines/data")?;
    let metadata = ceph::ask(&monitor, "osd count-metadata bluefs_dedicated_db")?;
    ensure!(metadata["1"] == 2, "{metadata}");
    say("all layouts serve", begin);
    wrong_commands_are_refused(&lab)?;
    for (test, new, what) in [
        (a_lost_disk_is_replaced_by_a_command as fn(&Lab) -> Result<()>, 2, "two OSDs on a disk"),
        (
            |lab| Bay::of(lab, "n3", 0)?.pull()?.insert("slow2"),
            1,
            "an OSD with its metadata apart, by itself",
        ),
        (a_lost_disk_with_metadata_is_replaced_despite_power_cuts, 2, "the metadata of two OSDs"),
        (|lab| Bay::of(lab, "n1", 0)?.pull()?.insert("plain2"), 1, "a plain OSD, by itself"),
        (a_working_disk_is_drained_and_used_again, 1, "a working disk"),
        (a_disk_is_not_erased_while_copies_are_missing, 1, "a disk without a place for its data"),
    ] {
        let begin = Instant::now();
        test(&lab)?;
        osds = renewed(&lab, &osds, new)?;
        say(&format!("replaced: {what}"), begin);
    }
    ensure!(
        monitor.shell("rbd export machines/data - | sha256sum")?
            == monitor.shell("seq 3000000 | sha256sum")?
    );
    moved_disks_keep_their_osds(&lab)?;
    renewed(&lab, &osds, 0).map(drop)
}

/// Two nodes exchange their disks during a power cut, although their rules have different layouts.
fn moved_disks_keep_their_osds(lab: &Lab) -> Result<()> {
    lab.names().into_iter().try_for_each(|name| lab.kill(name))?;
    let (one, other) = (Bay::of(lab, "n1", 0)?, Bay::of(lab, "n2", 0)?);
    let flush =
        || run(Command::new("blockdev").arg("--flushbufs").args([one.device, other.device]));
    flush()?;
    let aside = one.file.with_file_name("aside");
    for extension in ["img", "id"] {
        for pair in [[&one.file, &aside], [&other.file, &one.file], [&aside, &other.file]] {
            run(Command::new("cp").args(pair.map(|file| file.with_extension(extension))))?;
        }
    }
    flush()?;
    start(lab, &lab.names())?;
    for (node, text) in [("n1", "active; osd"), ("n2", ", active")] {
        shows(lab, node, text)?;
    }
    trilith(lab, "n1 disk replace plain2 --yes")?;
    trilith(lab, "n2 disk replace split2 --yes")?;
    for Bay { node, .. } in [one, other] {
        node.until("the removal has ended", SLOW, || {
            node.shell("! ls /var/lib/trilith/osds/*ing")
        })?;
    }
    Ok(())
}

fn wrong_commands_are_refused(lab: &Lab) -> Result<()> {
    let refused = |line, reason| {
        let error = trilith(lab, line).err().context(line)?;
        ensure!(format!("{error:#}").contains(reason), "{error:#}");
        Ok(())
    };
    lab.cluster().make_operator(&[])?;
    refused("n1 disk replace plain --yes", "read-only")?;
    fs::remove_file(lab.cluster().operator())?;
    lab.cluster().make_operator(&["--admin"])?;
    refused("n1 disk replace plain", "add --yes")?;
    refused("n1 disk replace split --yes", "has no disk split")?;
    refused("n1 disk keep plain", "not being replaced")?;
    refused("n1 disk light plain", "ledctl failed")
}

/// Meanwhile, the disk of another node stays, because Ceph needs it.
fn a_lost_disk_is_replaced_by_a_command(lab: &Lab) -> Result<()> {
    trilith(lab, "n1 disk replace plain --yes")?;
    shows(lab, "n1", "Ceph copies the data")?;
    let bay = Bay::of(lab, "n2", 0)?.pull()?;
    shows(lab, "n2", "trilith node n2 disk replace split")?;
    trilith(lab, "n2 disk replace split --yes")?;
    bay.node.until("its OSDs are removed", SLOW, || {
        bay.node.shell("test -e /var/lib/trilith/osds/split.removed")
    })?;
    trilith(lab, "n1 disk replace plain --now --yes")?;
    shows(lab, "n1", "waits until all data is available")?;
    trilith(lab, "n1 disk keep plain")?;
    bay.insert("split2")
}

fn a_lost_disk_with_metadata_is_replaced_despite_power_cuts(lab: &Lab) -> Result<()> {
    let bay = Bay::of(lab, "n3", 1)?.pull()?;
    shows(lab, "n3", "trilith node n3 disk replace fast")?;
    bay.insert("fast2")?;
    trilith(lab, "n3 disk replace fast --yes")?;
    for sign in
        ["ls /var/lib/trilith/osds/worn.purging", "ls /run/trilith/osds/disk-*/new/block.db"]
    {
        bay.node.until(sign, SLOW, || bay.node.shell(sign))?;
        lab.kill("n3")?;
        lab.start("n3")?;
    }
    Ok(())
}

fn a_working_disk_is_drained_and_used_again(lab: &Lab) -> Result<()> {
    let bay = Bay::of(lab, "n3", 2)?;
    ensure!(bay.has_data()?, "the test would not see data that remains");
    trilith(lab, "n3 disk replace worn --yes")?;
    shows(lab, "n3", "worn: removed and erased: take it out")?;
    ensure!(!bay.has_data()?, "data remains on the erased disk");
    trilith(lab, "n3 disks")?;
    trilith(lab, "n3 disk replace worn --reuse --yes")
}

/// The disk is the only one of its node, so its data lacks a copy until it gets a new OSD.
fn a_disk_is_not_erased_while_copies_are_missing(lab: &Lab) -> Result<()> {
    let bay = Bay::of(lab, "n1", 0)?;
    trilith(lab, "n1 disk replace plain2 --now --yes")?;
    shows(lab, "n1", "being erased: waits until all data has all its copies")?;
    ensure!(bay.has_data()?, "the disk was erased too early");
    trilith(lab, "n1 disk replace plain2 --reuse --yes")
}

/// Runs `trilith node` with these words, and prints its output.
fn trilith(lab: &Lab, line: &str) -> Result<()> {
    let words: Vec<_> = line.split(' ').collect();
    print!("{}", lab.inside(|| run(&mut lab.cluster().look(words[0], &words[1..])?))?);
    Ok(())
}

fn shows(lab: &Lab, node: &str, text: &str) -> Result<()> {
    let node = lab.node(node)?;
    node.until(text, SLOW, || {
        let status = node.shell("trilithd status --subject osds || true")?;
        ensure!(status.split_whitespace().collect::<Vec<_>>().join(" ").contains(text), "{status}");
        Ok(())
    })
}

/// Waits until all data has all its copies, and `new` OSDs have replaced some of `before`. Returns a name for each OSD.
fn renewed(lab: &Lab, before: &BTreeSet<String>, new: usize) -> Result<BTreeSet<String>> {
    let monitor = lab.node("n1")?;
    monitor.until("Ceph has replaced the OSDs", SLOW, || {
        let mut osds = BTreeSet::new();
        for node in lab.nodes() {
            // An OSD on an erased disk can get the same number and UUID, but never the same key.
            let keys = node.shell("trilithd status --subject osds --wait converged --timeout 20 >&2 && sha256sum /var/lib/ceph/osd/*/keyring")?;
            osds.extend(keys.lines().map(str::to_owned));
        }
        ensure!(osds.len() == OSDS && osds.difference(before).count() == new, "{osds:?}");
        let status = ceph::ask(&monitor, "status")?;
        let (map, groups) = (&status["osdmap"], &status["pgmap"]);
        ensure!(["num_osds", "num_up_osds", "num_in_osds"].iter().all(|key| map[key] == OSDS), "{map}");
        let mut kinds = groups["pgs_by_state"].as_array().context("no states")?.iter();
        ensure!(groups["num_pgs"].as_u64() > Some(1) && kinds.all(|it| it["state_name"] == "active+clean"), "{groups}");
        Ok(osds)
    })
}

/// A bay of a running node: a loop device whose file can be exchanged.
struct Bay<'a> {
    node: Container<'a>,
    device: &'a Path,
    file: PathBuf,
}

impl<'a> Bay<'a> {
    fn of(lab: &'a Lab, node: &str, number: usize) -> Result<Self> {
        let node = lab.node(node)?;
        let device = node.disks().nth(number).context("no such disk")?;
        Ok(Self { node, device, file: node.var().with_file_name(format!("disk{number}.img")) })
    }

    /// Destroys the disk: its names disappear, and each access to it fails.
    fn pull(self) -> Result<Self> {
        let (id, device) =
            (fs::read_to_string(self.file.with_extension("id"))?, self.device.display());
        self.resize(0)?;
        self.node.shell(&format!(
            "mount -o remount,bind,rw /dev/disk && rm /dev/disk/by-id/{id} && {{ fuser -k {device} {device}p*; rm -f {device}p*; }}"
        ))?;
        let drop_partitions =
            format!("partx --delete {device}; ! ls /sys/block/$(basename {device})/*/partition");
        self.node.until("the partitions are gone", SLOW, || self.node.shell(&drop_partitions))?;
        Ok(self)
    }

    /// Whether any byte of the disk is not zero.
    fn has_data(&self) -> Result<bool> {
        let size = format!("--bytes={}", fs::metadata(&self.file)?.len());
        let mut compare = Command::new("cmp");
        let status = compare.args(["--quiet", &size, "/dev/zero"]).arg(&self.file).status()?;
        ensure!(matches!(status.code(), Some(0 | 1)), "cmp has failed: {status}");
        Ok(!status.success())
    }

    /// Inserts a blank disk with this name.
    fn insert(&self, id: &str) -> Result<()> {
        fs::write(self.file.with_extension("id"), id)?;
        self.node.shell(&format!("ln -s {} /dev/disk/by-id/{id}", self.device.display()))?;
        self.resize(10 << 30)
    }

    fn resize(&self, bytes: u64) -> Result<()> {
        File::create(&self.file)?.set_len(bytes)?;
        run(Command::new("losetup").arg("--set-capacity").arg(self.device))?;
        run(Command::new("blockdev").arg("--flushbufs").arg(self.device)).map(drop)
    }
}
