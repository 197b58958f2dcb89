//! A node with `trilith-network`, in the network namespace of the test's thread.

use std::fs::{self, File};
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use nix::ifaddrs::getifaddrs;
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, bind, recv, send, setsockopt,
    socket, sockopt,
};
use nix::unistd::Pid;
use tempfile::TempDir;
use trilith_config::bundle::Bundle;
use trilith_node::desired;
use trilith_node::render::Size;
use trilith_node::services::owned::networks::SECRETS;
use trilith_node::vm_networks::guard::LOADED;
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::command::{run, sh};
use trilith_tests::network::{Neighbour, Network};
use trilith_tests::quorums::within;
use trilith_types::networks::catalog::{Catalog, FILE, Finding, REPORT, Report, Routing};

use super::frames::{CARD, OWN_MAC};

/// The longest wait for the program.
pub(super) const PATIENCE: Duration = Duration::from_mins(1);

pub(super) struct Node {
    program: Child,
    /// The program's `/run`.
    folder: TempDir,
    _router: Neighbour,
    _network: Network,
}

/// The NIC of a VM.
pub(super) enum Guest {
    /// The device file that QEMU would write to.
    Macvtap(File),
    /// The other end of an interface in the bridge.
    Cable(Wire),
}

/// A packet socket on a link. It sees a frame that leaves only if the rules have passed it.
pub(super) struct Wire(OwnedFd);

fn each(lines: &str) -> Result<()> {
    lines.lines().try_for_each(|line| sh(line).map(drop))
}

impl Node {
    /// Starts the node, and waits for its rules. Its upstream network is on `wan`, or on a bridge above it. `capacity`: the
    /// size of its table of connections.
    pub(super) fn start(has_bridge: bool, capacity: usize) -> Result<Self> {
        let (network, folder) = (Network::isolate()?, TempDir::new()?);
        let router = connect(has_bridge)?;
        let cluster = Cluster::sample(&artifact::cluster("lab.yaml"))?;
        cluster
            .edit(|file| file["backups"]["targets"]["nas"]["nfs"] = "10.30.0.20:/backups".into())?;
        if has_bridge {
            cluster.edit(|file| {
                file["links"]["br0"]["bridge"]["ports"] = vec!["wan"].into();
                file["networks"]["upstream"]["link"] = "br0".into();
            })?;
        }
        let Bundle { node, config, secrets, .. } = Bundle::parse(&cluster.bundle(1)?)?;
        let services = desired::services(&config, node, &secrets, Size::default());
        let inside = |path: &str| folder.path().join(path.trim_start_matches("/run/"));
        fs::create_dir_all(inside(SECRETS))?;
        fs::create_dir(inside("trilith-network"))?;
        for (path, file) in services.context("no node 1")?.files {
            if path.starts_with(SECRETS) {
                fs::write(inside(&path), &file.content)?;
            }
        }
        fs::write(inside("capacity"), capacity.to_string())?;
        let script = "mount --bind \"$0\" /run; \
            mount --bind /run/capacity /proc/sys/net/netfilter/nf_conntrack_max; exec \"$1\"";
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-ec", script]).arg(folder.path());
        let program = command.arg(artifact::program("trilith-network")?).spawn()?;
        let node = Self { program, folder, _router: router, _network: network };
        within(PATIENCE, || Ok(fs::metadata(node.path(LOADED)).map(drop)?))?;
        Ok(node)
    }

    fn path(&self, path: &str) -> PathBuf {
        self.folder.path().join(path.trim_start_matches("/run/"))
    }

    /// Gives the program records, as the controller does. Its next pass reads them.
    pub(super) fn tell(&self, routing: Routing) -> Result<()> {
        let (draft, file) = (self.path("catalog"), self.path(FILE));
        fs::write(&draft, serde_json::to_vec(&Catalog { routing, ..Catalog::default() })?)?;
        fs::create_dir_all(file.parent().context("the catalog has no folder")?)?;
        Ok(fs::rename(draft, file)?)
    }

    pub(super) fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill(Pid::from_raw(self.program.id().try_into()?), signal)?)
    }

    /// Adds a VM that shares the link of the node.
    pub(super) fn macvtap(&self, name: &str) -> Result<Guest> {
        sh(&format!(
            "ip link add link wan name {name} address {CARD} up type macvtap mode bridge"
        ))?;
        let script = format!(
            "mount -t sysfs none /sys; mknod \"$0\" c $(tr : ' ' </sys/class/net/{name}/macvtap/*/dev)"
        );
        let device = self.path(name);
        run(Command::new("unshare").args(["--mount", "bash", "-ec", &script]).arg(&device))?;
        Ok(Guest::Macvtap(File::options().read(true).write(true).open(device)?))
    }

    /// Adds a VM in the bridge. Its interface has an Ethernet address like one from libvirt.
    pub(super) fn tap(name: &str) -> Result<Guest> {
        let (peer, address) =
            (format!("g{}", &name[1..]), CARD.to_string().replacen("52", "fe", 1));
        each(&format!(
            "ip link add {name} address {address} master br0 up type veth peer name {peer}
            sysctl -qw net.ipv6.conf.{peer}.disable_ipv6=1
            ip link set {peer} arp off up"
        ))?;
        within(PATIENCE, || {
            let port = sh(&format!("bridge link show dev {name}"))?;
            ensure!(port.contains("forwarding"), "{port}");
            Ok(())
        })?;
        Wire::open(&peer).map(Guest::Cable)
    }

    /// Waits until the program reports exactly these findings, and no problem.
    pub(super) fn reports(&self, expected: &[Finding]) -> Result<()> {
        within(PATIENCE, || {
            // Each change of a link begins a pass.
            each("ip link set core alias a\nip link set core alias b")?;
            let report: Report = serde_json::from_slice(&fs::read(self.path(REPORT))?)?;
            ensure!(
                report.problems.is_empty() && report.findings.iter().eq(expected),
                "{report:?}"
            );
            Ok(())
        })
    }

    /// The number of tracked connections from an address.
    pub(super) fn connections_from(address: [u8; 4]) -> Result<usize> {
        let source = format!("src={}", Ipv4Addr::from(address));
        let all = fs::read_to_string("/proc/thread-self/net/nf_conntrack")?;
        let first =
            |line: &str| line.split(' ').find(|it| it.starts_with("src=")) == Some(source.as_str());
        Ok(all.lines().filter(|line| first(line)).count())
    }
}

/// Creates the links of the node, and returns its router. With a bridge, `wire` stays here as the cable of another node.
fn connect(has_bridge: bool) -> Result<Neighbour> {
    let (router, link) = (Neighbour::new()?, if has_bridge { "br0" } else { "wan" });
    each(&format!(
        "ip link set lo up
        ip link add core up type veth peer name eroc
        ip address add 10.30.1.1/24 dev core
        ip link add wan address {OWN_MAC} up type veth peer name wire"
    ))?;
    if has_bridge {
        each(&format!(
            "ip link add br0 address {OWN_MAC} up type bridge mcast_snooping 0
            ip link set wan master br0
            ip link set wire arp off up
            sysctl -qw net.ipv4.conf.wire.rp_filter=1"
        ))?;
    } else {
        router.take("wire")?;
        router.sh("ip link set wire up")?;
        router.sh("ip address add 10.30.0.254/24 dev wire")?;
        router.sh("ip address add fd30:1::254/64 dev wire nodad")?;
    }
    each(&format!(
        "ip address add 10.30.0.1/24 dev {link}\nip address add fd30:1::1/64 dev {link} nodad"
    ))?;
    Ok(router)
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.program.kill();
        let _ = self.program.wait();
    }
}

impl Guest {
    pub(super) fn send(&mut self, frame: &[u8]) -> Result<()> {
        match self {
            // The header of virtio comes first.
            Self::Macvtap(file) => Ok(file.write_all(&[&[0; 10], frame].concat())?),
            Self::Cable(wire) => wire.send(frame),
        }
    }
}

impl Wire {
    pub(super) fn open(link: &str) -> Result<Self> {
        let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
        let socket = socket(AddressFamily::Packet, SockType::Raw, flags, SockProtocol::EthAll)?;
        let mut own = getifaddrs()?.filter(|it| it.interface_name == link);
        let address = own.find_map(|it| it.address?.as_link_addr().copied());
        bind(socket.as_raw_fd(), &address.with_context(|| format!("there is no {link}"))?)?;
        setsockopt(&socket, sockopt::RcvBufForce, &(1 << 22))?;
        Ok(Self(socket))
    }

    pub(super) fn send(&self, frame: &[u8]) -> Result<()> {
        Ok(send(self.0.as_raw_fd(), frame, MsgFlags::empty()).map(drop)?)
    }

    /// The frames since the last call. The kernel has handled a frame when its sender's call returns.
    pub(super) fn received(&self) -> Vec<Vec<u8>> {
        let mut buffer = [0; 2048];
        let next = || {
            let length = recv(self.0.as_raw_fd(), &mut buffer, MsgFlags::empty()).ok()?;
            Some(buffer[..length].to_vec())
        };
        std::iter::from_fn(next).collect()
    }
}
