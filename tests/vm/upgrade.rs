//! Tests upgrades of a node with Secure Boot: A → B → A → C, so that the last step also skips a release. Then tests
//! requests that the node must refuse.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use trilith_lifecycle::update::peers::{RELEASES, SOCKET};
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::laid::{lay, stick};
use trilith_tests::machine::{Bus, Content, Disk, Hardware};
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_tests::operator::{Operator, version};
use trilith_tests::server::Server;
use trilith_tests::trip::Trip;
use trilith_tests::upgrade::{self, Absence, Request};
use trilith_types::version::Version;

use crate::encrypted_var::hypervisor;
use crate::faults::{checks_signatures, has_the_releases_loader, next_image};
use crate::install::{SIZE, TARGET, identity, the_firmware_starts_it_four_times};
use crate::site;

/// The memory limit of the updater in bytes.
const MEMORY: u64 = 200 << 20;

/// The folder on the node for releases from a USB stick.
const STICK: &str = "/run/media/trilith/releases";

#[test]
fn a_node_upgrades_downgrades_and_skips_a_release() -> Result<()> {
    let network = Network::isolate()?;
    let images = [site::image()?, artifact::image()?, next_image()?];
    let operator = Operator::kept_for_three([&images[0], &images[1], &images[2]])?;
    let [a, b, c] = [version(&images[0])?, version(&images[1])?, version(&images[2])?];
    let cluster = hypervisor()?;
    let node = installed(&network, &cluster, &operator, &images[0])?;
    let server = Server::start(&operator.releases(), "10.10.0.254".parse()?)?;
    let absence = Absence::watch(node.address()?)?;
    let mut trip = Trip { node, operator: &operator, server: &server, absence };
    trip.node.ssh("echo kept > /var/lib/kept && sync")?;
    let before = identity(&trip.node)?;

    let request = trip.request(&b)?;
    let staged = trip.stage(&request)?;
    eprintln!("{a} to {b}: {staged}");
    ensure!(staged.memory <= MEMORY, "the updater has needed {} bytes", staged.memory);
    let plain = trip.reboot()?;
    ensure!(upgrade::running(&trip.node)? == a.as_str(), "staging has changed what boots next");
    eprintln!("a plain reboot: unreachable for {:.1} s", plain.as_secs_f64());
    let away = upgraded(&mut trip, &request, &before)?;
    let ratio = away / plain.as_secs_f64();
    eprintln!("  upgrade : plain reboot = {ratio:.2} (at most 1.2)");
    has_the_releases_loader(&trip.node, &operator, &b)?;

    its_slots_are_there_for_others(&trip, [&a, &b])?;

    refused_without_being_told(&trip, &a)?;
    // The release is still in the other slot, so nothing is downloaded.
    let back = Request { back: true, ..trip.request(&a)? };
    upgraded(&mut trip, &back, &before)?;
    has_the_releases_loader(&trip.node, &operator, &b)?;
    // Skips a release and uses a stick, like a node without access to a web server.
    let request = Request { source: STICK.into(), ..trip.request(&c)? };
    let staged = trip.stage(&request)?;
    eprintln!("{a} to {c}, from a stick: {staged}");
    ensure!(staged.fetched == 0, "it has asked the web server");
    upgraded(&mut trip, &request, &before)?;
    nobody_else_gives_releases(&trip, &b)
}

/// A node with this release installed, whose firmware enrolls the operator's keys at the first boot.
fn installed<'a>(
    network: &Network,
    cluster: &'a Cluster,
    operator: &Operator,
    image: &Path,
) -> Result<Node<'a>> {
    let mut spec = Node::spec(network, cluster, 1)?;
    spec.secure_boot = true;
    let releases = operator.releases().with_file_name("stick.raw");
    stick(&releases, &operator.releases())?;
    let stick = Disk::new("STICK", Bus::Usb, Content::Fixed(releases));
    spec.disks = vec![Disk::empty(TARGET, Bus::Virtio, SIZE), stick];
    spec.bundle = Some(cluster.bundle(1)?);
    let hardware = Hardware::assemble(spec)?;
    lay(&hardware.file(TARGET)?, operator, image, true)?;
    let node = Node::switch_on(hardware, cluster, 1)?;
    node.wait_booted()?;
    the_firmware_starts_it_four_times(&node)?;
    ensure!(checks_signatures(&node)?, "Secure Boot is off");
    Ok(node)
}

/// Activates a staged release. Returns the seconds for which the node was unreachable.
fn upgraded(trip: &mut Trip<'_>, request: &Request<'_>, before: &str) -> Result<f64> {
    let (ended, away) = trip.activate(request)?;
    let (version, away) = (request.version, away.as_secs_f64());
    ensure!(ended.why(version).is_none(), "it has failed: {ended}");
    let now = identity(&trip.node)?;
    ensure!(now == before, "it is another one now:\n{now}");
    ensure!(trip.node.ssh("cat /var/lib/kept")? == "kept\n");
    ensure!(checks_signatures(&trip.node)?, "Secure Boot is off");
    eprintln!("{version} has passed its health check; the node was unreachable for {away:.1} s");
    Ok(away)
}

/// The program that shares releases with other nodes can read both slots, and no other partition.
fn its_slots_are_there_for_others(trip: &Trip<'_>, held: [&Version; 2]) -> Result<()> {
    let ask = |path: &str, range: &str| {
        let request =
            format!("GET {path} HTTP/1.1\\r\\nHost: x\\r\\n{range}Connection: close\\r\\n\\r\\n");
        let program = format!(
            "import socket, sys; s = socket.socket(socket.AF_UNIX); s.connect(\"{SOCKET}\"); \
             s.sendall(b\"{request}\"); sys.stdout.buffer.write(s.makefile(\"rb\").read().partition(b\"\\r\\n\\r\\n\")[2])"
        );
        format!("python3 -c '{program}'")
    };
    let shown = trip.node.ssh(&ask(RELEASES, ""))?;
    for version in held {
        let hash = trip.operator.manifest(version)?.root_hash;
        ensure!(shown.contains(&hash.to_string()), "{version} is not given: {shown}");
        let device = format!("/dev/disk/by-partuuid/{}", hash.data());
        let mode = trip.node.ssh(&format!("stat --dereference --format %U:%G:%a {device}"))?;
        ensure!(mode.trim() == "root:trilith-share:640", "{version}: {mode}");
        let given = ask(&format!("{RELEASES}/{hash}/root"), "Range: bytes=4096-8191\\r\\n");
        let read = format!("dd if={device} bs=4096 skip=1 count=1 status=none");
        let sums = trip.node.ssh(&format!("{given} | sha256sum; {read} | sha256sum"))?;
        let mut sums = sums.lines();
        ensure!(sums.next() == sums.next(), "{version}: what is given is not what is there");
    }
    let groups = trip.node.ssh("stat --format %G /dev/vda* | sort | uniq --count")?;
    let given = groups.lines().find(|line| line.contains("trilith-share"));
    ensure!(given.is_some_and(|line| line.trim().starts_with("4 ")), "{groups}");
    Ok(())
}

/// Refuses an older release, unless the request allows a downgrade.
fn refused_without_being_told(trip: &Trip<'_>, older: &Version) -> Result<()> {
    upgrade::request(&trip.node, &trip.request(older)?)?;
    let why = upgrade::wait_refused(&trip.node, older, "this is no upgrade")?;
    eprintln!("refused: {why}");
    upgrade::withdraw(&trip.node)
}

/// Refuses metadata that has expired, is older than the last accepted metadata, or is signed by a replaced key.
fn nobody_else_gives_releases(trip: &Trip<'_>, requested: &Version) -> Result<()> {
    // Only a node with a synchronized clock refuses expired metadata, and this network has no time server.
    trip.node.ssh("chronyc local stratum 10")?;
    let before = upgrade::look(&trip.node)?;
    let expired = trip.operator.twin()?;
    expired.refresh(0)?;
    is_refused(trip, &expired, requested, "expired")?;

    // Once the node has accepted newer metadata, it refuses all older metadata.
    let (newer, none) = (trip.operator.twin()?, "99".parse()?);
    newer.refresh(30)?;
    newer.refresh(30)?;
    is_refused(trip, &newer, &none, "does not have this release")?;
    is_refused(trip, trip.operator, requested, "previously fetched version")?;

    // Metadata signed by a stolen key is refused if that key has been replaced.
    let (replaced, stolen) = (newer.twin()?, newer.twin()?);
    replaced.rotate("timestamp")?;
    replaced.refresh(30)?;
    stolen.refresh(30)?;
    let root = "metadata/2.root.json";
    fs::copy(replaced.releases().join(root), stolen.releases().join(root))?;
    is_refused(trip, &stolen, requested, "ignature threshold")?;
    let after = upgrade::look(&trip.node)?;
    ensure!(after == before, "something has changed: {before}, and now {after}");
    Ok(())
}

/// Checks that a request for a release from this folder is refused with this text.
fn is_refused(trip: &Trip<'_>, releases: &Operator, version: &Version, words: &str) -> Result<()> {
    trip.server.serve(&releases.releases());
    upgrade::request(&trip.node, &Request { back: true, ..trip.request(version)? })?;
    let why = upgrade::wait_refused(&trip.node, version, words)?;
    eprintln!("refused: {why}");
    upgrade::withdraw(&trip.node)
}
