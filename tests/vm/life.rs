//! Tests the life of one server: a stick installs it, it is upgraded, and it falls back from a release that does not
//! boot. All releases are derived from the one image.

use std::{fs, thread};

use anyhow::{Context as _, Result, anyhow, ensure};
use trilith_tests::cluster::Cluster;
use trilith_tests::machine::{Bus, Disk, Hardware};
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_tests::operator::Operator;
use trilith_tests::scenarios::Scenarios;
use trilith_tests::server::Server;
use trilith_tests::slim::Slim;
use trilith_tests::trip::Trip;
use trilith_tests::uki::Uki;
use trilith_tests::upgrade::{self, Absence};
use trilith_types::status::trial::{NO_REASON, TrialState};
use trilith_types::version::Version;

use crate::faults::has_the_releases_loader;
use crate::install::{
    SIZE, TARGET, cluster, identity, runs_from, the_firmware_starts_it_four_times, wait_installed,
};

/// The versions of the installed release, the good one and the bad one.
const FIRST: &str = "2999.1.1-1";
const GOOD: &str = "2999.1.1-2";
const BAD: &str = "2999.1.1-3";
/// The address of the web servers: the node's gateway.
const GATEWAY: &str = "10.10.0.254";

/// The units that do nothing here. An upgrade of a single node needs none of them.
const IDLE: [&str; 11] = [
    "apparmor.service",
    "frr.service",
    "libvirtd.service",
    "trilith-api.service",
    "trilith-apparmor.service",
    "trilith-controller.service",
    "trilith-keeper.service",
    "trilith-monitor.service",
    "trilith-network.service",
    "trilith-responder.service",
    "trilith-shutdown.service",
];
/// The drop-in for such a unit. It also does nothing at a shutdown, which would wait for the other idle units.
const NOTHING: &str = "[Service]\nType=simple\nWatchdogSec=0\nPIDFile=\nExecStartPre=\nExecStartPost=\n\
    ExecStart=\nExecStart=sleep infinity\nExecReload=\nExecReload=true\nExecStop=\nExecStopPost=\n";

/// The last step of a test.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Until {
    Upgrade,
    Fallback,
}

/// CI runs this test, so it leaves out the two boots of the fallback.
#[test]
fn a_server_is_installed_and_upgraded() -> Result<()> {
    live(Until::Upgrade)
}

#[test]
fn an_upgraded_server_falls_back() -> Result<()> {
    live(Until::Fallback)
}

fn live(until: Until) -> Result<()> {
    let mut all = Scenarios::start();
    let network = Network::isolate()?;
    let cluster = cluster()?;
    // Node 1 is only a hypervisor, so it starts no service of a quorum.
    cluster.edit(|file| file["coordinators"] = vec![2].into())?;
    let operator = Operator::new()?;
    let first = Slim::derive(operator.folder(), FIRST)?;
    let mut node = Node::switch_on(with_stick(&network, &cluster, &first)?, &cluster, 1)?;
    // Both take minutes, and the emulated server uses only one core.
    let (installed, good) = thread::scope(|scope| {
        let good = scope.spawn(|| release_both(&operator, &first));
        (wait_installed(&mut node), good.join())
    });
    all.require("a stick installs the node", installed)?;
    let good = good.map_err(|_| anyhow!("a panic"))?.context("cannot sign the two releases")?;
    let mut hardware = node.kill();
    hardware.pull("MEDIUM")?;
    let node = Node::switch_on(hardware, &cluster, 1)?;
    all.require("it boots without the stick", node.wait_booted())?;
    all.check("it runs from its disk", runs_from(&node, "vda"));
    all.check("the firmware has its boot entries", the_firmware_starts_it_four_times(&node));
    node.ssh("echo kept > /var/lib/kept")?;
    let before = identity(&node)?;

    let server = Server::start(&operator.releases(), GATEWAY.parse()?)?;
    let absence = Absence::watch(node.address()?)?;
    let mut trip = Trip { node, operator: &operator, server: &server, absence };
    all.require("a release is staged in the other slot", stage(&trip, &good.version))?;
    all.require("the health check keeps it", activate(&mut trip, &good.version))?;
    let node = &mut trip.node;
    all.check("its boot had a time limit", was_on_trial(node));
    all.check("it has its boot loader", has_the_releases_loader(node, &operator, &good.version));
    all.check("the upgrade has kept identity and data", is_the_same(node, &before));
    if until == Until::Upgrade {
        return all.finish();
    }

    all.require("a bad release falls back", fall_back(node, &operator, &good))?;
    all.check("a kept release boots without a time limit", is_not_on_trial(node));
    all.check("the fallback has kept identity and data", is_the_same(node, &before));
    all.check("the bad release is not tried again", is_refused(&trip));
    all.finish()
}

/// Derives the good build, and publishes it after the first one.
fn release_both(operator: &Operator, first: &Slim) -> Result<Slim> {
    let good = Slim::derive(operator.folder(), GOOD)?;
    operator.release_all(&[&first.image, &good.image])?;
    Ok(good)
}

/// The server with an empty disk, and a stick with this build.
fn with_stick(network: &Network, cluster: &Cluster, build: &Slim) -> Result<Hardware> {
    let mut spec = Node::spec(network, cluster, 1)?;
    spec.disks = vec![
        Disk::medium(build.with_slot(|image| cluster.medium(image))?, Bus::Usb),
        Disk::empty(TARGET, Bus::Virtio, SIZE),
    ];
    spec.drop_ins = IDLE.map(|it| (it, NOTHING)).into();
    // An emulated processor does not speculate.
    spec.kernel_argument = Some("mitigations=off");
    Hardware::assemble(spec)
}

fn stage(trip: &Trip<'_>, version: &Version) -> Result<()> {
    eprintln!("{version}: {}", trip.stage(&trip.request(version)?)?);
    let data = trip.operator.manifest(version)?.root_hash.data();
    let slot = trip.node.ssh(&format!("readlink -f /dev/disk/by-partuuid/{data}"))?;
    ensure!(slot == "/dev/vda4\n", "its root is in {slot}");
    Ok(())
}

fn activate(trip: &mut Trip<'_>, version: &Version) -> Result<()> {
    let request = trip.request(version)?;
    let (ended, away) = trip.activate(&request)?;
    eprintln!("{ended}; the node was unreachable for {} s", away.as_secs());
    let hash = trip.operator.manifest(version)?.root_hash.to_string();
    ensure!(ended.root == hash && ended.failed.is_empty(), "{ended}, with the root {}", ended.root);
    let proven = trip.node.wait_status("the status shows the result", |status| {
        status.trial.as_ref().is_some_and(|said| said.stand == TrialState::Proven)
    });
    proven.map(drop)
}

/// Activates a UKI without an initrd, whose kernel panics within seconds. As in the fault matrix, this bypasses the
/// updater: it would write a whole slot again, and give the release three tries.
fn fall_back(node: &mut Node<'_>, operator: &Operator, running: &Slim) -> Result<()> {
    let bad: Version = BAD.parse()?;
    let mut uki = Uki::parse(&fs::read(running.path("efi"))?)?;
    uki.set_version(&bad)?;
    uki.remove_initrds();
    let folder = operator.at("bad");
    fs::create_dir(&folder)?;
    operator.sign(&uki.build(&folder, "bad.efi")?)?;
    let server = Server::start(&folder, GATEWAY.parse()?)?;
    upgrade::activate_unchecked(node, &bad, Some(server.url() + "/bad.efi"), 1, 900)?;
    let mark = node.console().mark();
    node.reboot()?;
    let ended = upgrade::wait_rest(node, [&running.version, &running.version])?;
    eprintln!("{ended}");
    ensure!(node.console().since(mark).contains("Kernel panic"), "{bad} has not booted");
    ensure!(ended.systems.contains(&format!("{}+0-1.efi", bad.label())), "its try is not counted");
    let log = node.ssh("journalctl -b -o short-monotonic -u trilith-health-check.service")?;
    eprint!("{log}");
    let why = ended.why(&bad).context("the node does not know that the release has failed")?;
    ensure!(why == NO_REASON, "{why}");
    Ok(())
}

fn is_refused(trip: &Trip<'_>) -> Result<()> {
    let bad: Version = BAD.parse()?;
    upgrade::request(&trip.node, &trip.request(&bad)?)?;
    upgrade::wait_refused(&trip.node, &bad, "it failed on this node").map(drop)
}

fn is_the_same(node: &Node<'_>, before: &str) -> Result<()> {
    let now = identity(node)?;
    ensure!(now == before, "before:\n{before}now:\n{now}");
    node.ssh("grep -x kept /var/lib/kept").map(drop)
}

fn was_on_trial(node: &Node<'_>) -> Result<()> {
    has(node, "multi-user.target", "JobTimeoutUSec", "15min")?;
    has(node, "trilith-health-check.service", "FailureAction", "reboot")?;
    has(node, "boot-complete.target", "ActiveState", "active")
}

fn is_not_on_trial(node: &Node<'_>) -> Result<()> {
    has(node, "multi-user.target", "JobTimeoutUSec", "infinity")?;
    has(node, "trilith-health-check.service", "FailureAction", "none")
}

/// Checks a property of a unit.
fn has(node: &Node<'_>, unit: &str, name: &str, expected: &str) -> Result<()> {
    let value = node.ssh(&format!("systemctl show --value --property={name} {unit}"))?;
    ensure!(value.trim() == expected, "{name} of {unit} is {value}");
    Ok(())
}
