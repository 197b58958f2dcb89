//! The load of a coordinator and of a hypervisor while nothing happens in the cluster.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use trilith_tests::lab::{Container, Lab};
use trilith_tests::quorums::{nodes, zookeeper_answer, zookeeper_report};

use crate::table::Table;

/// The time for services to complete their start, and then the time of the measurement.
const PERIOD: Duration = Duration::from_secs(30);

/// Prints each unit with its processor time in microseconds, and its memory without files in KiB.
const UNITS: &str = r#"cd /sys/fs/cgroup/system.slice
for unit in *.service *.slice; do
    files=$(find "$unit" -name cgroup.procs -exec sed 's|.*|/proc/&/status|' {} +)
    awk -v unit="$unit" '/^usage_usec/ { cpu = $2 } /^RssAnon/ { kib += $2 } END { print unit, cpu, kib + 0 }' "$unit/cpu.stat" $files || true
done"#;

/// Adds the sums of both nodes, their three busiest units, and the requests to ZooKeeper.
pub(super) fn figures(table: &mut Table, lab: &Lab) -> Result<()> {
    let both = [("a coordinator", lab.node("n1")?), ("a hypervisor", lab.node("n4")?)];
    // Both times are part of the measurement.
    sleep(PERIOD);
    let (begin, requested) = (Instant::now(), requests(lab)?);
    let before = [units(&both[0].1)?, units(&both[1].1)?];
    // As above.
    sleep(PERIOD);
    let seconds = begin.elapsed().as_secs_f64();
    table.add(
        "  requests to ZooKeeper",
        &format!("{:.0} a second", (requests(lab)? - requested) / seconds),
        "",
    );
    let shown = |cpu: f64, kib: f64| {
        format!("{:.1} % of a core, {:.0} MiB", cpu / seconds / 1e4, kib / 1024.0)
    };
    for ((what, node), before) in both.iter().zip(before) {
        let used = |(unit, (cpu, kib)): (String, (f64, f64))| {
            Some((cpu - before.get(&unit)?.0, kib, unit))
        };
        let mut all: Vec<_> = units(node)?.into_iter().filter_map(used).collect();
        all.sort_by(|a, b| b.0.total_cmp(&a.0));
        let sums = shown(all.iter().map(|it| it.0).sum(), all.iter().map(|it| it.1).sum());
        table.add(&format!("  all services of {what}"), &sums, "");
        for (cpu, kib, unit) in all.iter().take(3) {
            table.add(&format!("    {unit}"), &shown(*cpu, *kib), "");
        }
    }
    Ok(())
}

fn units(node: &Container<'_>) -> Result<BTreeMap<String, (f64, f64)>> {
    let unit = |line: &str| {
        let mut words = line.split(' ');
        Some((words.next()?.to_owned(), (words.next()?.parse().ok()?, words.next()?.parse().ok()?)))
    };
    Ok(node.shell(UNITS)?.lines().filter_map(unit).collect())
}

/// The number of reads and writes of entries below `/trilith` on all ZooKeeper servers. It has no pings and no `sync`.
pub(super) fn accesses(lab: &Lab) -> Result<u64> {
    let mut sum = 0;
    for node in &nodes(lab)? {
        let answer = zookeeper_answer(node, "mntr")?;
        let counters: Vec<_> =
            answer.lines().filter(|it| it.starts_with("zk_cnt_trilith_")).collect();
        ensure!(
            !counters.is_empty(),
            "{} has no counters for /trilith: {answer:.300}",
            node.name()
        );
        for value in counters.iter().filter_map(|it| it.split_whitespace().nth(1)) {
            sum += value.parse::<u64>()?;
        }
    }
    Ok(sum)
}

/// The number of requests that all ZooKeeper servers have received.
fn requests(lab: &Lab) -> Result<f64> {
    nodes(lab)?.iter().map(|node| Ok(zookeeper_report(node, "Received")?.parse::<f64>()?)).sum()
}
