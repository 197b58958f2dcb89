//! Measures this node. Each source has a loop of its own, so that one that hangs delays no other, and no scrape.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::Result;
use tokio::task::spawn_blocking;
use tracing::warn;
use trilith_cluster::overview::float;
use trilith_node::ports::API;
use trilith_node::render::monitor::METRICS;

use crate::files;
use crate::monitor::{Monitor, every};
use samples::{Rates, Samples};

mod ceph; // pools and OSDs
mod disks; // SMART
mod guests; // QEMUs, their ports and their moves
mod hardware; // ECC errors, and the sensors and events of the BMC
mod host; // CPUs, memory, pressure, links and disks
mod samples; // the text format of Prometheus
mod sensors; // temperatures, fans and power
pub(crate) mod services; // the daemons
mod tables; // neighbours and tracked connections
#[cfg(test)]
mod tests;
mod vms; // the running VMs

/// The seconds between two measurements.
const PERIOD: u64 = 10;

/// Runs until the program ends.
pub(crate) async fn run(monitor: &Monitor) {
    let (mut cpu, mut blocked, mut uses) = (Rates::default(), BTreeSet::new(), Rates::default());
    let mut faults = files::load(files::FAULTS).unwrap_or_default();
    tokio::join!(
        source(monitor, "the node", PERIOD / 2, async || {
            let (mut all, vitals) = (Samples::default(), &mut monitor.state().vitals);
            host::measure(Path::new("/"), &mut all, &mut cpu, vitals);
            tables::measure(Path::new("/"), &mut all);
            vitals.hung = services::measure(Path::new("/"), &mut all, &mut blocked);
            vitals.stopped = services::stopped(Path::new("/"));
            Ok(all)
        }),
        source(monitor, "the sensors", 3 * PERIOD, async || {
            let (all, hot) = spawn_blocking(|| sensors::measure(Path::new("/"))).await?;
            monitor.state().vitals.hot = hot;
            Ok(all)
        }),
        source(monitor, "the QEMUs", PERIOD / 2, async || {
            let root = Path::new("/");
            let found = spawn_blocking(|| (guests::qemus(root), Some(guests::ports(root)))).await?;
            let vitals = &mut monitor.state().vitals;
            (vitals.qemus, vitals.ports) = found;
            vitals.has_upstream_ports = true;
            vitals.drain_reported = guests::drain_reported(root);
            Ok(Samples::default())
        }),
        source(monitor, "the VMs", PERIOD, async || vms::measure(monitor, &mut uses).await),
        source(monitor, "Ceph", 2 * PERIOD, async || ceph::measure(monitor).await),
        source(monitor, "the disks", 60 * PERIOD, async || disks::measure(monitor).await),
        source(monitor, "the hardware", PERIOD, async || {
            Ok(hardware::measure(monitor, &mut faults).await)
        }),
        source(monitor, "the upstream network", PERIOD, async || Ok(upstream(monitor).await)),
        source(monitor, "the cluster", PERIOD / 2, async || {
            files::write(METRICS, text(monitor)).await;
            Ok(cluster(monitor))
        }),
    );
}

/// All metrics, in the text format of Prometheus.
pub(crate) fn text(monitor: &Monitor) -> String {
    monitor.state().metrics.values().map(String::as_str).collect()
}

async fn source(
    monitor: &Monitor,
    name: &'static str,
    seconds: u64,
    mut measure: impl AsyncFnMut() -> Result<Samples>,
) {
    let (mut timer, mut has_worked) = (every(seconds), true);
    loop {
        timer.tick().await;
        let result = measure().await;
        if let Some(error) = result.as_ref().err().filter(|_| has_worked) {
            warn!("cannot measure {name}: {error:#}");
        }
        has_worked = result.is_ok();
        monitor
            .state()
            .metrics
            .insert(name, result.unwrap_or_default().text(monitor.own.name.as_str()));
    }
}

/// Asks the API of up to three other nodes, until one answers.
async fn upstream(monitor: &Monitor) -> Samples {
    let (nodes, own) = (&monitor.settings.nodes, monitor.settings.node);
    let others = nodes.range(own..).skip(1).chain(nodes.range(..own));
    let others = others
        .filter_map(|(id, node)| Some((*id, node.upstream.filter(|it| *it != node.address)?)));
    let mut unreached = BTreeSet::new();
    for (id, address) in others.take(3) {
        let answer = monitor
            .clients
            .anonymous
            .get(format!("https://{}/v1", SocketAddr::new(address, API)))
            .send()
            .await;
        // A refusal has crossed the network too.
        if !answer.is_err_and(|error| crate::client::is_unreachable(&error)) {
            unreached.clear();
            break;
        }
        unreached.insert(id);
    }
    let mut all = Samples::default();
    all.add(
        ("node_upstream_lost", "1 if no other node answers on the upstream network."),
        &[],
        f64::from(!unreached.is_empty()),
    );
    monitor.state().vitals.unreached = unreached;
    all
}

/// The overview as metrics, for rules outside of the cluster.
fn cluster(monitor: &Monitor) -> Samples {
    let mut all = Samples::default();
    let Ok(overview) = monitor.overview() else { return all };
    all.add(
        ("cluster_may_lose_node", "1 if any one node may fail."),
        &[],
        f64::from(overview.resilience.safe),
    );
    let problems = overview.attention.iter().filter(|it| !it.expected);
    for it in problems {
        let labels = [("id", it.id.as_str()), ("urgency", &it.urgency.to_string())];
        all.add(("cluster_problems", "Problems that need a person."), &labels, 1.0);
    }
    for (state, count) in overview.vms.iter().flat_map(|it| &it.states) {
        all.add(("cluster_vms", "VMs on record."), &[("state", state)], float(*count as u64));
    }
    all
}
