//! Resource limits of units, and the CPUs and memory of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::Reserve;

/// Resource limits that are set at run time and never stored on disk (systemd.resource-control(5)). A limit that is
/// `None` keeps its value from the unit's file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// `MemoryMax=` in bytes: above it, processes of the unit are killed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_max: Option<u64>,
    /// `MemoryHigh=` in bytes: above it, the unit's processes are slowed down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_high: Option<u64>,
    /// `MemoryLow=` in bytes: memory that is protected from reclaim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_low: Option<u64>,
    /// `CPUWeight=`, 1 to 10000; the default is 100.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_weight: Option<u64>,
    /// `IOWeight=`, 1 to 10000; the default is 100.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub io_weight: Option<u64>,
    /// `AllowedCPUs=`, by their numbers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allowed_cpus: Option<BTreeSet<u16>>,
}

impl Limits {
    /// The systemd property of [`Limits::allowed_cpus`], the only limit that is not a number.
    pub const ALLOWED_CPUS: &str = "AllowedCPUs";

    /// The numeric limits, by the names of their systemd properties.
    pub fn numbers_mut(&mut self) -> [(&'static str, &mut Option<u64>); 5] {
        let Self { memory_max, memory_high, memory_low, cpu_weight, io_weight, allowed_cpus: _ } =
            self;
        [
            ("MemoryMax", memory_max),
            ("MemoryHigh", memory_high),
            ("MemoryLow", memory_low),
            ("CPUWeight", cpu_weight),
            ("IOWeight", io_weight),
        ]
    }

    /// The numeric limits that are set.
    pub fn numbers(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let all = self.clone().numbers_mut().map(|(name, value)| (name, *value));
        all.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }

    /// The limits that differ from `observed`.
    #[must_use]
    pub fn differing(&self, observed: &Self) -> Self {
        let (mut differing, mut observed) = (self.clone(), observed.clone());
        for ((_, wanted), (_, is)) in
            differing.numbers_mut().into_iter().zip(observed.numbers_mut())
        {
            *wanted = wanted.filter(|_| *wanted != *is);
        }
        differing.allowed_cpus.take_if(|cpus| Some(&*cpus) == observed.allowed_cpus.as_ref());
        differing
    }

    /// Whether no limit is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl fmt::Display for Limits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut words: Vec<String> =
            self.numbers().map(|(name, value)| format!("{name}={value}")).collect();
        words.extend(self.allowed_cpus.as_ref().map(|cpus| {
            let cpus: Vec<_> = cpus.iter().map(ToString::to_string).collect();
            format!("{}={}", Self::ALLOWED_CPUS, cpus.join(","))
        }));
        f.write_str(&words.join(" "))
    }
}

/// CPUs and memory of the host, and their use by OSDs and VMs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Capacity {
    /// The logical CPUs that are online, by number; empty if unknown.
    pub cpus: BTreeSet<u16>,
    /// The CPUs of each core with several threads, by the core's lowest CPU. Any other CPU is a core of its own.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub cores: BTreeMap<u16, BTreeSet<u16>>,
    /// The CPUs of the efficiency cores of a hybrid processor.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub efficient: BTreeSet<u16>,
    /// Bytes of memory; 0 if unknown.
    pub memory: u64,
    /// Number of activated OSDs.
    pub osds: u64,
    /// Bytes of memory that VMs use now and that the kernel cannot reclaim.
    pub used: u64,
}

/// Minimum memory for a useful VM, including the overhead of QEMU.
const LEAST_VM: u64 = 512 << 20;

impl Capacity {
    /// Limits to all CPUs and memory except the reserve. The other limits are those of `limits`.
    pub(crate) fn without(&self, reserve: Reserve, limits: &Limits) -> Limits {
        // On a host that is too small, VMs get half of the memory, so that a VM that a person starts anyway can run.
        let memory = self.for_vms(reserve).unwrap_or(self.memory / 2);
        Limits {
            // Unknown CPUs or memory are not limited.
            allowed_cpus: (!self.cpus.is_empty()).then(|| self.shared_cpus(reserve)),
            memory_max: (self.memory > 0).then_some(memory),
            ..limits.clone()
        }
    }

    /// Memory that VMs may use; `None` if too little is left for any VM.
    pub(crate) fn for_vms(&self, reserve: Reserve) -> Option<u64> {
        let reserved = reserve.memory_on(self.memory, self.osds);
        self.memory.checked_sub(reserved).filter(|left| *left >= LEAST_VM)
    }

    /// The CPUs that VMs may use. Whole cores are reserved: a VM's thread on the second CPU of a core would take half
    /// of that core. Efficiency cores are reserved first, so that VMs keep the fast ones. Otherwise the lowest numbers
    /// come first, since kernel work and processes without CPU affinity tend to run there.
    /// On a host that is too small for the reserve, VMs get half of the CPUs.
    fn shared_cpus(&self, reserve: Reserve) -> BTreeSet<u16> {
        let all = self.cpus.len();
        let wanted = reserve.cpus_on(all);
        let mut reserved = BTreeSet::new();
        let mut cores: Vec<_> = self.by_core().collect();
        cores.sort_by_key(|core| core.is_disjoint(&self.efficient));
        for core in cores {
            if reserved.len() >= wanted {
                break;
            }
            reserved.extend(core);
        }
        if reserved.len() >= all {
            let slow = self.cpus.intersection(&self.efficient);
            let fast = self.cpus.difference(&self.efficient);
            reserved = slow.chain(fast).take(all / 2).copied().collect();
        }
        self.cpus.difference(&reserved).copied().collect()
    }

    /// The online CPUs of each core, the core with the lowest number first.
    fn by_core(&self) -> impl Iterator<Item = BTreeSet<u16>> {
        let mut cores: BTreeMap<u16, BTreeSet<u16>> = BTreeMap::new();
        for cpu in &self.cpus {
            let first = self.cores.iter().find(|(_, threads)| threads.contains(cpu));
            cores.entry(first.map_or(*cpu, |(first, _)| *first)).or_default().insert(*cpu);
        }
        cores.into_values()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn efficiency_cores_are_reserved_first() {
        // An i5-1235U: two fast cores with two threads each, and eight efficiency cores.
        let capacity = Capacity {
            cpus: (0..12).collect(),
            cores: [(0, [0, 1].into()), (2, [2, 3].into())].into(),
            efficient: (4..12).collect(),
            ..Capacity::default()
        };
        let shared = |cpus| {
            let reserve = Reserve { cpus: Some(cpus), ..Reserve::default() };
            capacity.shared_cpus(reserve).into_iter().collect::<Vec<_>>()
        };
        assert_eq!(shared(4), [0, 1, 2, 3, 8, 9, 10, 11]);
        assert_eq!(shared(9), [2, 3]);
        assert_eq!(shared(12), [0, 1, 2, 3, 10, 11]);
    }
}
