//! Simulates idle hypervisors: towards ZooKeeper, the keepers, and `trilith apply`. They have no BGP, no metrics and no API.

mod agents; // answers to `trilith apply`
mod leases; // connections to the keepers
mod sessions; // sessions and records in ZooKeeper

use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use trilith_tests::lab::Lab;

use crate::table::Table;
use sessions::Sessions;

/// The simulated nodes. They end when this value is dropped.
pub(super) struct Nodes {
    runtime: Runtime,
    ids: Vec<u16>,
    sessions: Arc<Sessions>,
    /// One for each session.
    tasks: JoinSet<()>,
}

impl Nodes {
    /// Creates these nodes, as copies of node 4 that have staged the next release. They are off.
    pub(super) fn new(lab: &Lab, ids: Vec<u16>) -> Result<Self> {
        // The threads of the runtime stay in the lab's network.
        lab.inside(|| {
            let runtime = Runtime::new()?;
            let sessions = runtime.block_on(Sessions::prepare(lab, &ids))?.into();
            Ok(Self { runtime, ids, sessions, tasks: JoinSet::new() })
        })
    }

    /// Switches on all nodes up to this ID at once. Returns whether they are online within `limit`.
    pub(super) fn switch_on(&mut self, last: u16, limit: Duration) -> bool {
        let ids: Vec<u16> = self.ids.iter().copied().filter(|id| *id <= last).collect();
        let _context = self.runtime.enter();
        self.sessions.start_at_once(&ids, &mut self.tasks);
        self.are_online(limit)
    }

    fn are_online(&self, limit: Duration) -> bool {
        (1..=limit.as_secs()).any(|second| {
            // The number of sessions sends no event.
            sleep(Duration::from_secs(1));
            if second % 30 == 0 {
                eprintln!("{}", self.progress());
            }
            self.sessions.online() == self.tasks.len()
        })
    }

    /// Describes how far the sessions are, and why the last one has failed.
    pub(super) fn progress(&self) -> String {
        let (online, all) = (self.sessions.online(), self.tasks.len());
        format!("{online} of {all} sessions are online; {}", self.sessions.troubles())
    }

    pub(super) fn switch_off(&mut self) {
        self.runtime.block_on(self.tasks.shutdown());
    }

    /// Renews the leases of all nodes during this work, and adds the number of those that have failed.
    pub(super) fn with_leases(
        &self,
        table: &mut Table,
        lab: &Lab,
        work: impl FnOnce(&mut Table) -> Result<()>,
    ) -> Result<()> {
        let mut leases = lab.inside(|| self.runtime.block_on(leases::start(lab, &self.ids)))?;
        work(table)?;
        table.add(
            "    failed leases",
            &std::iter::from_fn(|| leases.try_join_next()).count().to_string(),
            "0",
        );
        Ok(())
    }

    /// Answers `trilith apply` from now on. The nodes have the present cluster file.
    pub(super) fn answer_operators(&self, lab: &Lab) -> Result<()> {
        lab.inside(|| self.runtime.block_on(agents::start(lab, &self.ids)))
    }

    /// Adds the number of sessions that have ended since the last call.
    pub(super) fn add_failures(&self, table: &mut Table) {
        table.add("    lost sessions", &self.sessions.take_lost().to_string(), "0");
    }
}
