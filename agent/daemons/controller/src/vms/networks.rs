//! Passes the records of networks to `trilith-network`, and its report to the other nodes.

use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;

use serde::Deserialize;
use tokio::time::{Interval, MissedTickBehavior, interval};
use trilith_cluster::networks::join;
use trilith_cluster::records::{Key, Kind, Snapshot};
use trilith_cluster::vms::{NodeVms, Vm};
use trilith_host::fs;
use trilith_types::names::{NodeId, VmId};
use trilith_types::networks::catalog::{Catalog, REPORT, Report};

/// The time between two looks at the report.
const PERIOD: Duration = Duration::from_millis(500);

/// The report of `trilith-network`.
pub(super) struct Networks {
    report: Report,
    /// `None`: the cluster has no networks, so the report does not change.
    ticks: Option<Interval>,
}

/// The reports of the nodes that have a session and no fence.
fn reports(records: &Snapshot) -> Vec<Report> {
    /// The part of a node's report that is needed.
    #[derive(Deserialize)]
    struct Node {
        networks: Report,
    }
    let part = |it: &NodeVms| Node { networks: it.networks.clone() };
    let report = |name: &str| {
        let id = NodeId::try_from(name.parse::<u16>().ok()?).ok()?;
        let lives = records.contains(&Key::alive(id)) && !records.contains(&Key::fence(id));
        lives.then_some(records.part_of_report(id, part)?.networks)
    };
    records.names_of(Kind::Report).into_iter().filter_map(report).collect()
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
    pub(super) fn update(
        &mut self,
        records: &Snapshot,
        vms: &BTreeMap<VmId, Vm>,
    ) -> (Catalog, Report) {
        let networks = (*records.networks).clone();
        let reports = if networks.publics.is_empty() { Vec::new() } else { reports(records) };
        let reports: Vec<&Report> = reports.iter().collect();
        self.report = read();
        let is_needed = !networks.networks.is_empty() || self.report != Report::default();
        self.ticks = is_needed.then(|| self.ticks.take().unwrap_or_else(ticks));
        (join::catalog(networks, vms.values(), &reports), self.report.clone())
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
