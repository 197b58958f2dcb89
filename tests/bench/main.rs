//! Prints Trilith's benchmark results, all measured in one run on one host. Comparisons are also printed as a ratio.
//! `ci/bench` runs this program.

#![expect(clippy::print_stdout, reason = "figures are this program's output")]

use std::process::ExitCode;
use std::thread;

use anyhow::{Result, anyhow, ensure};
use clap::{Parser, ValueEnum as _};

mod backups; // speed and memory of backups and restores
mod boot; // power-on to converged, compared with a bare Debian
mod build; // full build, rebuild, sizes
mod check; // the check of a cluster file with a thousand nodes
mod disks; // QEMU's driver for Ceph, compared with `rbd bench`
mod failover; // times from a failure until addresses and VMs are back
mod growth; // clusters of fifty real and a thousand simulated nodes
mod idle; // the resources of an idle agent
mod install; // installation from a stick, compared with the disk's speed and a normal boot
mod netboot; // network boot to converged, compared with a disk
mod networkd; // the same network as configuration of systemd-networkd
mod node; // configuration to converged, in a running node
mod quorums; // power-on to all quorums, and the cost of the agents then
mod replicas; // the first round of a replica
mod rollout; // lost quorums and writers' pauses during a rollout
mod services; // time to notice and restart a killed service
mod table; // the output table
mod thousand; // an agent in a cluster of a thousand nodes
mod upgrade; // bytes, time, memory and downtime of an upgrade
mod vms; // creation and moves of VMs, and the API with a thousand of them

use table::Table;

/// Print Trilith's benchmark results. Needs root, built programs and an image.
#[derive(Debug, Parser)]
struct Options {
    /// Run only these groups of benchmarks; by default all.
    #[arg(value_enum)]
    groups: Vec<Group>,
    /// The number of measurements for each comparison; the median is printed.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// The size of the cluster for `fifty`, `simulated` and `scale`, instead of 50 and 1000.
    #[arg(long, value_parser = clap::value_parser!(u16).range(4..4000))]
    nodes: Option<u16>,
    /// Run only these parts of `backups`; by default all.
    #[arg(long, value_enum, value_delimiter = ',')]
    parts: Vec<backups::Part>,
    /// GiB of random data for `backups` and `replicas`. The lab's disks have no room for more than the default.
    #[arg(long, default_value_t = 4)]
    gib: u32,
    /// Run one job whose memory `backups` measures.
    #[arg(long, value_enum, hide = true)]
    job: Option<backups::memory::Job>,
}

/// A group of benchmarks that run together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Group {
    /// Network convergence, compared with systemd-networkd.
    Node,
    /// Power-on to converged, compared with a bare Debian's power-on to login.
    Boot,
    /// Installation of a node from a stick: seconds and bytes.
    Install,
    /// Network boot to converged, compared with a disk; the memory of a node without a disk.
    Netboot,
    /// Full build, and rebuild after a change of the agent.
    Build,
    /// `trilith config check` for a thousand nodes.
    Check,
    /// Power-on to all quorums, from empty disks and with data; the cost of the agents in a formed cluster.
    Quorums,
    /// The agents of a cluster of a thousand nodes.
    Thousand,
    /// Load, `apply`, power-on and rollout of fifty nodes in containers.
    Fifty,
    /// Load and rollout of four nodes in containers among a thousand simulated ones.
    Simulated,
    /// Power-on of a thousand simulated nodes, and the requests for a change of a VM at two sizes.
    Scale,
    /// Time to notice and restart killed services, in a cluster in containers.
    Services,
    /// Upgrade of one node.
    Upgrade,
    /// Rollout over a cluster in containers, while clients write to it.
    Rollout,
    /// Creation and moves of VMs, compared with libvirt alone; the API with a thousand VMs.
    Vms,
    /// The plan for a file with a thousand unchanged VMs.
    Files,
    /// QEMU's driver for Ceph with and without tcmalloc, compared with `rbd bench`.
    Disks,
    /// Handover and failure of the primary, and recovery of VMs, in a cluster in containers.
    Failover,
    /// Backups and restores, compared with `rbd export` and `rbd import`; their memory.
    Backups,
    /// The first round of a replica, compared with `rbd export` into `rbd import`.
    Replicas,
    /// Sizes of the build results.
    Sizes,
}

fn main() -> ExitCode {
    match run(&Options::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: &Options) -> Result<()> {
    if let Some(job) = options.job {
        return backups::memory::work(job, options.gib);
    }
    let wanted = |group: &&Group| options.groups.is_empty() || options.groups.contains(group);
    let mut table = Table::new();
    let mut groups: Vec<&Group> = Group::value_variants().iter().filter(wanted).collect();
    // That group replaces the image which the others measure.
    groups.sort_by_key(|group| **group == Group::Build);
    let mut failed = Vec::new();
    for group in groups {
        if let Err(error) = measure(&mut table, *group, options) {
            eprintln!("bench: {group:?}: {error:#}");
            failed.push(group);
        }
    }
    table.finish();
    ensure!(failed.is_empty(), "these groups have failed: {failed:?}");
    Ok(())
}

fn measure(table: &mut Table, group: Group, options: &Options) -> Result<()> {
    let Options { rounds, nodes, gib, .. } = *options;
    match group {
        Group::Sizes => build::sizes(table),
        Group::Check => check::thousand_nodes(table, rounds),
        Group::Node => apart(|| node::figures(table, rounds)),
        Group::Services => services::figures(table, rounds),
        Group::Boot => apart(|| boot::figures(table, rounds)),
        Group::Install => apart(|| install::figures(table, rounds)),
        Group::Upgrade => apart(|| upgrade::figures(table, rounds)),
        Group::Rollout => rollout::figures(table),
        Group::Netboot => netboot::figures(table, rounds),
        Group::Quorums => quorums::figures(table, rounds),
        Group::Vms => vms::figures(table, rounds),
        Group::Files => vms::files(table, rounds),
        Group::Disks => disks::figures(table, rounds),
        Group::Failover => failover::figures(table, rounds),
        Group::Backups => backups::figures(table, &options.parts, gib),
        Group::Replicas => replicas::figures(table, gib),
        Group::Thousand => thousand::figures(table),
        Group::Fifty => growth::real(table, nodes.unwrap_or(50)),
        Group::Simulated => growth::simulated(table, nodes.unwrap_or(1000)),
        Group::Scale => growth::scale(table, nodes.unwrap_or(1000)),
        Group::Build => build::times(table),
    }
}

/// Runs a group in a thread of its own, because a group may move its thread into another network namespace.
fn apart<T: Send>(group: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    let outcome = thread::scope(|scope| scope.spawn(group).join());
    outcome.map_err(|_| anyhow!("a group of figures panicked"))?
}
