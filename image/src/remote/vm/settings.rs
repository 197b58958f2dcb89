//! The options that describe new VMs as well as changes of VMs that exist.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use clap::builder::{PossibleValue, TypedValueParser};
use clap::{Args, value_parser};
use trilith_cluster::vms::snapshots::schedule;
use trilith_cluster::vms::stops::TIMEOUTS;
use trilith_types::names::{
    BadValue, ByteSize, ImageName, LabelKey, LabelValue, NodeName, Period, Unit, VmName,
};
use trilith_types::vms::hardware::{Os, Sriov};
use trilith_types::vms::startup::{LAST_CLASS, Ready};
use trilith_types::vms::volumes::POOL;
use trilith_types::vms::{Disk, Nic, SHUTDOWN_TIMEOUT, Schedule, Spec};

use super::label;
use crate::exit;
use crate::remote::api::Api;
use crate::words::{Words, disk_bytes};
use board::Board;
use devices::Devices;

pub(super) mod board; // firmware, boot order, CPU and clock
mod devices; // single disks and cards

/// The number of snapshots that a schedule keeps without an option.
const KEPT: u16 = 7;

#[derive(Debug, Default, PartialEq, Args)]
pub(crate) struct Settings {
    /// Number of CPUs [default for new VMs: 2]
    #[arg(long, value_name = "NUMBER", value_parser = value_parser!(u16).range(1..))]
    cpus: Option<u16>,
    /// Memory [default for new VMs: 2GiB]
    #[arg(long, value_name = "SIZE", value_parser = memory)]
    memory: Option<ByteSize>,
    /// Image for the CD drive, such as an installer.
    #[arg(long, value_name = "IMAGE", value_parser = image)]
    iso: Option<ImageName>,
    /// Limit of reads and writes per second for each disk; 0 is no limit.
    #[arg(long, value_name = "NUMBER")]
    iops_limit: Option<u32>,
    /// Limit of data per second for each disk, such as 100MiB; 0 is no limit.
    #[arg(long, value_name = "SIZE", value_parser = bandwidth)]
    bandwidth_limit: Option<u64>,
    /// Limit of CPU time in per cent of one CPU, such as 50 or 150; 0 is no limit.
    #[arg(long, value_name = "PERCENT")]
    cpu_limit: Option<u16>,
    /// Add a TPM 2.0, which Windows 11 needs. It cannot be removed.
    #[arg(long)]
    tpm: bool,
    /// PCI or USB device of the node, by its name in `vm_devices` of the cluster file; may
    /// be repeated. A VM with such a device must be off to move.
    #[arg(long, value_name = "NAME", value_parser = key)]
    device: Vec<LabelKey>,
    /// Take a snapshot at this interval while the VM runs, such as 1h or 1d; 0
    /// ends the schedule, and keeps its snapshots.
    #[arg(long, value_name = "TIME", value_parser = interval)]
    snapshot_every: Option<u32>,
    /// Number of scheduled snapshots to keep [default for a new schedule: 7]
    #[arg(long, value_name = "NUMBER", requires = "snapshot_every", value_parser = value_parser!(u16).range(1..=i64::from(schedule::MOST)))]
    keep_snapshots: Option<u16>,
    /// ID or name of a node on which the VMs may run; may be repeated [default
    /// for new VMs: all nodes]
    #[arg(long, value_name = "NODE")]
    on: Vec<String>,
    /// Label that the node of a VM must have; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = label)]
    node_label: Vec<(LabelKey, LabelValue)>,
    /// Run on the same node as the other VMs of this group, if there is room.
    #[arg(long, value_name = "GROUP")]
    together: Option<String>,
    /// Whether the VMs start on another node when theirs fails. Without this,
    /// they run on while their node is cut off [default for new VMs: on]
    #[arg(long, value_name = "SWITCH", value_parser = switch())]
    ha: Option<bool>,
    /// Time that the OS has for a shutdown before the power is cut, such as 10m
    /// [default for new VMs: 90s after its last write to a disk, and 30m at most]
    #[arg(long, value_name = "TIME", value_parser = timeout)]
    shutdown_timeout: Option<u64>,
    /// Whether a live migration may slow down a VM that changes its memory faster
    /// than the network copies it [default for new VMs: on]
    #[arg(long, value_name = "SWITCH", value_parser = switch())]
    throttle: Option<bool>,
    /// Whether the guest agent freezes the file systems for snapshots, backups
    /// and replication. On Windows, this breaks SQL Server's own differential
    /// backups [default for new VMs: on, but off for Windows]
    #[arg(long, value_name = "SWITCH", value_parser = switch())]
    freeze: Option<bool>,
    /// Whether an upgrade shuts down and starts again a VM that cannot move,
    /// instead of waiting for you [default for new VMs: off]
    #[arg(long, value_name = "SWITCH", value_parser = switch())]
    upgrade_restart: Option<bool>,
    /// Class from 0 to 9. Lower ones start first, and get room first after a
    /// failure [default for new VMs: 5]
    #[arg(long, value_name = "CLASS", value_parser = value_parser!(u8).range(0..=i64::from(LAST_CLASS)))]
    start_class: Option<u8>,
    /// VMs that must be ready before these start, with commas between them; ''
    /// is none.
    #[arg(long, value_name = "VMS", value_parser = names)]
    start_after: Option<BTreeSet<VmName>>,
    /// When the VMs count as ready: `running`, when QEMU runs; `agent`, when the
    /// guest agent in them does; or when ADDRESS:PORT accepts a connection
    /// [default for new VMs: running]
    #[arg(long, value_name = "SIGN", value_parser = ready)]
    ready: Option<(Ready, Option<SocketAddr>)>,
    /// Label of the VMs; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = label)]
    label: Vec<(LabelKey, LabelValue)>,
    /// Notes for people. Every role can read them.
    #[arg(long, value_name = "TEXT")]
    notes: Option<String>,
    /// Refuse to delete or overwrite the VMs and their disks, until --protect=off.
    #[arg(long, value_name = "SWITCH", value_parser = switch(), num_args = 0..=1, require_equals = true, default_missing_value = "on")]
    protect: Option<bool>,
    /// Let other VMs have the memory while these are off. A start then needs a
    /// node with room.
    #[arg(long, value_name = "SWITCH", value_parser = switch(), num_args = 0..=1, require_equals = true, default_missing_value = "on")]
    release_memory: Option<bool>,
    #[command(flatten)]
    board: Board,
    #[command(flatten)]
    devices: Devices,
}

impl Settings {
    /// Returns the names of the nodes in `--on`.
    pub(crate) fn nodes(&self, api: &mut Api) -> anyhow::Result<Result<Vec<NodeName>, String>> {
        self.on.iter().map(|one| api.node(one)).collect()
    }

    /// Whether the options choose a bus for disks.
    pub(super) fn changes_bus(&self) -> bool {
        self.devices.changes_bus()
    }

    /// Gives a new VM the defaults for its OS, which [`Self::apply`] can override.
    pub(super) fn preset(&self, spec: &mut Spec) {
        self.board.preset(spec);
    }

    /// Changes the parts of a description that the options name. `nodes`: the result of [`Self::nodes`].
    pub(super) fn apply(&self, spec: &mut Spec, nodes: &[NodeName]) -> anyhow::Result<()> {
        self.apply_with(spec, nodes, (0, 0))
    }

    /// Like [`Self::apply`]. `added`: the numbers of disks and of cards that the same command has added.
    pub(super) fn apply_with(
        &self,
        spec: &mut Spec,
        nodes: &[NodeName],
        added: (usize, usize),
    ) -> anyhow::Result<()> {
        spec.protect = self.protect.unwrap_or(spec.protect);
        spec.release_memory = self.release_memory.unwrap_or(spec.release_memory);
        spec.cpus = self.cpus.unwrap_or(spec.cpus);
        spec.memory = self.memory.map_or(spec.memory, ByteSize::bytes);
        spec.iso = self.iso.clone().or(spec.iso.take());
        spec.limits.iops = self.iops_limit.unwrap_or(spec.limits.iops);
        spec.limits.bandwidth = self.bandwidth_limit.unwrap_or(spec.limits.bandwidth);
        spec.limits.cpu = self.cpu_limit.unwrap_or(spec.limits.cpu);
        spec.tpm |= self.tpm;
        spec.ha = self.ha.unwrap_or(spec.ha);
        spec.throttle = self.throttle.unwrap_or(spec.throttle);
        spec.freeze = self.freeze.unwrap_or(spec.freeze);
        spec.upgrade_restart = self.upgrade_restart.unwrap_or(spec.upgrade_restart);
        spec.startup.class = self.start_class.unwrap_or(spec.startup.class);
        (spec.startup.ready, spec.startup.port) =
            self.ready.unwrap_or((spec.startup.ready, spec.startup.port));
        if let Some(after) = &self.start_after {
            spec.startup.after.clone_from(after);
        }
        spec.devices.extend(self.device.iter().cloned());
        spec.labels.extend(self.label.iter().cloned());
        spec.placement.labels.extend(self.node_label.iter().cloned());
        if let Some(group) = &self.together {
            spec.placement.together = Some(group.clone()).filter(|group| !group.is_empty());
        }
        if let Some(every) = self.snapshot_every {
            let keep = self.keep_snapshots.or(spec.snapshots.map(|it| it.keep)).unwrap_or(KEPT);
            spec.snapshots = (every > 0).then_some(Schedule { every, keep });
        }
        if let Some(notes) = &self.notes {
            spec.notes.clone_from(notes);
        }
        if !nodes.is_empty() {
            spec.placement.nodes = nodes.to_vec();
        }
        self.board.apply(spec)?;
        if let Some(seconds) = self.shutdown_timeout {
            // Without the setting, older releases can handle the record again. Windows has another default.
            let is_default = seconds == SHUTDOWN_TIMEOUT && spec.hardware.os != Os::Windows;
            spec.shutdown_timeout = (!is_default).then_some(seconds);
        }
        self.devices.apply(spec, added)
    }
}

/// These new disks, on the bus of the first one in a description. Its OS may have no driver for another bus.
pub(super) fn disks_like(present: &[Disk], new: &[Disk]) -> Vec<Disk> {
    let bus = present.first().map_or_default(|disk| disk.bus);
    new.iter().map(|disk| Disk { bus, ..disk.clone() }).collect()
}

/// The same for the model of new cards. A `hostdev` has its own.
pub(super) fn cards_like(present: &[Nic], new: &[Nic]) -> Vec<Nic> {
    let like = |nic: &Nic| {
        present
            .first()
            .filter(|_| nic.sriov != Some(Sriov::Hostdev))
            .map_or(nic.model, |it| it.model)
    };
    new.iter().map(|nic| Nic { model: like(nic), ..nic.clone() }).collect()
}

/// Parses the name of an image on the command line.
pub(crate) fn image(name: &str) -> Result<ImageName, BadValue> {
    ImageName::try_from(name.to_owned())
}

/// Parses the key of a label, or the name of a device, on the command line.
pub(super) fn key(text: &str) -> Result<LabelKey, BadValue> {
    LabelKey::try_from(text.to_owned())
}

/// Parses a size on the command line.
pub(crate) fn size(text: &str) -> Result<ByteSize, String> {
    text.parse::<ByteSize>().map_err(|error| error.to_string())
}

/// Parses the size of memory on the command line, with a note if its unit is a power of 1000.
fn memory(text: &str) -> Result<ByteSize, String> {
    let bytes = size(text)?;
    let short = text.trim().trim_end_matches(['B', 'b']);
    if size(short).is_ok_and(|binary| binary != bytes) {
        let shown = trilith_types::names::size(bytes.bytes());
        exit::note(&format!("{text} of memory is {shown}; write {short}iB for powers of 1024"));
    }
    Ok(bytes)
}

/// Parses a new disk on the command line: its size, and after `@` its pool.
pub(super) fn disk(text: &str) -> Result<Disk, String> {
    let (bytes, pool) = text.split_once('@').unwrap_or((text, POOL));
    let pool = (pool != POOL).then(|| pool.to_owned());
    Ok(Disk { pool, ..Disk::new(disk_bytes(bytes)?.bytes()) })
}

/// Parses bytes per second on the command line.
pub(crate) fn bandwidth(text: &str) -> Result<u64, String> {
    Unit::Rate.parse(text).map_err(|error| error.to_string())
}

/// Parses the time between two snapshots on the command line, and returns its seconds.
fn interval(text: &str) -> Result<u32, String> {
    if text == "0" {
        return Ok(0);
    }
    let period = text.parse::<Period>().map_err(|error| error.to_string())?;
    let seconds = u32::try_from(period.as_duration().as_secs()).ok();
    let seconds = seconds.filter(|seconds| *seconds >= schedule::SHORTEST);
    seconds.ok_or_else(|| "snapshots are at least a minute apart: write 1m".to_owned())
}

/// Parses the time for a shutdown on the command line, and returns its seconds.
pub(super) fn timeout(text: &str) -> Result<u64, String> {
    let period = text.parse::<Period>().map_err(|error| error.to_string())?;
    let seconds = Some(period.as_duration().as_secs()).filter(|it| TIMEOUTS.contains(it));
    seconds.ok_or_else(|| "the time for a shutdown is 1s to 1d".to_owned())
}

/// Parses `on` or `off` on the command line, and the words that files also take for them.
pub(crate) fn switch() -> impl TypedValueParser<Value = bool> {
    let on = PossibleValue::new("on").aliases(["true", "yes"]);
    Words::new([on, PossibleValue::new("off").aliases(["false", "no"])]).map(|word| word == "on")
}

/// Parses the names of VMs on the command line.
fn names(text: &str) -> Result<BTreeSet<VmName>, BadValue> {
    text.split_terminator(',').map(|name| VmName::try_from(name.trim().to_owned())).collect()
}

/// Parses the sign that a VM is ready on the command line.
fn ready(text: &str) -> Result<(Ready, Option<SocketAddr>), &'static str> {
    match (text.to_ascii_lowercase().as_str(), text.parse()) {
        ("running", _) => Ok((Ready::Running, None)),
        ("agent", _) => Ok((Ready::Agent, None)),
        (_, Ok(port)) => Ok((Ready::Running, Some(port))),
        (_, Err(_)) => {
            Err("write running, agent, or an address and a port such as 192.0.2.10:5432")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_written_as_in_the_cluster_file_or_as_for_qemu() {
        assert_eq!(size("4GiB").unwrap().bytes(), 4 << 30);
        assert_eq!(disk("1GiB@machines"), Ok(Disk::new(1 << 30)));
        assert_eq!(disk("1GiB@machines-hdd").unwrap().pool(), "machines-hdd");
        for (text, same) in [("20G", "20GiB"), (" 512m", "512MiB"), ("1,5\u{a0}TB", "1500GB")] {
            assert_eq!(size(text).unwrap(), size(same).unwrap());
        }
        assert_eq!(memory("4GB").unwrap().bytes(), 4_000_000_000);
        for unclear in ["4096", "1,024M", "1.500 TB", "G", "-1G"] {
            assert!(size(unclear).is_err(), "{unclear}");
        }
        assert_eq!(["0", "1MiB", "1MiB/s"].map(bandwidth), [Ok(0), Ok(1 << 20), Ok(1 << 20)]);
    }

    #[test]
    fn the_usual_time_for_a_shutdown_removes_the_setting() {
        let mut spec = Spec::new(1, 1 << 30);
        for (text, stored) in [("10m", Some(600)), ("90s", None)] {
            Settings { shutdown_timeout: timeout(text).ok(), ..Settings::default() }
                .apply(&mut spec, &[])
                .unwrap();
            assert_eq!(spec.shutdown_timeout, stored);
        }
        spec.hardware.os = Os::Windows;
        let settings = Settings { shutdown_timeout: Some(90), ..Settings::default() };
        settings.apply(&mut spec, &[]).unwrap();
        assert_eq!(spec.shutdown_seconds(), 90);
        assert!(timeout("0s").is_err() && timeout("2d").is_err());
    }

    #[test]
    fn a_changed_interval_keeps_the_number_of_snapshots() {
        let mut spec = Spec::new(1, 1 << 30);
        let mut set = |every: &str, keep_snapshots| {
            let snapshot_every = Some(interval(every).unwrap());
            Settings { snapshot_every, keep_snapshots, ..Settings::default() }
                .apply(&mut spec, &[])
                .unwrap();
            spec.snapshots.map(|it| (it.every, it.keep))
        };
        assert_eq!(set("1h", None), Some((3600, 7)));
        assert_eq!(set("1h", Some(24)), Some((3600, 24)));
        assert_eq!(set("1d", None), Some((86400, 24)));
        assert_eq!(set("0", None), None);
        assert!(interval("59s").is_err() && interval("5").is_err());
    }
}
