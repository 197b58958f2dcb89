//! Tests `trilith netboot` with a real dnsmasq, and `trilith-netboot` in another namespace as the booting server: it
//! gets an address and the URL by DHCP, downloads and verifies the release, and gets its bundle after the operator's
//! approval.

use std::fs;
use std::io::{Read as _, Write as _};
use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use trilith_config::bundle::Bundle;
use trilith_tests::artifact::{self, program};
use trilith_tests::cluster::Cluster;
use trilith_tests::command::sh;
use trilith_tests::network::{Neighbour, Network};
use trilith_tests::program::{PATIENCE, Program};
use trilith_tests::release;

/// The network of the netboot server and of the booting server, joined by a cable.
pub(crate) struct Bench {
    network: Network,
    pub(crate) machine: Neighbour,
    cluster: Cluster,
    folder: TempDir,
    disk: Vec<u8>,
}

impl Bench {
    pub(crate) fn new() -> Result<Self> {
        let network = Network::isolate()?;
        let machine = Neighbour::new()?;
        sh("ip link add server type veth peer name nic address 52:54:00:00:01:00")?;
        sh("ip address add 10.9.0.1/24 dev server")?;
        sh("ip link set server up")?;
        machine.take("nic")?;
        let cluster = Cluster::sample(&artifact::cluster("homelab.yaml"))?;
        let folder = TempDir::new()?;
        let image = folder.path().join("image");
        fs::create_dir(&image)?;
        let disk = release::small(&image)?;
        fs::write(folder.path().join("cmdline"), format!("ro roothash={}\n", release::ROOT_HASH))?;
        fs::write(folder.path().join("snponly.efi"), "a first stage")?;
        Ok(Self { network, machine, cluster, folder, disk })
    }

    fn at(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn serve(&self, arguments: &[&str]) -> Result<Program> {
        let mut command = Command::new(program("trilith")?);
        command.arg("netboot").arg(self.cluster.file()).args(["--interface", "server"]);
        command.arg("--identity").arg(self.cluster.identity());
        command.arg("--image").arg(self.at("image")).arg("--ipxe").arg(self.at("snponly.efi"));
        Program::start(command.args(arguments))
    }

    /// Starts the boot program of the booting server. It mounts its own /sys, which then shows only its own NICs.
    pub(crate) fn start(&self, name: &str) -> Result<Program> {
        let script = format!(
            "mount -t sysfs sysfs /sys && exec {} --command-line {} --folder {} --firmware {} --only-file {}",
            program("trilith-netboot")?.display(),
            self.at("cmdline").display(),
            self.at(name).display(),
            self.at("firmware").display(),
            self.at(&format!("{name}.raw")).display(),
        );
        let mut command = self.machine.command();
        Program::start(command.args(["unshare", "--mount", "sh", "-c", &script]))
    }
}

#[test]
fn a_server_gets_image_and_bundle_with_ipv6_alone() -> Result<()> {
    let bench = Bench::new()?;
    sh("ip -4 address flush dev server")?;
    sh("ip address add fd09::1/64 dev server nodad")?;
    let server = bench.serve(&["--dhcp", "fd09::100-fd09::120", "--approve", "auto"])?;
    server.until(" at http://[fd09::1]:29812/")?;
    let machine = bench.start("first")?;
    machine.until("servers: http://[fd09::1]:29812/")?;
    server.until("node 1 has its bundle")?;
    ensure!(machine.ended_well()?, "the machine gave up");
    ensure!(fs::read(bench.at("first.raw"))? == bench.disk, "the disk is another one");
    let link = bench.machine.sh("ip -brief address show nic")?;
    ensure!(!link.contains("fd09:"), "left behind: {link}");
    Ok(())
}

#[test]
fn only_one_server_gets_the_bundle_of_a_node() -> Result<()> {
    let bench = Bench::new()?;
    let mut server = bench.serve(&["--dhcp", "10.9.0.100-10.9.0.120"])?;
    server.until("trilith_1.0-1 at http://10.9.0.1:29812/")?;

    let machine = bench.start("first")?;
    let key = machine.until("the key of this machine: ")?;
    let print = key.rsplit(' ').next().context("no fingerprint")?;
    let entry = server.until("type y 1 or n 1")?;
    ensure!(entry.contains(print) && entry.contains("node 1 (hv1)"), "{entry} {print}");
    machine.until("waiting for the operator's approval")?;
    server.say("y 1")?;
    server.until("node 1 has its bundle")?;
    ensure!(machine.ended_well()?, "the machine gave up");

    ensure!(fs::read(bench.at("first.raw"))? == bench.disk, "the disk is another one");
    let bundle = Bundle::parse(&fs::read_to_string(bench.at("first/network/1.yaml"))?)?;
    ensure!(u16::from(bundle.node) == 1);
    let link = bench.machine.sh("ip -brief address show nic")?;
    ensure!(link.contains("DOWN") && !link.contains("10.9.0."), "left behind: {link}");

    // A server with the same hardware and another key gets no bundle, even after a restart of `trilith netboot`.
    let second = bench.start("second")?;
    second.until("gives no bundle: node 1 (hv1) already has its bundle")?;
    drop(server);
    nobody_answers_dhcp()?;
    second.until("Connection refused")?;
    let server = bench.serve(&["--dhcp", "10.9.0.100-10.9.0.120", "--approve", "auto"])?;
    // The booting server logs an answer only once, and it may have paused while `trilith netboot` was down, so the test
    // reads the log of `trilith netboot`.
    server.until("node 1 (hv1): another has it")?;
    drop(server);
    // `--again` allows another bundle for the same node.
    let server =
        bench.serve(&["--dhcp", "10.9.0.100-10.9.0.120", "--approve", "auto", "--again"])?;
    server.until("node 1 has its bundle")?;
    ensure!(second.ended_well()?, "the second start gave up");
    Ok(())
}

/// The NIC by which a server is recognised may appear later than the NIC that it boots from.
#[test]
fn a_server_is_recognised_by_a_nic_that_appears_late() -> Result<()> {
    let bench = Bench::new()?;
    bench.machine.sh("ip link set nic address 52:54:00:00:99:00")?;
    let mut server = bench.serve(&["--dhcp", "10.9.0.100-10.9.0.120"])?;
    let machine = bench.start("machine")?;
    machine.until("gives no bundle: no `match` in the cluster file recognises this server")?;
    sh("ip link add late address 52:54:00:00:01:00 type veth peer name nobody")?;
    bench.machine.take("late")?;
    server.until("type y 1 or n 1")?;
    server.say("y 1")?;
    machine.until("this machine is node 1 (hv1) of home")?;
    server.until("node 1 has its bundle")?;
    ensure!(machine.ended_well()?, "the machine gave up");
    Ok(())
}

#[test]
fn a_changed_byte_is_refused() -> Result<()> {
    let bench = Bench::new()?;
    let path = bench.at("image").join(format!("{}.raw.zst", release::NAME));
    let mut disk = bench.disk.clone();
    // The byte is in the root, which begins after 1 MiB for the partition table and 1 MiB for the ESP.
    disk[(2 << 20) + 100 * 4096] ^= 1;
    fs::write(&path, zstd::encode_all(disk.as_slice(), 3)?)?;
    let _server = bench.serve(&["--dhcp", "10.9.0.100-10.9.0.120", "--approve", "auto"])?;
    let machine = bench.start("machine")?;
    machine.until("REFUSED the image from http://10.9.0.1:29812/: its root is not the one")?;
    machine.until("no server has the root of this UKI")?;
    ensure!(!machine.ended_well()?, "it went on");
    Ok(())
}

/// Next to an existing DHCP server without netboot support, that server assigns the address, and the proxy adds the
/// boot options.
#[test]
fn a_proxy_works_beside_another_dhcp_server() -> Result<()> {
    let bench = Bench::new()?;
    // The netboot server's end of the cable moves to a switch, to which the other DHCP server is connected as well.
    sh("ip address del 10.9.0.1/24 dev server")?;
    sh("ip link set server name cable0")?;
    let switch = bench.network.switch("lan")?;
    sh(&format!("ip link set cable0 master {} up", switch.name()))?;
    for (name, peer) in [("server", "cable1"), ("dhcp", "cable2")] {
        sh(&format!("ip link add {name} type veth peer name {peer}"))?;
        sh(&format!("ip link set {peer} master {} up", switch.name()))?;
    }
    sh("ip address add 10.9.0.1/24 dev server")?;
    sh("ip link set server up")?;
    let other = Neighbour::new()?;
    other.take("dhcp")?;
    other.sh("ip address add 10.9.0.2/24 dev dhcp")?;
    other.sh("ip link set dhcp up")?;
    let leases = bench.at("leases");
    let mut dhcp = other.command();
    dhcp.args(["dnsmasq", "--conf-file=/dev/null", "--port=0", "--no-daemon", "--log-dhcp"]);
    dhcp.args(["--interface=dhcp", "--bind-dynamic", "--user=root", "--pid-file="]);
    dhcp.arg(format!("--dhcp-leasefile={}", leases.display()));
    let _dhcp = Program::start(dhcp.arg("--dhcp-range=10.9.0.50,10.9.0.60,255.255.255.0"))?;
    let server = bench.serve(&["--approve", "auto"])?;
    let machine = bench.start("machine")?;
    machine.until("has 10.9.0.5")?;
    server.until("node 1 has its bundle")?;
    ensure!(machine.ended_well()?, "the machine gave up");
    ensure!(fs::read(bench.at("machine.raw"))? == bench.disk, "the disk is another one");
    Ok(())
}

/// Serves the files that firmware and iPXE request.
#[test]
fn uki_and_boot_script_are_served_whole_and_in_ranges() -> Result<()> {
    let bench = Bench::new()?;
    let server = bench.serve(&["--dhcp", "10.9.0.100-10.9.0.120"])?;
    server.until("trilith_1.0-1 at")?;

    let uki = fs::read(bench.at("image").join(format!("{}.efi", release::NAME)))?;
    let (head, body) = fetch("uki.efi", None)?;
    ensure!(head.starts_with("HTTP/1.1 200") && body == uki, "{head}");
    let length = format!("content-length: {}", uki.len());
    ensure!(head.to_lowercase().contains(&length), "{head}");
    let (head, body) = fetch("uki.efi", Some("bytes=100-199"))?;
    ensure!(head.starts_with("HTTP/1.1 206") && body == uki[100..200], "{head}");
    server.until("resumes uki.efi at byte 100")?;
    let (_, script) = fetch("boot.ipxe", None)?;
    let script = String::from_utf8(script)?;
    let chain = format!(
        "chain http://10.9.0.1:29812/uki.efi root=/dev/mapper/root ro roothash={} panic=10 \
         trilith.netboot=http://10.9.0.1:29812/ ||",
        release::ROOT_HASH
    );
    ensure!(script.starts_with("#!ipxe\n") && script.contains(&chain), "{script}");
    let (head, _) = fetch("../cluster.yaml", None)?;
    ensure!(head.starts_with("HTTP/1.1 404"), "{head}");

    ensure!(server.terminate()?, "SIGTERM is no failure");
    nobody_answers_dhcp()
}

/// Checks that no dnsmasq is left after the netboot server has ended, even by SIGKILL: it would compete with the next
/// one.
fn nobody_answers_dhcp() -> Result<()> {
    let deadline = Instant::now() + PATIENCE;
    // 0043 is port 67 in hex. This file shows only the sockets of this thread's network.
    while fs::read_to_string("/proc/thread-self/net/udp")?.contains(":0043 ") {
        ensure!(Instant::now() < deadline, "dnsmasq lives on");
        std::thread::yield_now();
    }
    Ok(())
}

fn fetch(path: &str, range: Option<&str>) -> Result<(String, Vec<u8>)> {
    let mut stream = std::net::TcpStream::connect("10.9.0.1:29812")?;
    let range = range.map_or_default(|range| format!("Range: {range}\r\n"));
    write!(stream, "GET /{path} HTTP/1.1\r\nHost: server\r\nConnection: close\r\n{range}\r\n")?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer)?;
    let end = answer.windows(4).position(|four| four == b"\r\n\r\n").context("no head")?;
    let body = answer.split_off(end + 4);
    Ok((String::from_utf8(answer)?, body))
}
