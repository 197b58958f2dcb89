//! Passes the records of networks to `trilith-network`, and its report to the other nodes.

use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;
use tokio::time::{Interval, MissedTickBehavior, interval};
use trilith_core::cluster::vms::{TREE, Vm};
use trilith_core::types::names::VmId;
use trilith_core::types::networks::Records;
use trilith_core::types::networks::catalog::{Catalog, REPORT, Report};
use trilith_host::fs;
use trilith_zookeeper::{Cache, Change};

/// The time between two looks at the report.
const PERIOD: Duration = Duration::from_millis(500);

/// The report of `trilith-network`.
pub(super) struct Networks {
    report: Report,
    /// `None`: the cluster has no networks, so the report does not change.
    ticks: Option<Interval>,
}

/// The records of all networks.
pub(super) fn records(cache: &Cache) -> Records {
    Records::read(|folder| cache.all::<Value>(folder).into_values().map(|it| it.value).collect())
}

/// The changes that remove the ports of a VM.
pub(super) fn disconnect(vm: &Vm, cache: &Cache) -> Vec<Change> {
    let paths = if vm.spec.has_ports() { records(cache).paths_of(&vm.id) } else { Vec::new() };
    let delete = |path: String| {
        Some(Change::Delete { version: cache.get::<Value>(&path).ok()??.version, path })
    };
    paths.into_iter().filter_map(delete).collect()
}

/// A missing report is an empty one.
fn read() -> Report {
    fs::read(REPORT).ok().and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default()
}

impl Networks {
    pub(super) fn new() -> Self {
        Self { report: Report::default(), ticks: None }
    }

    /// Returns the catalog for this node, and its present report.
    pub(super) fn update(&mut self, cache: &Cache, vms: &BTreeMap<VmId, Vm>) -> (Catalog, Report) {
        /// The part of a node's report that is needed.
        #[derive(Deserialize)]
        struct Node {
            networks: Report,
        }
        let records = records(cache);
        let nodes = if records.publics.is_empty() {
            BTreeMap::new()
        } else {
            cache.all::<Node>(&format!("{TREE}/nodes"))
        };
        let lives = |id: &str| {
            cache.contains(&format!("{TREE}/nodes/{id}/alive"))
                && !cache.contains(&format!("{TREE}/fences/{id}"))
        };
        let reports: Vec<&Report> =
            nodes.iter().filter(|(id, _)| lives(id)).map(|(_, it)| &it.value.networks).collect();
        self.report = read();
        let is_needed = !records.networks.is_empty() || self.report != Report::default();
        self.ticks = is_needed.then(|| self.ticks.take().unwrap_or_else(ticks));
        (Catalog::new(records, vms.values(), &reports), self.report.clone())
    }

    /// Waits until the report differs from the last one. Cancel-safe.
    pub(super) async fn changed(&mut self) {
        let Some(ticks) = &mut self.ticks else { return pending().await };
        loop {
            ticks.tick().await;
            if read() != self.report {
                return;
            }
        }
    }
}

fn ticks() -> Interval {
    let mut ticks = interval(PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}
