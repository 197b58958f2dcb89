//! The data that all tasks share.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use tokio::time::{Interval, MissedTickBehavior, interval};
use trilith_cluster::alerts::Ledger;
use trilith_cluster::alerts::election::Standing;
use trilith_cluster::overview::differences::Timers;
use trilith_cluster::overview::{Observations, Overview, Recorded, Vitals};
use trilith_cluster::rollout::View;
use trilith_node::diagnosis::hardware::Component;
use trilith_node::render::monitor::{Node, Settings};
use trilith_node::services::owned::monitor::SECRETS;
use trilith_tls::Ends;
use trilith_types::names::NodeId;

use crate::client::Clients;
use crate::files;

/// The age from which a value no longer counts.
const STALE: Duration = Duration::from_secs(30);

/// The settings, the clients and the state. It exists as long as the process.
pub(crate) struct Monitor {
    pub(crate) settings: Settings,
    /// This node.
    pub(crate) own: Node,
    pub(crate) tls: Ends,
    pub(crate) clients: Clients,
    state: Mutex<State>,
}

/// Everything that changes.
#[derive(Default)]
pub(crate) struct State {
    pub(crate) vitals: Vitals,
    /// The volumes and the faults of RAID controllers.
    pub(crate) raid: Vec<Component>,
    /// The last crash of each unit, in seconds since 1970-01-01 UTC.
    pub(crate) crashes: BTreeMap<String, u64>,
    /// The metrics of each source, as text.
    pub(crate) metrics: BTreeMap<&'static str, String>,
    pub(crate) recorded: Fresh<Recorded>,
    pub(crate) overview: Fresh<Overview>,
    pub(crate) copied: Copied,
    pub(crate) leader: Option<NodeId>,
    /// Whether most coordinators have answered in the last election.
    pub(crate) has_majority: bool,
    /// When the timers were last advanced on this node.
    pub(crate) timed: Option<Instant>,
    /// The rollout, on the leader.
    pub(crate) view: Option<View>,
    /// The nodes that have announced their shutdown.
    pub(crate) leaving: BTreeMap<NodeId, Leaving>,
    /// The last error of each receiver, on the leader.
    pub(crate) undelivered: BTreeMap<String, String>,
    /// The recipients that have not got the last message to each receiver, or the error of its last test.
    pub(crate) missed: BTreeMap<String, String>,
}

/// The announced shutdown of a node.
pub(crate) struct Leaving {
    pub(crate) since: Instant,
    /// Whether a fence is the reason.
    pub(crate) is_fenced: bool,
    /// Whether the node stays off.
    pub(crate) is_off: bool,
}

/// The state that coordinators copy from the leader. Without observations and timers, it is also stored.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Copied {
    /// [`Standing::version`].
    pub(crate) version: u64,
    pub(crate) ledger: Ledger,
    pub(crate) observed: Observations,
    pub(crate) timers: Timers,
}

/// A value that counts only for [`STALE`].
pub(crate) struct Fresh<T>(Option<(Instant, T)>);

impl<T> Default for Fresh<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T> Fresh<T> {
    pub(crate) fn set(&mut self, value: Option<T>) {
        self.0 = value.map(|value| (Instant::now(), value));
    }

    pub(crate) fn get(&self) -> Option<&T> {
        self.0.as_ref().filter(|(since, _)| since.elapsed() < STALE).map(|(_, value)| value)
    }
}

impl Monitor {
    pub(crate) fn new(settings: Settings) -> Result<Self> {
        let own =
            settings.nodes.get(&settings.node).context("the settings lack this node")?.clone();
        let tls = Ends::read(Path::new(SECRETS))?;
        let state =
            State { copied: files::load(files::LEDGER).unwrap_or_default(), ..State::default() };
        Ok(Self {
            clients: Clients::new(&tls, &own)?,
            settings,
            own,
            tls,
            state: Mutex::new(state),
        })
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn standing(&self) -> Standing {
        let state = self.state();
        Standing { leads: state.leader == Some(self.settings.node), version: state.copied.version }
    }

    /// The last overview.
    pub(crate) fn overview(&self) -> Result<Overview> {
        let reason = "no monitor of a coordinator has reported the state of the cluster: try again in a moment";
        self.state().overview.get().cloned().context(reason)
    }

    /// All coordinators: this node first if it is one, and those that are away last.
    pub(crate) fn coordinators(&self) -> Vec<NodeId> {
        let mut all: Vec<NodeId> = self
            .settings
            .nodes
            .iter()
            .filter(|(_, it)| it.coordinator)
            .map(|(id, _)| *id)
            .collect();
        all.sort_by_key(|id| (*id != self.settings.node, self.is_away(*id)));
        all
    }

    /// Whether the leader misses a node.
    pub(crate) fn is_away(&self, id: NodeId) -> bool {
        self.state().copied.observed.unreachable.contains(&id)
    }

    /// The seconds for which a fault must last.
    pub(crate) fn wait(&self) -> u64 {
        self.settings.alerts.wait.as_duration().as_secs()
    }

    /// The seconds for which a crash counts as a problem: long enough for an alert.
    pub(crate) fn aftermath(&self) -> u64 {
        self.wait() + 30
    }
}

/// The present time, in seconds since 1970-01-01 UTC.
pub(crate) fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

/// A timer that ticks at once, and then every so many seconds.
pub(crate) fn every(seconds: u64) -> Interval {
    let mut timer = interval(Duration::from_secs(seconds));
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    timer
}
