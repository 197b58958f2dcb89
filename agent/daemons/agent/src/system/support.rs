//! The parts of a support bundle besides status, journal, network and disks: the output of programs, and files. Files
//! whose purpose is to hold secrets are excluded, and the caller removes secrets from the rest.

use trilith_node::diagnosis::hardware;

/// The source of a part.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Source {
    /// The standard output of a program.
    Program(&'static str, &'static [&'static str]),
    /// A file.
    File(&'static str),
}

use Source::{File, Program};

/// The script that prints the parts about the hardware.
const REPORT: &str = "/usr/lib/trilith/hardware-report";

/// All parts, by their file name in the support bundle.
const PARTS: [(&str, Source); 38] = [
    ("journal.txt", Program("journalctl", &journal(["--boot=0", "--lines=20000"]))),
    ("journal-before.txt", Program("journalctl", &journal(["--boot=-1", "--lines=5000"]))),
    ("kernel.txt", Program("journalctl", &kernel("--boot=0"))),
    ("kernel-before.txt", Program("journalctl", &kernel("--boot=-1"))),
    ("pstore.txt", Program(REPORT, &["pstore"])),
    (hardware::PART, File(hardware::FILE)),
    ("dmi.txt", Program(REPORT, &["dmi"])),
    ("pci.txt", Program(REPORT, &["pci"])),
    ("cards.txt", Program(REPORT, &["cards"])),
    ("bonds.txt", Program(REPORT, &["bonds"])),
    ("ecc.txt", Program(REPORT, &["ecc"])),
    ("bmc.txt", Program(REPORT, &["bmc"])),
    ("boots.txt", Program("journalctl", &["--list-boots", "--no-pager"])),
    ("units.txt", Program("systemctl", &["list-units", "--all", "--plain", "--no-pager"])),
    ("failed.txt", Program("systemctl", &["status", "--failed", "--lines=50", "--no-pager"])),
    ("jobs.txt", Program("systemctl", &["list-jobs", "--no-pager"])),
    ("addresses.txt", Program("ip", &["-details", "-statistics", "address"])),
    ("routes.txt", Program("ip", &["route", "show", "table", "all"])),
    ("routes6.txt", Program("ip", &["-6", "route", "show", "table", "all"])),
    ("neighbours.txt", Program("ip", &["neighbour"])),
    ("sockets.txt", Program("ss", &["--all", "--numeric", "--tcp", "--udp"])),
    ("firewall.txt", Program("nft", &["list", "ruleset"])),
    // The module `frr` has the reason for `-d`.
    ("bgp.txt", Program("vtysh", &["-d", "bgpd", "-c", "show bgp summary"])),
    ("bfd.txt", Program("vtysh", &["-d", "bfdd", "-c", "show bfd peers brief"])),
    ("time.txt", Program("chronyc", &["-n", "tracking"])),
    ("time-sources.txt", Program("chronyc", &["-n", "sources"])),
    (
        "block.txt",
        Program("lsblk", &["--bytes", "--output", "NAME,SIZE,TYPE,FSTYPE,PARTLABEL,MOUNTPOINTS"]),
    ),
    ("mounts.txt", File("/proc/self/mounts")),
    ("memory.txt", File("/proc/meminfo")),
    ("load.txt", File("/proc/loadavg")),
    ("pressure-memory.txt", File("/proc/pressure/memory")),
    ("pressure-io.txt", File("/proc/pressure/io")),
    ("cmdline.txt", File("/proc/cmdline")),
    ("version.txt", File("/proc/version")),
    ("os-release.txt", File("/etc/os-release")),
    ("ceph.conf", File("/etc/ceph/ceph.conf")),
    ("zoo.cfg", File("/etc/zookeeper/zoo.cfg")),
    ("frr.conf", File("/etc/frr/frr.conf")),
];

const fn journal(more: [&'static str; 2]) -> [&'static str; 5] {
    ["--output=short-iso-precise", "--no-pager", "--quiet", more[0], more[1]]
}

const fn kernel(boot: &'static str) -> [&'static str; 6] {
    ["--output=short-iso-precise", "--no-pager", "--quiet", "--dmesg", boot, "--lines=50000"]
}

/// The names of all parts.
pub(crate) fn names() -> Vec<&'static str> {
    PARTS.iter().map(|(name, _)| *name).collect()
}

/// The source of the part with this name.
pub(crate) fn part(name: &str) -> Option<Source> {
    PARTS.iter().find(|(part, _)| *part == name).map(|(_, source)| *source)
}
