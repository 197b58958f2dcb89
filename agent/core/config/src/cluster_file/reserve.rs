//! The reserve: CPUs and memory of a node that VMs may not use, because the node's services need them.

use std::fmt::{self, Display};

use serde::{Deserialize, Serialize};
use trilith_types::names::ByteSize;

use super::{DiskKind, Osd, Role, Transport};

/// The memory for the kernel, the agent, libvirt and their page cache, in bytes.
const SYSTEM: u64 = 2 << 30;

/// The memory for ZooKeeper, Postgres, and a Ceph monitor and manager, in bytes.
const COORDINATOR: u64 = 3 << 30;

/// The default memory target of an OSD, in bytes. It is also Ceph's own (`osd_memory_target`).
const OSD: u64 = 4 << 30;

/// The default on a node where [`OSD`] would take more than half of the memory: the smallest value that Ceph
/// recommends.
const SMALL_OSD: u64 = 2 << 30;

/// The smallest memory target that Ceph accepts. It ignores smaller ones and uses its default.
pub const LEAST_OSD_MEMORY: ByteSize = ByteSize::mib(896);

/// The reserve of a node: the values of the cluster file, and the services from which missing values are computed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Reserve {
    /// The number of logical CPUs. `None`: as many as the services need.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpus: Option<u16>,
    /// The memory. `None`: as much as the services need.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory: Option<ByteSize>,
    /// Whether the node is a coordinator.
    pub coordinator: bool,
    /// The OSDs that the node's disk rules ask for.
    pub osds: OsdCounts,
    /// The memory target of each OSD. `None`: it depends on the size of the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub osd_memory: Option<ByteSize>,
}

/// The number of OSDs for each kind of disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct OsdCounts {
    /// OSDs on hard disks.
    pub hdd: u32,
    /// OSDs on flash with SATA or SAS, and on disks of unknown kind.
    pub ssd: u32,
    /// OSDs on NVMe.
    pub nvme: u32,
}

impl OsdCounts {
    /// The OSDs that disk rules ask for.
    pub fn of(rules: &[Osd]) -> Self {
        let mut counts = Self::default();
        for rule in rules {
            let by_transport =
                || (rule.disk.transport == Some(Transport::Nvme)).then_some(DiskKind::Nvme);
            let count = match rule.disk.kind.or_else(by_transport).or(rule.class) {
                Some(DiskKind::Hdd) => &mut counts.hdd,
                Some(DiskKind::Ssd) | None => &mut counts.ssd,
                Some(DiskKind::Nvme) => &mut counts.nvme,
            };
            let osds = u32::from(rule.count.get()) * u32::from(rule.per_disk.get());
            *count = count.saturating_add(osds);
        }
        counts
    }

    /// The number of all OSDs.
    pub fn total(self) -> u64 {
        u64::from(self.hdd) + u64::from(self.ssd) + u64::from(self.nvme)
    }

    /// The CPUs that the OSDs keep busy. Ceph's hardware recommendations have up to six threads for an OSD on NVMe.
    fn cpus(self) -> u64 {
        u64::from(self.hdd) + 2 * u64::from(self.ssd) + 4 * u64::from(self.nvme)
    }
}

impl Reserve {
    /// The reserve of a node for which the cluster file gives no values.
    pub fn automatic(role: Role, rules: &[Osd], osd_memory: Option<ByteSize>) -> Self {
        let coordinator = role == Role::Coordinator;
        Self { cpus: None, memory: None, coordinator, osds: OsdCounts::of(rules), osd_memory }
    }

    /// The memory that the services need with this number of OSDs and this memory target. An OSD can exceed its target
    /// by up to a quarter.
    fn needed(&self, osds: u64, target: u64) -> u64 {
        let coordinator = if self.coordinator { COORDINATOR } else { 0 };
        (SYSTEM + coordinator)
            .saturating_add(osds.saturating_mul(target.saturating_add(target / 4)))
    }

    /// The memory that the services need, with the OSDs that the disk rules ask for, if the node is large enough.
    pub fn advised(&self) -> ByteSize {
        ByteSize::of(self.needed(self.osds.total(), self.osd_target(0)))
    }

    /// The memory target of each OSD on a node with this much memory, in bytes. `memory` is 0 if it is unknown.
    pub fn osd_target(&self, memory: u64) -> u64 {
        let small = memory > 0 && self.needed(self.osds.total(), OSD) > memory / 2;
        match self.osd_memory {
            Some(given) => given.max(LEAST_OSD_MEMORY).bytes(),
            None if small => SMALL_OSD,
            None => OSD,
        }
    }

    /// The memory that VMs may not use, in bytes, on a node with this much memory and this many OSDs. OSDs that the
    /// disk rules ask for count even before they exist.
    pub fn memory_on(&self, memory: u64, osds: u64) -> u64 {
        let osds = osds.max(self.osds.total());
        let needed = || self.needed(osds, self.osd_target(memory));
        self.memory.map_or_else(needed, ByteSize::bytes)
    }

    /// The number of logical CPUs that the services need: one for the system, one for the quorums, and those for the
    /// OSDs.
    pub fn advised_cpus(&self) -> u64 {
        1 + u64::from(self.coordinator) + self.osds.cpus()
    }

    /// The number of logical CPUs that VMs may not use, on a node with `cpus` of them. By default it is at most a
    /// third, because the services can also use the other CPUs.
    pub fn cpus_on(&self, cpus: usize) -> usize {
        let needed = usize::try_from(self.advised_cpus()).unwrap_or(usize::MAX);
        self.cpus.map_or_else(|| needed.min(cpus / 3).max(1), usize::from)
    }

    /// Explains the sum of [`Self::advised`].
    pub fn memory_parts(&self) -> String {
        let target = ByteSize::of(self.osd_target(0));
        self.parts(
            &ByteSize::of(SYSTEM),
            &ByteSize::of(COORDINATOR),
            format!("{} × {target} × 1.25", Osds(self.osds.total())),
        )
    }

    /// Explains the sum of [`Self::advised_cpus`].
    pub fn cpu_parts(&self) -> String {
        let osds = format!("{} for {}", self.osds.cpus(), Osds(self.osds.total()));
        self.parts(&1, &1, osds)
    }

    /// Joins the parts of a sum that apply to this node.
    fn parts(&self, system: &dyn Display, coordinator: &dyn Display, osds: String) -> String {
        let coordinator = self.coordinator.then(|| format!("{coordinator} for a coordinator"));
        let osds = (self.osds.total() > 0).then_some(osds);
        let parts = [Some(format!("{system} for the system")), coordinator, osds];
        parts.into_iter().flatten().collect::<Vec<_>>().join(" + ")
    }
}

/// A number of OSDs as text: `1 OSD`, `2 OSDs`.
struct Osds(u64);

impl Display for Osds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} OSD{}", self.0, if self.0 == 1 { "" } else { "s" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn reserve(coordinator: bool, nvme: u32) -> Reserve {
        Reserve {
            coordinator,
            osds: OsdCounts { nvme, ..OsdCounts::default() },
            ..Reserve::default()
        }
    }

    #[test]
    fn reserve_grows_with_the_osds() {
        assert_eq!(reserve(false, 10).memory_on(128 * GIB, 10), 52 * GIB);
        assert_eq!(reserve(true, 1).memory_on(128 * GIB, 0), 10 * GIB);
        assert_eq!(reserve(false, 0).memory_on(128 * GIB, 0), 2 * GIB);
        // More disks with OSDs match the rules than the rules ask for.
        assert_eq!(reserve(false, 1).memory_on(128 * GIB, 3), 17 * GIB);
    }

    #[test]
    fn small_nodes_have_smaller_osds() {
        let memory = 16 * GIB - (GIB / 2);
        assert_eq!(reserve(true, 1).osd_target(memory), 2 * GIB);
        assert_eq!(reserve(true, 1).memory_on(memory, 1), 7 * GIB + GIB / 2);
        assert_eq!(reserve(true, 1).osd_target(32 * GIB), 4 * GIB);
        let given = Reserve { osd_memory: Some(ByteSize::mib(3072)), ..reserve(true, 1) };
        assert_eq!(given.osd_target(memory), 3 * GIB);
        // A bundle from an older release may have a target below Ceph's minimum.
        let too_small = Reserve { osd_memory: Some(ByteSize::mib(512)), ..reserve(true, 1) };
        assert_eq!(too_small.osd_target(memory), LEAST_OSD_MEMORY.bytes());
    }

    #[test]
    fn cpus_and_memory_of_the_cluster_file_are_independent() {
        let memory = Reserve { memory: Some(ByteSize::mib(2048)), ..reserve(true, 4) };
        assert_eq!((memory.memory_on(64 * GIB, 4), memory.cpus_on(64)), (2 * GIB, 18));
        let cpus = Reserve { cpus: Some(3), ..reserve(true, 4) };
        assert_eq!((cpus.memory_on(64 * GIB, 4), cpus.cpus_on(64)), (25 * GIB, 3));
    }

    #[test]
    fn default_reserve_is_at_most_a_third_of_the_cpus() {
        assert_eq!(reserve(true, 8).cpus_on(24), 8);
        assert_eq!(reserve(true, 8).cpus_on(2), 1);
        assert_eq!(reserve(false, 0).cpus_on(24), 1);
    }
}
