//! Measures QEMU's driver for Ceph against `rbd bench`, with and without tcmalloc. No guest runs, so this needs no KVM.

use anyhow::Result;
use trilith_node::vms::definition::ALLOCATOR;
use trilith_tests::api::cluster;
use trilith_tests::lab::Container;

use crate::table::{Table, median};

/// The kind of the requests, their depth and their number. They have 4 KiB and follow each other on the disk, because
/// `qemu-img bench` has no random pattern.
type Load = (&'static str, u32, u32);

const LOADS: [Load; 4] =
    [("read", 1, 2000), ("read", 32, 8000), ("write", 1, 300), ("write", 32, 2000)];

/// `qemu-img bench` with the format and the cache mode of a VM's disk.
const QEMU: &str = "qemu-img bench -f raw -t none --pattern 90 rbd:machines/bench:id=libvirt";

pub(crate) fn figures(table: &mut Table, rounds: usize) -> Result<()> {
    let lab = cluster()?;
    let node = lab.node("n4")?;
    // Reads of blocks that were never written would not reach an OSD.
    node.shell(&format!(
        "rbd create --id libvirt --size 32M machines/bench && {QEMU} -w -s 4M -d 1 -c 8"
    ))?;
    for load @ (kind, depth, _) in LOADS {
        let [ours, glibc, plain] = rates(&node, &commands(load), rounds)?;
        let title = format!("{kind}s of 4 KiB by `qemu-img bench`, depth {depth}");
        table.add(&title, &format!("{ours:.0} IOPS"), "");
        table.add("  without tcmalloc", &format!("{glibc:.0} IOPS"), "");
        table.add("  by `rbd bench`", &format!("{plain:.0} IOPS"), "");
        table.add_at_least("  speed against `rbd bench`", ours / plain, 0.9);
    }
    Ok(())
}

/// Commands that print the requests per second: QEMU with and without tcmalloc, and `rbd bench`.
fn commands((kind, depth, count): Load) -> [String; 3] {
    let write = if kind == "write" { "-w" } else { "" };
    let qemu = format!(
        "{QEMU} {write} -s 4k -d {depth} -c {count} | awk '/^Run completed/ {{ print {count} / $4 }}'"
    );
    let plain = format!(
        "rbd bench --id libvirt --rbd-cache=false --io-type {kind} --io-pattern full-seq --io-size 4K \
         --io-threads {depth} --io-total {}K machines/bench | awk '/^elapsed/ {{ print $6 }}'",
        count * 4
    );
    // grep fails without a result, so that the error has the messages of the program.
    [format!("LD_PRELOAD={ALLOCATOR} {qemu}"), qemu, plain].map(|command| command + " | grep .")
}

/// The median result of each command. They alternate, and each round begins with another one.
fn rates(node: &Container<'_>, commands: &[String; 3], rounds: usize) -> Result<[f64; 3]> {
    let mut samples: [Vec<f64>; 3] = [Vec::new(), Vec::new(), Vec::new()];
    for turn in (0..rounds).flat_map(|round| round..round + 3) {
        let rate: f64 = node.shell(&commands[turn % 3])?.trim().parse()?;
        samples[turn % 3].push(rate);
    }
    Ok(samples.map(median))
}
