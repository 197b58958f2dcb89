//! The adapter for Ceph: the monitor's store, the permissions to start, and the monitor on this node.
//!
//! The monitor is queried over its admin socket, in JSON. It answers there even without quorum, and Ceph's libraries,
//! some 24 MiB of memory, are not needed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use trilith_node::ceph::osds::ACTIVE;
use trilith_node::ceph::rebuild::{FOUND, SEARCH};
use trilith_node::ceph::{
    Ceph, Desired, MANAGER_PERMIT, MONITOR_PERMIT, MONITORS, Monitor, Observed, SURVIVORS, Step,
    Store, answer,
};
use trilith_node::quorum::Others;
use trilith_node::quorum::rejoin::GRACE;
use trilith_node::quorum::restart_lock::Seen;
use trilith_node::services::OnChange;
use trilith_node::services::owned::PENDING;
use trilith_node::services::owned::ceph::MONITOR;
use trilith_types::names::NodeName;
use trilith_types::subject::Subject as _;

use super::files::{self, FileError, Watched};
use super::osds::{load, store};
use super::restart_lock::RestartLock;
use super::{admin_socket, rados};
use crate::error::chain;
use crate::peers::{Views, witnesses};
use crate::reconcile::{Host, HostError};
use crate::wake;

pub(crate) mod rebuild; // an operator's order to rebuild the store
#[cfg(test)]
mod tests;

/// The Ceph user for `osd ok-to-stop`. Every node has its key.
const USER: &str = "trilith";

/// The name of the mark in the store of a former coordinator's monitor.
const FORMER: &str = "former";

/// Interval between queries without an event: a monitor that loses its quorum sends no event to this node. A query
/// costs a few KiB over a socket.
const AGAIN: Duration = Duration::from_secs(5);

/// Lets the monitor of this node restart and continue with only these monitors, if it is one of them.
pub(crate) fn note_survivors(names: &[NodeName]) -> Result<(), FileError> {
    let text = names.iter().map(NodeName::as_str).collect::<Vec<_>>().join("\n") + "\n";
    for name in names {
        let store = Path::new(MONITORS).join(format!("ceph-{name}"));
        if store.exists() {
            files::publish(&store.join(SURVIVORS), &text)?;
            let mark = Path::new(PENDING).join(MONITOR.of_node(name).as_str());
            files::publish(&mark, &format!("{}\n", OnChange::Restart))?;
        }
    }
    Ok(())
}

/// The paths that the adapter uses; tests use others.
struct Places {
    monitors: PathBuf,
    monitor_permit: PathBuf,
    manager_permit: PathBuf,
    sockets: PathBuf,
    lock: RestartLock,
    /// The folder of the activated OSDs.
    osds: PathBuf,
}

/// This node's monitor.
pub(crate) struct Monitors {
    places: Places,
    views: watch::Receiver<Views>,
    files: Watched,
    /// The time of the next observation; `None` on a node without a monitor.
    again: Option<Instant>,
    /// The time of the first observation.
    began: Option<Instant>,
    requests: u64,
}

impl Monitors {
    /// Creates the adapter without an observation.
    pub(crate) fn new(views: watch::Receiver<Views>) -> Self {
        let places = Places {
            monitors: MONITORS.into(),
            monitor_permit: MONITOR_PERMIT.into(),
            manager_permit: MANAGER_PERMIT.into(),
            sockets: admin_socket::FOLDER.into(),
            lock: RestartLock::of(Ceph::NAME, Some("ceph-")),
            osds: ACTIVE.into(),
        };
        Self { places, views, files: Watched::default(), again: None, began: None, requests: 0 }
    }

    async fn look(&mut self, desired: &Desired) -> Result<Observed, FileError> {
        self.files.on(self.places.watched(desired))?;
        let is_early = self.began.get_or_insert_with(Instant::now).elapsed() < GRACE;
        let members = desired.members.keys().filter(|id| **id != desired.node);
        let others: Others = witnesses(&self.views.borrow_and_update(), members, Ceph::NAME);
        // Read before the monitor is queried: if the marks are gone, the restarted monitor answers.
        let lock = self.places.lock.look()?;
        let monitor = match self.places.socket(desired) {
            Some(socket) => self.ask(&socket).await,
            None => Monitor::Away("this node has no monitor".into()),
        };
        let objection = self.objection(desired, &lock, &monitor).await?;
        self.again = self.places.socket(desired).map(|_| Instant::now() + AGAIN);
        Ok(Observed {
            stores: self.places.stores()?,
            monitor_permit: files::read(&self.places.monitor_permit)?.map(|found| found.text),
            manager_permit: self.places.manager_permit.exists(),
            monitor,
            restart_lock: lock,
            objection,
            others,
            is_early,
            search: load(Path::new(SEARCH))?,
            found: load(Path::new(FOUND))?,
        })
    }

    async fn ask(&mut self, socket: &Path) -> Monitor {
        self.requests = self.requests.saturating_add(1);
        match admin_socket::ask(socket, "mon_status").await {
            Ok(json) => answer::parse(&json),
            Err(error) => Monitor::Away(chain(&error).to_string()),
        }
    }

    /// Why the node's OSDs must not stop. Queried only if nothing else prevents their restart.
    async fn objection(
        &mut self,
        desired: &Desired,
        lock: &Seen,
        monitor: &Monitor,
    ) -> Result<Option<String>, FileError> {
        let elected = lock.stand.vote.is_some_and(|vote| vote.node == desired.node);
        // If this coordinator's monitor is in no quorum, perhaps no monitor is, and none could answer.
        let coordinates = desired.members.contains_key(&desired.node);
        let next = !coordinates || (elected && monitor.role().is_some());
        let osds = self.places.osds()?;
        if !lock.due || lock.stand.holds || !next || osds.is_empty() {
            return Ok(None);
        }
        self.requests = self.requests.saturating_add(1);
        Ok(rados::objection(USER, &osds).await)
    }
}

impl Places {
    /// The numbers of the OSDs that are activated.
    fn osds(&self) -> Result<Vec<String>, FileError> {
        let folders = files::list(&self.osds)?.into_iter();
        Ok(folders.filter_map(|(name, _)| Some(name.strip_prefix("ceph-")?.to_owned())).collect())
    }

    /// The paths to watch.
    fn watched(&self, desired: &Desired) -> Vec<PathBuf> {
        let mut paths = vec![self.monitor_permit.clone(), self.manager_permit.clone()];
        if let Some(name) = desired.members.get(&desired.node) {
            paths.extend([SEARCH, FOUND].map(PathBuf::from));
            let store = self.store(name.as_str());
            paths.extend([store.join("cluster"), store.join("quorum"), store]);
        }
        paths.extend(self.socket(desired));
        paths.extend(self.lock.paths());
        paths
    }

    fn store(&self, name: &str) -> PathBuf {
        self.monitors.join(format!("ceph-{name}"))
    }

    fn socket(&self, desired: &Desired) -> Option<PathBuf> {
        let name = desired.members.get(&desired.node)?;
        Some(self.sockets.join(format!("ceph-mon.{name}.asok")))
    }

    fn stores(&self) -> Result<BTreeMap<String, Store>, FileError> {
        let folders = files::list(&self.monitors)?.into_iter().filter(|(_, is_folder)| *is_folder);
        let mut stores = BTreeMap::new();
        for (folder, _) in folders {
            let Some(name) = folder.strip_prefix("ceph-") else { continue };
            let store = self.monitors.join(&folder);
            let cluster = files::read(&store.join("cluster"))?;
            let cluster = cluster.map(|found| found.text.trim().to_owned());
            let [quorum, former] = ["quorum", FORMER].map(|mark| store.join(mark).exists());
            stores.insert(name.to_owned(), Store { cluster, quorum, former });
        }
        Ok(stores)
    }

    fn carry_out(&self, step: &Step) -> Result<(), FileError> {
        match step {
            Step::Forbid => {
                files::remove(&self.monitor_permit)?;
                files::remove(&self.manager_permit)
            }
            Step::PermitMonitor(text) => files::publish(&self.monitor_permit, text),
            Step::Search(search) => store(Path::new(SEARCH), search),
            Step::EndSearch => files::remove(Path::new(SEARCH)),
            Step::RestartLock(step) => self.lock.carry_out(step),
            Step::PermitManager => files::publish(&self.manager_permit, ""),
            Step::Settle(name) => files::publish(&self.store(name.as_str()).join("quorum"), ""),
            Step::Retire(name) => files::publish(&self.store(name).join(FORMER), ""),
            Step::Reinstate(name) => files::remove(&self.store(name.as_str()).join(FORMER)),
            Step::Discard(name) => files::discard(&self.store(name.as_str())),
        }
    }
}

impl Host<Ceph> for Monitors {
    async fn observe(&mut self, desired: &Desired) -> Result<Observed, HostError> {
        Ok(self.look(desired).await?)
    }

    async fn apply(&mut self, step: &Step) -> Result<(), HostError> {
        Ok(self.places.carry_out(step)?)
    }

    async fn changed(&mut self) {
        // Cancel-safe: all are documented as cancel-safe, and the deadline is an absolute time.
        tokio::select! {
            () = self.files.changed() => {}
            () = wake::changed(&mut self.views) => {}
            () = wake::at(self.again) => {}
        }
    }

    fn requests(&self) -> u64 {
        self.requests
    }
}
