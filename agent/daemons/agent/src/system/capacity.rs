//! The capacity of the host, and its use by everything except VMs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use trilith_node::ceph::osds;
use trilith_node::services::Capacity;

/// Reads the capacity from the kernel. Unknown values limit nothing.
pub(crate) fn look() -> Capacity {
    let cpus = parse_cpus(&text("/sys/devices/system/cpu/online"));
    let cores = cores(&cpus, |cpu| {
        text(format!("/sys/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list"))
    });
    Capacity {
        cores,
        cpus,
        // Only Intel's hybrid processors have this file.
        efficient: parse_cpus(&text("/sys/devices/cpu_atom/cpus")),
        memory: memory(),
        osds: osds(),
        used: parse_used(&text("/sys/fs/cgroup/machine.slice/memory.stat")),
    }
}

/// The host's memory in bytes; 0 if it cannot be read.
pub(crate) fn memory() -> u64 {
    parse_memory(&text("/proc/meminfo"))
}

fn text(path: impl AsRef<Path>) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

/// The number of activated OSDs: each has a folder.
fn osds() -> u64 {
    let entries = std::fs::read_dir(osds::ACTIVE).into_iter().flatten().flatten();
    let osds = entries.filter(|entry| entry.file_name().as_encoded_bytes().starts_with(b"ceph-"));
    u64::try_from(osds.count()).unwrap_or_default()
}

/// The cores with several threads, from the kernel's list for each CPU.
fn cores(cpus: &BTreeSet<u16>, siblings: impl Fn(u16) -> String) -> BTreeMap<u16, BTreeSet<u16>> {
    let lists = cpus.iter().map(|cpu| parse_cpus(&siblings(*cpu)));
    let shared = lists.filter(|threads| threads.len() > 1);
    shared.filter_map(|threads| Some((*threads.first()?, threads))).collect()
}

/// A list of CPUs such as `0-3,8` (cpuset(7), "List format").
fn parse_cpus(text: &str) -> BTreeSet<u16> {
    let range = |range: &str| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        Some(first.parse().ok()?..=last.parse().ok()?)
    };
    text.trim().split(',').filter_map(range).flatten().collect()
}

/// `MemTotal` in bytes, 0 if there is none (`/proc/meminfo`).
fn parse_memory(text: &str) -> u64 {
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"));
    let kib = total.and_then(|total| total.trim().strip_suffix(" kB")?.parse::<u64>().ok());
    kib.map_or(0, |kib| kib * 1024)
}

/// The memory of a cgroup that is not the page cache, in bytes (`memory.stat`).
fn parse_used(text: &str) -> u64 {
    let number = |line: &str| {
        let (name, number) = line.split_once(' ')?;
        matches!(name, "anon" | "shmem").then(|| number.parse::<u64>().ok()).flatten()
    };
    text.lines().filter_map(number).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_files_of_the_kernel() {
        assert_eq!(parse_cpus("0-2,8\n"), BTreeSet::from([0, 1, 2, 8]));
        assert_eq!(parse_cpus("0\n"), BTreeSet::from([0]));
        assert_eq!(parse_cpus(""), BTreeSet::new());
        let text = "MemTotal:       24614408 kB\nMemFree:        19791100 kB\n";
        assert_eq!(parse_memory(text), 24_614_408 << 10);
        assert_eq!(parse_memory("MemFree: 1 kB\n"), 0);
        assert_eq!(parse_used("anon 4096\nfile 8192\nkernel 1\nshmem 512\n"), 4608);
    }

    #[test]
    fn only_cores_with_several_threads_are_listed() {
        // Two cores with two threads each, and two with one.
        let siblings = |cpu| match cpu {
            0 | 2 => "0,2\n",
            1 | 3 => "1,3\n",
            4 => "4\n",
            _ => "",
        };
        let cores = cores(&(0..6).collect(), |cpu| siblings(cpu).to_owned());
        assert_eq!(cores, BTreeMap::from([(0, [0, 2].into()), (1, [1, 3].into())]));
    }
}
