//! Measures CPUs, memory, pressure, links and disks.

use std::path::Path;

use nix::sys::statvfs::statvfs;
use trilith_cluster::overview::{Vitals, float};
use trilith_node::vm_networks::names;

use super::samples::{Rates, Samples, entries, field, number, read};

pub(super) fn measure(root: &Path, all: &mut Samples, rates: &mut Rates, vitals: &mut Vitals) {
    let group = root.join("sys/fs/cgroup");
    let busy = field(&read(group.join("cpu.stat")), "usage_usec").map(|it| it / 1e6);
    let cpus = float(read(root.join("proc/stat")).matches("\ncpu").count().max(1) as u64);
    all.add(("node_cpus", "Logical CPUs."), &[], cpus);
    all.add(("node_cpu_seconds_total", "CPU time of all processes."), &[], busy);
    vitals.cpu = busy
        .and_then(|it| rates.of("cpu".into(), it))
        .map(|it| (100.0 * it / cpus).min(100.0).round());
    let memory = read(root.join("proc/meminfo"));
    let [total, free] =
        ["MemTotal", "MemAvailable"].map(|name| field(&memory, name).unwrap_or_default() * 1024.0);
    all.add(("node_memory_bytes", "Size of the memory."), &[], total);
    all.add(("node_memory_used_bytes", "Memory that cannot be freed."), &[], total - free);
    for resource in ["cpu", "io", "memory"] {
        let (text, labels) =
            (read(group.join(format!("{resource}.pressure"))), [("resource", resource)]);
        let (some, full) = text.split_once('\n').unwrap_or_default();
        all.add(
            ("node_waiting_seconds_total", "Time in which some processes waited."),
            &labels,
            field(some, "total").map(|it| it / 1e6),
        );
        all.add(
            ("node_stalled_seconds_total", "Time in which all processes waited."),
            &labels,
            field(full, "total").map(|it| it / 1e6),
        );
        vitals.stalled.extend(
            field(full, "avg300").filter(|_| resource != "cpu").map(|it| (resource.to_owned(), it)),
        );
    }
    if let Ok(var) = statvfs(&root.join("var")) {
        all.add(
            ("node_var_bytes", "Size of /var."),
            &[],
            float(var.blocks() * var.fragment_size()),
        );
        all.add(
            ("node_var_free_bytes", "Free space in /var."),
            &[],
            float(var.blocks_available() * var.fragment_size()),
        );
    }
    links(root, all);
    disks(root, all);
}

/// Measures cards, bonds, VLANs, and the bridges and tunnels of networks. The ports of VMs count with their VMs.
fn links(root: &Path, all: &mut Samples) {
    for (link, folder) in entries(root.join("sys/class/net")) {
        if link == "lo"
            || ["vnet", names::SHARED, names::TAGGED].iter().any(|it| link.starts_with(it))
            || names::mac(&link).is_some()
            || !folder.is_dir()
        {
            continue;
        }
        // Bonds, bridges, VLANs and tunnels have a type.
        let is_card = !read(folder.join("uevent")).contains("DEVTYPE=")
            && !link.starts_with(names::ALL.trim_end_matches('*'));
        all.add(("link_is_card", "1 for a network card."), &[("link", &link)], f64::from(is_card));
        all.add(
            ("link_up", "1 if the link has a carrier."),
            &[("link", &link)],
            number(folder.join("carrier")).unwrap_or_default(),
        );
        for (prefix, direction) in [("rx", "received"), ("tx", "sent")] {
            for (file, metric) in [
                ("bytes", ("link_bytes_total", "Traffic of a link.")),
                ("errors", ("link_errors_total", "Damaged packets.")),
                ("dropped", ("link_drops_total", "Dropped packets.")),
            ] {
                all.add(
                    metric,
                    &[("link", &link), ("direction", direction)],
                    number(folder.join(format!("statistics/{prefix}_{file}"))),
                );
            }
        }
    }
}

/// The columns are in the kernel's `Documentation/block/stat.rst`.
fn disks(root: &Path, all: &mut Samples) {
    for (disk, folder) in
        entries(root.join("sys/block")).iter().filter(|(_, it)| it.join("device").exists())
    {
        let columns: Vec<f64> =
            read(folder.join("stat")).split_whitespace().filter_map(|it| it.parse().ok()).collect();
        let column = |at: usize, unit: f64| columns.get(at).map(|it| it * unit);
        for (first, direction) in [(0, "read"), (4, "written")] {
            let labels = [("disk", disk.as_str()), ("direction", direction)];
            all.add(
                ("disk_operations_total", "Completed operations of a disk."),
                &labels,
                column(first, 1.0),
            );
            all.add(("disk_bytes_total", "Traffic of a disk."), &labels, column(first + 2, 512.0));
        }
        all.add(
            ("disk_busy_seconds_total", "Time in which a disk had work."),
            &[("disk", disk)],
            column(9, 0.001),
        );
    }
}
