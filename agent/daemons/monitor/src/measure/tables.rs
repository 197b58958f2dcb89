//! Measures how full the kernel's tables of neighbours and of tracked connections are. A full table drops packets.

use std::path::Path;

use super::samples::{Metric, Samples, number, read};

const ENTRIES: Metric = ("node_table_entries", "Entries in a table of the kernel.");
const LIMIT: Metric = ("node_table_limit", "Entries that a table of the kernel can hold.");

/// A container lacks some of the files, and then has no samples for them.
pub(super) fn measure(root: &Path, all: &mut Samples) {
    let settings = root.join("proc/sys/net");
    for (table, statistics, family) in
        [("neighbours_ipv4", "arp_cache", "ipv4"), ("neighbours_ipv6", "ndisc_cache", "ipv6")]
    {
        let labels = [("table", table)];
        all.add(ENTRIES, &labels, neighbours(&read(root.join("proc/net/stat").join(statistics))));
        all.add(LIMIT, &labels, number(settings.join(family).join("neigh/default/gc_thresh3")));
    }
    let labels = [("table", "connections")];
    all.add(ENTRIES, &labels, number(settings.join("netfilter/nf_conntrack_count")));
    all.add(LIMIT, &labels, number(settings.join("netfilter/nf_conntrack_max")));
}

/// After a heading, each CPU has a line that begins with the entries of the whole table, in hexadecimal.
fn neighbours(statistics: &str) -> Option<f64> {
    let entries = statistics.lines().nth(1)?.split_whitespace().next()?;
    u32::from_str_radix(entries, 16).ok().map(f64::from)
}
