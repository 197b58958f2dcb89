//! Tests the shutdown of the whole cluster: on command, and after a power failure that a real NUT reports.

use std::fs::{self, File};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use trilith_cluster::problems::Cause;
use trilith_cluster::shutdown::site::Phase;
use trilith_cluster::shutdown::ups::Supply;
use trilith_cluster::vms::api::ViewState;
use trilith_tests::artifact;
use trilith_tests::command::{output, run};
use trilith_tests::failover::{ready, state};
use trilith_tests::lab::Lab;
use trilith_tests::program::Program;
use trilith_tests::quorums::{PATIENCE, ceph, start};
use trilith_types::yaml;

use super::debian::Login;
use super::orderly::{MARK, SLOW, goes_off};
use super::power::apply;
use super::{LIKE, cluster, process, trilith, vm};
use crate::monitoring::overview;
use crate::say;

/// `dummy-ups` switches nothing. It carries out `driver.reload`, and offers and refuses `load.off`.
const SERVER: &str =
    "{server: {address: 10.30.0.254, user: trilith, secret: ups}, command: driver.reload}";
const ATTACHED: &str =
    "{attached: {node: 2, driver: dummy-ups, options: {port: /var/ups.dev}}, command: load.off}";
const PASSWORD: &str = "a \"long\" one";
/// The VMs with the boot sector, in the order of their starts.
const VMS: [&str; 2] = ["first", "last"];

#[test]
fn a_site_goes_off_on_command_and_follows_an_attached_ups() -> Result<()> {
    let lab = &site()?;
    an_attached_ups_is_watched(lab)?;
    trilith(lab, "vm set last --shutdown-timeout 10m")?;
    trilith(lab, "cluster shutdown --yes --detach")?;
    until(lab, "last is asked", || is(lab, "last", ViewState::Stopping))?;
    is(lab, "first", ViewState::Running)?;
    trilith(lab, "cluster shutdown --cancel")?;
    trilith(lab, "vm set last --shutdown-timeout 2s")?;
    trilith(lab, "vm restart last --timeout 2s")?;
    run_again(lab)?;
    a_vm_that_is_kept_off_raises_no_alert(lab)?;

    let since = Instant::now();
    let mut command = lab.cluster().operate(&["cluster", "shutdown", "--yes"])?;
    let result = lab.inside(|| output(&mut command))?;
    let progress = String::from_utf8_lossy(&result.stderr);
    println!("{progress}");
    let place = |text: &str| progress.find(text).with_context(|| format!("{text:?} is missing"));
    ensure!(result.status.success() && place("down: last\n")? < place("down: first\n")?);
    lab.names().into_iter().try_for_each(|name| goes_off(lab, name))?;
    say("the site is off", since);

    start(lab, &["n1", "n2", "n3"])?;
    until(lab, "the cluster waits for n4", || {
        let it = state(lab)?.shutdown.context("there is no shutdown")?;
        ensure!(it.phase == Phase::Return && it.missing.len() == 1, "{it:?}");
        Ok(())
    })?;
    start(lab, &["n4"])?;
    run_again(lab)?;
    ensure!(vm(lab, "last")?.node.is_some_and(|it| it.as_str() == "n4"), "last has left n4");
    is(lab, "idle", ViewState::Off)?;
    osds_return_when_all_are_marked_down(lab)
}

/// The end of a shutdown marks all OSDs down. Once they have settled, no peer tells them about it.
fn osds_return_when_all_are_marked_down(lab: &Lab) -> Result<()> {
    let node = lab.node("n1")?;
    let since = Instant::now();
    node.shell("ceph osd down $(ceph osd ls)")?;
    node.until("all OSDs are up again", Duration::from_mins(1), || {
        let map = &ceph::ask(&node, "status")?["osdmap"];
        ensure!(map["num_up_osds"] == map["num_osds"], "{map}");
        Ok(())
    })?;
    say("the OSDs are up again", since);
    Ok(())
}

#[test]
fn a_site_outlasts_power_failures_with_a_nut_server() -> Result<()> {
    let lab = &site()?;
    let nut = Nut::start(lab)?;
    name_ups(lab, SERVER)?;
    fs::write(nut.folder.path().join("password"), PASSWORD)?;
    run(lab.cluster().set_secret("ups")?.stdin(File::open(nut.folder.path().join("password"))?))?;
    apply(lab)?;
    supply_is(lab, Supply::Mains)?;

    nut.report("OL RB", 3000)?;
    until(lab, "the worn battery is a problem", || {
        let all = overview(lab, "n1")?.attention;
        ensure!(all.iter().any(|it| it.text.contains("worn battery")), "{all:?}");
        Ok(())
    })?;
    nut.report("OB", 3000)?;
    supply_is(lab, Supply::Battery)?;
    ensure!(state(lab)?.shutdown.is_none(), "the battery is enough");
    trilith(lab, "vm set last --shutdown-timeout 1m")?;
    nut.report("OB", 182)?;
    until(lab, "last is asked", || is(lab, "last", ViewState::Stopping))?;
    nut.report("OL", 182)?;
    until(lab, "last has restarted", || is(lab, "last", ViewState::Running))?;
    run_again(lab)?;
    trilith(lab, "vm set last --shutdown-timeout 2s")?;
    println!("mains power has ended the shutdown");

    let (_dhcp, login) = debian(lab, &nut.folder)?;
    login.run(MARK)?;
    let (since, primary) = (Instant::now(), state(lab)?.primary.context("there is no primary")?);
    nut.report("OB LB", 100)?;
    until(lab, "Debian is asked", || is(lab, "debian", ViewState::Stopping))?;
    lab.kill(primary.as_str())?;
    nut.server.until_within("did driver.reload", SLOW)?;
    say("the UPS is told to switch off", since);
    nut.report("OL LB", 100)?;
    lab.names().into_iter().try_for_each(|name| goes_off(lab, name))?;
    say("the site is off", since);

    start(lab, &lab.names())?;
    until(lab, "the VMs wait for the battery", || {
        ensure!(state(lab)?.shutdown.is_some_and(|it| it.phase == Phase::Charging));
        Ok(())
    })?;
    nut.report("OL", 3000)?;
    run_again(lab)?;
    lab.node("n1")?.until("Debian has booted", SLOW, || login.run("true"))?;
    login.expect("grep --count orderly /var/ends", "1")?;
    let log = login.run("sudo journalctl --boot")?.to_lowercase();
    let is_recovery =
        |line: &&str| line.contains("recovering journal") || line.contains("recovery complete");
    let recovery = log.lines().find(is_recovery);
    ensure!(recovery.is_none(), "the VM had lost its power: {recovery:?}");
    Ok(())
}

/// `upsd` and `dummy-ups` of the image, on the lab's own address.
struct Nut {
    folder: TempDir,
    server: Program,
}

/// The file that `dummy-ups` reads again and again.
fn device(status: &str, runtime: u32) -> String {
    format!("battery.charge: 80\nbattery.runtime: {runtime}\nups.status: {status}\n")
}

impl Nut {
    fn start(lab: &Lab) -> Result<Self> {
        let folder = lab.scratch()?;
        let password = PASSWORD.replace('"', "\\\"");
        for (name, text) in [
            (
                "ups.conf",
                "[ups]\ndriver = dummy-ups\nport = /mnt/ups.dev\nmode = dummy-loop\n".to_owned(),
            ),
            ("upsd.conf", "LISTEN 10.30.0.254\n".to_owned()),
            (
                "upsd.users",
                format!("[trilith]\npassword = \"{password}\"\ninstcmds = driver.reload\n"),
            ),
            ("ups.dev", device("OL", 3000)),
        ] {
            fs::write(folder.path().join(name), text)?;
        }
        let script = "export NUT_CONFPATH=/mnt NUT_STATEPATH=/tmp NUT_ALTPIDPATH=/tmp; \
                      setpriv --pdeathsig KILL /usr/lib/nut/dummy-ups -a ups -F -u root & \
                      exec /usr/lib/nut/upsd -F -u root";
        let server = Program::start(lab.in_image("sh", folder.path()).args(["-c", script]))?;
        Ok(Self { folder, server })
    }

    fn report(&self, status: &str, runtime: u32) -> Result<()> {
        Ok(fs::write(self.folder.path().join("ups.dev"), device(status, runtime))?)
    }
}

fn site() -> Result<Lab> {
    let lab = cluster()?;
    ready(&lab)?;
    let small = format!("{LIKE} --shutdown-timeout 2s --on n4");
    trilith(&lab, &format!("vm create first {small} --start-class 1"))?;
    trilith(&lab, &format!("vm create last {small} --start-class 8"))?;
    trilith(&lab, &format!("vm create idle {LIKE} --stopped"))?;
    Ok(lab)
}

fn debian<'a>(lab: &'a Lab, folder: &TempDir) -> Result<(Program, Login<'a>)> {
    let mut dhcp = lab.outside("dnsmasq");
    dhcp.args(["--no-daemon", "--conf-file=/dev/null", "--port=0", "--leasefile-ro"]);
    let dhcp = Program::start(dhcp.arg("--dhcp-range=10.30.0.100,10.30.0.199"))?;
    let key = folder.path().join("key");
    run(Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(&key))?;
    let image = artifact::target().join("guests/debian-13.qcow2");
    trilith(lab, &format!("image add debian-13 {}", image.display()))?;
    let options = "--image debian-13 --cpus 1 --memory 1GiB --disk 4GiB --shutdown-timeout 5m";
    trilith(lab, &format!("vm create debian {options} --on n4 --ssh-key {}.pub", key.display()))?;
    Ok((dhcp, Login::wait(lab, "debian", key)?))
}

fn an_attached_ups_is_watched(lab: &Lab) -> Result<()> {
    let node = lab.node("n2")?;
    name_ups(lab, ATTACHED)?;
    apply(lab)?;
    supply_is(lab, Supply::Unknown)?;
    fs::write(node.var().join("ups.dev"), device("OL", 3000))?;
    supply_is(lab, Supply::Mains)?;
    node.shell("systemctl restart trilith-controller")?;
    fs::write(node.var().join("ups.dev"), device("OB LB", 100))?;
    until(lab, "the driver refuses the command", || {
        let it = state(lab)?.ups.and_then(|it| it.problem).unwrap_or_default();
        ensure!(it.contains("load.off has failed"), "{it}");
        Ok(())
    })?;
    ensure!(lab.nodes().all(|it| it.is_on()), "a node has gone off");
    let used: u64 = node.property("trilith-ups", "CPUUsageNSec")?.parse()?;
    ensure!(used < 5_000_000_000, "the driver has used {used} ns of a CPU");
    fs::write(node.var().join("ups.dev"), device("OL", 3000))?;
    node.until("the shutdown is over", Duration::from_mins(6), || {
        state(lab)?.shutdown.is_none().then_some(()).context("it lasts")
    })?;
    run_again(lab)
}

fn name_ups(lab: &Lab, section: &str) -> Result<()> {
    let section = yaml::from_str(section)?;
    lab.cluster().edit(|file| file["ups"] = section)
}

fn until(lab: &Lab, what: &str, holds: impl FnMut() -> Result<()>) -> Result<()> {
    lab.node("n4")?.until(what, PATIENCE, holds)
}

fn supply_is(lab: &Lab, supply: Supply) -> Result<()> {
    until(lab, &format!("the supply is {supply:?}"), || {
        let ups = state(lab)?.ups;
        ensure!(ups.as_ref().is_some_and(|it| it.supply == supply), "{ups:?}");
        Ok(())
    })
}

fn is(lab: &Lab, name: &str, state: ViewState) -> Result<()> {
    let vm = vm(lab, name)?;
    ensure!(vm.state == state, "{vm:?}");
    Ok(())
}

/// One VM is off while the other one takes minutes to shut down.
fn a_vm_that_is_kept_off_raises_no_alert(lab: &Lab) -> Result<()> {
    trilith(lab, "vm set first --shutdown-timeout 10m")?;
    trilith(lab, "cluster shutdown --yes --detach")?;
    until(lab, "the overview has the VM that is off, and expects that", || {
        let all = overview(lab, "n1")?.attention;
        let is_off = all.iter().any(|it| it.id == "vm-last");
        ensure!(is_off && all.iter().all(|it| it.cause != Cause::Vm || it.expected), "{all:?}");
        is(lab, "first", ViewState::Stopping)
    })?;
    trilith(lab, "cluster shutdown --cancel")?;
    trilith(lab, "vm set first --shutdown-timeout 2s")?;
    trilith(lab, "vm restart first --timeout 2s")?;
    run_again(lab)
}

/// Waits until the shutdown is over and the VMs run.
fn run_again(lab: &Lab) -> Result<()> {
    let since = Instant::now();
    until(lab, "the VMs run", || {
        let all = state(lab)?;
        ensure!(all.shutdown.is_none() && all.fences.is_empty(), "{all:?}");
        for name in VMS {
            is(lab, name, ViewState::Running)?;
            process(lab, &vm(lab, name)?)?;
        }
        Ok(())
    })?;
    say("the VMs run again", since);
    Ok(())
}
