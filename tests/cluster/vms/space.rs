//! Tests a pool that fills up, on three nodes with two small disks each. The VM `steady` writes numbered blocks all the time.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::process::{Child, Command};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tempfile::{NamedTempFile, TempDir};
use trilith_cluster::usage::{ConsumerKind, Usage};
use trilith_cluster::vms::api::ViewState;
use trilith_cluster::vms::volume::VolumeView;
use trilith_tests::api::{add_image, trilith};
use trilith_tests::command::{output, run};
use trilith_tests::journal;
use trilith_tests::lab::{Container, Lab, Spec};
use trilith_tests::quorums::{ceph, start};
use trilith_tests::scenarios::Scenarios;
use trilith_types::vms::volumes;
use trilith_types::yaml;

use super::{vm, writer};
use crate::say;

/// The size of a disk in MiB.
const DISK: u32 = 2048;
/// The longest wait for a step.
const STEP: Duration = Duration::from_secs(150);
/// A disk without a record, as a failed deletion has left it.
const STRAY: &str = "vm-0d0d7e3e-6b0e-4c56-9a53-5a1d6ab0c0aa";

#[test]
fn a_pool_never_fills_and_a_full_one_recovers() -> Result<()> {
    let (mut all, lab) = (Scenarios::start(), &site()?);
    let node = &lab.node("n1")?;
    node.shell(&format!(
        "rbd create --size 8 machines/{STRAY}-disk0 && rbd create --size 8 machines/own"
    ))?;
    add_image(lab, "greedy", &journal::assemble(include_str!("space.s"))?)?;
    let create = format!("vm create steady {} --disk 16MiB", like("journal"));
    node.until("a node has room", STEP, || trilith(lab, &create))?;
    trilith(lab, "vm snapshot steady first")?;
    fill_to(lab, "old", 38.0)?;
    let mut import = Import::start(lab)?;
    all.check("an import waits", import.waits(lab));
    fill_to(lab, "more", 55.0)?;
    all.check("a disk dies at 55 %", a_dead_disk_is_not_rebuilt(lab));
    all.check("the used space", lists_show_the_used_space(lab));
    all.check("guests fill the pool", vms_pause_and_continue_after_a_deletion(lab));
    all.check("deleting while Ceph is full", the_first_deletion_in_a_full_pool_frees_its_data(lab));
    set_ratios(node, [85.0, 90.0, 95.0])?;
    all.check("the import completes", import.completes_with_more_disks(lab));
    all.check("leftovers", only_leftovers_are_cleaned(lab));
    all.check("no write is lost", runs(lab).and_then(|()| writer::has_lost_nothing(lab, "steady")));
    all.finish()
}

fn like(image: &str) -> String {
    format!("--image {image} --cpus 1 --memory 16MiB --firmware bios --network none")
}

/// The cluster, with a third disk in each node that no rule uses yet.
fn site() -> Result<Lab> {
    let (begin, spec) = (Instant::now(), Spec::sample()?);
    let mut file: yaml::Value = yaml::from_str(&fs::read_to_string(&spec.cluster)?)?;
    file["node_defaults"]["osds"] = rules(3)?;
    file["nodes"].as_sequence_mut().context("no nodes")?.truncate(3);
    let path = NamedTempFile::new()?;
    fs::write(&path, yaml::to_string(&file)?)?;
    let lab = Lab::tied(&Spec { cluster: path.path().to_owned(), ..spec })?;
    for node in lab.nodes() {
        for (number, device) in node.disks().enumerate() {
            let image = node.var().with_file_name(format!("disk{number}.img"));
            File::options().write(true).open(image)?.set_len(u64::from(DISK) << 20)?;
            run(Command::new("losetup").arg("--set-capacity").arg(device))?;
        }
    }
    use_disks(&lab, 2)?;
    start(&lab, &lab.names())?;
    ceph::storage_serves(&lab, &lab.names(), 6)?;
    lab.cluster().make_operator(&["--admin"])?;
    let node = lab.node("n1")?;
    node.shell("ceph osd pool set noautoscale")?;
    node.until("the API takes images", STEP, || add_image(&lab, "journal", &journal::disk()?))?;
    say("the cluster serves", begin);
    Ok(lab)
}

fn rules(count: usize) -> Result<yaml::Value> {
    let rule = |number| format!("{{disk: {{id: lab-osd{number}}}, class: ssd}}");
    Ok(yaml::from_str(&format!("[{}]", (0..count).map(rule).collect::<Vec<_>>().join(", ")))?)
}

fn use_disks(lab: &Lab, count: usize) -> Result<()> {
    let rules = rules(count)?;
    lab.cluster().edit(|file| file["node_defaults"]["osds"] = rules)?;
    lab.deliver()
}

/// The fill of each OSD in per cent.
fn fills(node: &Container<'_>) -> Result<Vec<f64>> {
    let answer = ceph::ask(node, "osd df")?;
    let osds = answer["nodes"].as_array().context("no OSDs")?;
    Ok(osds.iter().filter_map(|osd| osd["utilization"].as_f64()).collect())
}

fn fullest(node: &Container<'_>) -> Result<f64> {
    Ok(fills(node)?.into_iter().fold(0.0, f64::max))
}

/// Fills a new volume, so that the six OSDs have this fill on average.
fn fill_to(lab: &Lab, name: &str, percent: f64) -> Result<()> {
    let (begin, node) = (Instant::now(), lab.node("n1")?);
    let missing = percent - fills(&node)?.iter().sum::<f64>() / 6.0;
    let size = (missing / 100.0 * f64::from(2 * DISK) / 16.0).round() * 16.0;
    trilith(lab, &format!("volume create {name} --size {size}MiB"))?;
    let write = format!("rbd bench --io-type write --io-size 4M --io-threads 4 --io-total {size}M");
    node.shell(&format!("timeout 300 {write} machines/{}", volume(lab, name)?))?;
    say(&format!("{size} MiB are written, the OSDs have {:.0?} %", fills(&node)?), begin);
    Ok(())
}

/// The name of a volume in Ceph.
fn volume(lab: &Lab, name: &str) -> Result<String> {
    let view: VolumeView =
        serde_json::from_str(&trilith(lab, &format!("volume show {name} --json"))?)?;
    Ok(volumes::separate(&view.id))
}

/// Waits until the status has all of these texts, and prints it.
fn status_shows(lab: &Lab, texts: &[&str]) -> Result<()> {
    let status = lab.node("n1")?.until("the status shows it", STEP, || {
        let shown = lab.inside(|| output(&mut lab.cluster().operate(&["status"])?))?;
        let status = String::from_utf8(shown.stdout)?;
        let words = status.split_whitespace().collect::<Vec<_>>().join(" ");
        ensure!(texts.iter().all(|text| words.contains(text)), "{texts:?} in {status}");
        Ok(status)
    })?;
    println!("{status}");
    Ok(())
}

fn runs(lab: &Lab) -> Result<()> {
    let steady = vm(lab, "steady")?;
    ensure!(steady.state == ViewState::Running && steady.problem.is_none(), "{}", steady.step());
    Ok(())
}

/// The import of a file that is larger than the free space.
struct Import {
    program: Child,
    folder: TempDir,
}

impl Import {
    fn start(lab: &Lab) -> Result<Self> {
        let folder = lab.scratch()?;
        let file = folder.path().join("data");
        io::copy(&mut File::open("/dev/urandom")?.take(400 << 20), &mut File::create(&file)?)?;
        let mut command = lab.cluster().operate(&[
            "volume",
            "import",
            "large",
            "--raw",
            &file.to_string_lossy(),
        ])?;
        let log = File::create(folder.path().join("log"))?;
        command.stdout(log.try_clone()?).stderr(log);
        Ok(Self { program: lab.inside(|| Ok(command.spawn()?))?, folder })
    }

    fn log(&self) -> Result<String> {
        Ok(fs::read_to_string(self.folder.path().join("log"))?)
    }

    fn waits(&self, lab: &Lab) -> Result<()> {
        let node = lab.node("n1")?;
        node.until("the import waits", STEP, || {
            let log = self.log()?;
            ensure!(log.contains("waiting for room: the pool machines has no free space"), "{log}");
            Ok(())
        })?;
        println!("{}{:.0?}", trilith(lab, "pool list")?, fills(&node)?);
        runs(lab)
    }

    fn completes_with_more_disks(&mut self, lab: &Lab) -> Result<()> {
        ensure!(self.program.try_wait()?.is_none(), "it has not waited: {}", self.log()?);
        use_disks(lab, 3)?;
        let node = lab.node("n1")?;
        let ended = node.until("the import has ended", 2 * STEP, || {
            self.program.try_wait()?.with_context(|| self.log().unwrap_or_default())
        })?;
        ensure!(ended.success(), "{}", self.log()?);
        let stored =
            node.shell(&format!("rbd export machines/{} - | md5sum", volume(lab, "large")?))?;
        let sent = run(Command::new("md5sum").stdin(File::open(self.folder.path().join("data"))?))?;
        ensure!(stored.trim() == sent.trim(), "the volume differs from the file");
        runs(lab)
    }
}

fn a_dead_disk_is_not_rebuilt(lab: &Lab) -> Result<()> {
    let (monitor, node) = (lab.node("n1")?, lab.node("n3")?);
    status_shows(
        lab,
        &["Ceph could not rebuild a lost disk of n1, n2 and n3", "no room to rebuild"],
    )?;
    let osd = ceph::ask(&monitor, "osd ls-tree n3")?[0].as_u64().context("n3 has no OSD")?;
    let pid = node.main_pid(&format!("ceph-osd@{osd}.service"))?;
    node.shell(&format!("kill -STOP {pid}"))?;
    monitor.shell(&format!("ceph osd down {osd}"))?;
    let held = status_shows(lab, &[&format!("Ceph does not rebuild osd.{osd}")]);
    monitor.shell("ceph config set mon mon_osd_down_out_interval 1")?;
    // Nothing shows that Ceph has decided against it. The monitors look every five seconds.
    thread::sleep(Duration::from_secs(15));
    let (map, ran) = (ceph::ask(&monitor, "status")?["osdmap"].take(), runs(lab));
    monitor.shell("ceph config set mon mon_osd_down_out_interval 600")?;
    node.shell(&format!("kill -CONT {pid}"))?;
    held.and(ran)?;
    ensure!(map["num_up_osds"] == 5 && map["num_in_osds"] == 6, "{map}");
    monitor.until("the flag is gone", STEP, || {
        monitor.shell("ceph osd dump >/tmp/map && ! grep noout /tmp/map")
    })?;
    Ok(())
}

fn usage(lab: &Lab) -> Result<Usage> {
    Ok(serde_json::from_str(&trilith(lab, "pool usage --json")?)?)
}

fn lists_show_the_used_space(lab: &Lab) -> Result<()> {
    let old: VolumeView = serde_json::from_str(&trilith(lab, "volume show old --json")?)?;
    let steady = vm(lab, "steady")?;
    lab.node("n1")?.until("all are measured", STEP, || {
        let usage = usage(lab)?;
        let used = usage.find(ConsumerKind::Volume, old.id.as_str()).map(|it| it.used);
        let kept = usage
            .find(ConsumerKind::Vm, steady.id.as_str())
            .and_then(|it| it.snapshots.get("first"));
        ensure!(used == Some(old.size) && kept == Some(&(4 << 20)), "{usage:?}");
        Ok(())
    })?;
    for line in ["vm list", "volume list", "vm snapshots steady", "pool usage"] {
        let list = trilith(lab, line)?;
        ensure!(list.lines().next().is_some_and(|head| head.contains("used")), "{list}");
        println!("{list}");
    }
    Ok(())
}

/// Sets the ratios `nearfull`, `backfillfull` and `full`, in per cent.
fn set_ratios(node: &Container<'_>, percents: [f64; 3]) -> Result<()> {
    let each = ["nearfull", "backfillfull", "full"].into_iter().zip(percents);
    let lines: Vec<String> =
        each.map(|(name, it)| format!("ceph osd set-{name}-ratio {:.3}", it / 100.0)).collect();
    node.shell(&lines.join(" && ")).map(drop)
}

/// The ratios are lowered, so that the guest need not write gigabytes. The log of an OSD grows by some per cent of
/// such a small disk, and no deletion frees that. So the guest has more data on a second disk.
fn vms_pause_and_continue_after_a_deletion(lab: &Lab) -> Result<()> {
    let node = lab.node("n1")?;
    let before = fullest(&node)?;
    trilith(
        lab,
        &format!("vm create greedy {} --disk 1GiB --disk 320MiB --stopped", like("greedy")),
    )?;
    let second = volumes::disk(&vm(lab, "greedy")?.id, 1);
    node.shell(&format!(
        "timeout 120 rbd bench --io-type write --io-size 4M --io-total 320M machines/{second}"
    ))?;
    let fill = node.until("the OSDs report the data", STEP, || {
        Some(fullest(&node)?).filter(|it| *it > before + 6.0).context("they are as empty as before")
    })?;
    set_ratios(&node, [fill - 5.0, fill, fill + 6.0])?;
    trilith(lab, "vm start greedy")?;
    node.until("both VMs are paused", 2 * STEP, || {
        for vm in [vm(lab, "steady")?, vm(lab, "greedy")?] {
            let has_reason = vm.problem.as_ref().is_some_and(|it| it.contains("is full"));
            ensure!(
                vm.state == ViewState::Paused && has_reason,
                "{} at {:?}",
                vm.step(),
                fills(&node)?
            );
        }
        Ok(())
    })?;
    println!("paused at {:.1} % of {:.1} %", fullest(&node)?, fill + 6.0);
    let shown = status_shows(lab, &["the pool machines is full", "the largest: volume old"]);
    trilith(lab, "vm delete --yes --purge greedy")?;
    let continued = node.until("the other VM continues", STEP, || runs(lab));
    println!("afterwards at {:.1} %", fullest(&node)?);
    continued.and(shown)
}

fn the_first_deletion_in_a_full_pool_frees_its_data(lab: &Lab) -> Result<()> {
    let node = lab.node("n1")?;
    let (name, fill) = (volume(lab, "more")?, fullest(&node)?);
    // A pool lacks this object until its first deletion.
    node.shell("rados --pool machines rm rbd_trash")?;
    set_ratios(&node, [fill - 6.0, fill - 5.0, fill - 4.0])?;
    node.until("Ceph stops all writes", STEP, || {
        node.shell("ceph osd pool ls detail | grep machines | grep -w full")
    })?;
    trilith(lab, "volume delete --yes --purge more")?;
    node.until("the data is gone", STEP, || {
        ensure!(!node.shell("rbd ls machines")?.contains(&name), "Ceph still has it");
        ensure!(fullest(&node)? < fill - 7.0, "{:?}", fills(&node)?);
        runs(lab)
    })
}

fn only_leftovers_are_cleaned(lab: &Lab) -> Result<()> {
    status_shows(lab, &["the disks of a VM without a record"])?;
    let node = lab.node("n1")?;
    let before = node.shell("rbd ls machines")?;
    super::refused(lab, "pool clean", "--yes")?;
    node.until("this coordinator has found it too", STEP, || {
        let shown = trilith(lab, "pool clean --yes")?;
        ensure!(shown.contains(STRAY), "{shown}");
        Ok(())
    })?;
    let after = node.shell("rbd ls machines")?;
    ensure!(after.lines().eq(before.lines().filter(|it| !it.starts_with(STRAY))), "{after}");
    Ok(())
}
