//! Decides when the cluster carries out a suggestion (`vms.balance: auto`), and shows the suggestions to people.
//!
//! Each move has a task with its reason. These tasks are the only stored state. Times are seconds since 1970-01-01 UTC.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use trilith_config::cluster_file::Balance;
use trilith_node::ceph::groups::is_serving;
use trilith_types::names::{NodeId, TaskId, VmId};
use utoipa::ToSchema;

use super::super::Node;
use super::suggestions::{Facts, Reason, Suggestion};
use crate::records::Snapshot;
use crate::records::stored::shutdown::Supply;
use crate::vms::changes::{Cluster, places};
use crate::vms::tasks::{Goal, Task, TaskState};
use crate::vms::{Vm, moves};

/// The creator of the tasks.
const CREATOR: &str = "automatic balancing";
/// The seconds for which a VM stays after a move.
const REST: u64 = 6 * 3600;
/// The seconds for which all VMs stay after a failed move, whose cause may hit the next one too.
const CAUTION: u64 = 3600;

/// The state of balancing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Balancing {
    /// `vms.balance` of the cluster file: `off`, `suggest` or `auto`.
    pub mode: String,
    /// Why no move should begin now. Rollouts count only with `auto`, and Ceph's recovery once a move is due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<String>,
    /// The next moves, the most urgent first. Others may follow from them.
    pub suggestions: Vec<SuggestedMove>,
    /// The nodes whose VMs are not measured. Only rules and groups move VMs from them or to them.
    pub unmeasured: Vec<String>,
}

/// A move that would improve the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SuggestedMove {
    /// The name of the VM.
    pub vm: String,
    /// The name of its node.
    pub from: String,
    /// The name of its new node.
    pub to: String,
    /// The reason, for people.
    pub reason: String,
}

/// The state of balancing, for the API.
pub fn view(cluster: Cluster<'_>, now: u64) -> Balancing {
    let Cluster { records, settings, .. } = cluster;
    let mode = settings.balance.to_string();
    if settings.balance == Balance::Off {
        return Balancing { mode, paused: None, suggestions: Vec::new(), unmeasured: Vec::new() };
    }
    let (nodes, vms) = (places::nodes(cluster), places::vms(records));
    let facts = Facts::read(records, &nodes, &vms, settings.survive, now);
    let unmeasured = nodes.iter().filter(|(id, node)| {
        node.hosting.is_some_and(|it| !it.vms.is_empty()) && !facts.usage.contains_key(*id)
    });
    let unmeasured = unmeasured.map(|(_, node)| node.name.to_string()).collect();
    let suggestions = facts.suggestions().iter().map(|it| facts.shown(it)).collect();
    let leader = records.lock.as_ref().and_then(|it| records.nodes.get(&it.value));
    let paused = pause(records, now).map(str::to_owned).or_else(|| leader?.balancing_waits.clone());
    Balancing { mode, paused, suggestions, unmeasured }
}

impl<'a> Facts<'a> {
    /// Adds the measurements and the recent moves from the records. `survive`: `vms.survive` of the cluster file.
    pub fn read(
        records: &'a Snapshot,
        nodes: &'a BTreeMap<NodeId, Node<'a>>,
        vms: &'a BTreeMap<VmId, Vm>,
        survive: u8,
        now: u64,
    ) -> Self {
        let usage = records.nodes.iter().filter_map(|(id, it)| Some((*id, it.usage.as_ref()?)));
        // A person's choice of a node counts as well, but a drain does not.
        let recent = records.tasks.values().map(|it| &it.value).filter(|it| {
            is_needed(it, now) || (it.action == "move" && it.created.abs_diff(now) < REST)
        });
        let resting = recent.flat_map(|it| &it.items).map(|it| &it.vm).collect();
        Self { nodes, vms, usage: usage.collect(), resting, keeps_reserve: survive > 0 }
    }

    /// The record with the request for a move, and its task. The VM runs on where it is if the move fails. `number`: see
    /// [`places::next`].
    pub fn request(&self, chosen: &Suggestion<'_>, number: u64, now: u64) -> Option<(Vm, Task)> {
        // Version 8 keeps the ID apart from random ones.
        let id = format!("{:08x}-0000-8000-8000-{:012x}", now % (1 << 32), number % (1 << 48));
        let SuggestedMove { from, to, reason, .. } = self.shown(chosen);
        let action = format!("balance from {from} to {to}: {reason}");
        let (id, vm) = (TaskId::try_from(id).ok()?, moves::requested(chosen.vm, chosen.to, number));
        let task = Task::new(
            id,
            (action.as_str(), Goal::Moved),
            std::slice::from_ref(&vm),
            (CREATOR, now),
        );
        Some((vm, task))
    }

    fn shown(&self, it: &Suggestion<'_>) -> SuggestedMove {
        let name = |id: NodeId| self.nodes.get(&id).map(|node| node.name.to_string());
        let [from, to] = [it.vm.place.node, it.to].map(|id| name(id).unwrap_or_default());
        SuggestedMove { vm: it.vm.name.to_string(), from, to, reason: it.text.clone() }
    }
}

/// Whether a task must be kept, because its VM rests after an automatic move.
pub fn is_needed(task: &Task, now: u64) -> bool {
    task.creator == CREATOR && task.created.abs_diff(now) < REST
}

/// Why no move should begin, as far as the records tell.
pub fn pause(records: &Snapshot, now: u64) -> Option<&'static str> {
    let reports = || records.alive.iter().filter_map(|id| records.nodes.get(id));
    let is_moving = |vm: &Vm| vm.open_move().is_some() && records.alive.contains(&vm.place.node);
    let has_power = |it: &Supply| matches!(it, Supply::Mains | Supply::Charging | Supply::Unknown);
    let has_failed = |it: &Task| {
        it.creator == CREATOR && it.state == TaskState::Failed && it.created.abs_diff(now) < CAUTION
    };
    let all = [
        (records.shutdown.is_some(), "the cluster shuts down or starts"),
        (records.hold.as_ref().is_some_and(|it| now < it.value.until), "there is a hold"),
        (records.ups.values().any(|it| !has_power(&it.value.supply)), "the UPS is on battery"),
        (reports().any(|it| it.on_trial), "a node tries a new release"),
        (reports().any(|it| it.stopping.is_some()), "a node shuts down"),
        (records.vms.values().any(|it| is_moving(&it.value)), "a VM is moving"),
        (
            records.tasks.values().any(|it| has_failed(&it.value)),
            "a move has failed in the last hour",
        ),
    ];
    all.into_iter().find_map(|(applies, why)| applies.then_some(why))
}

/// Whether Ceph serves all data and copies none, by its answer to `status`. Missing copies alone do not count: they can last
/// as long as the repair of a server. Without an active manager, the states in the answer are old.
pub fn is_ceph_calm(status: &Value) -> bool {
    let is_calm = |state: &str| {
        is_serving(state) && !state.contains("recover") && !state.contains("backfill")
    };
    let is_recent = status["mgrmap"]["available"] != false;
    let groups = status["pgmap"]["pgs_by_state"].as_array().filter(|_| is_recent);
    groups.is_some_and(|all| all.iter().all(|it| it["state_name"].as_str().is_some_and(is_calm)))
}

/// The times since which moves to each node have been suggested without a break.
#[derive(Debug, Default)]
pub struct Persistence(BTreeMap<(Reason, NodeId), Duration>);

impl Persistence {
    /// Returns the first suggestion that has lasted. `now`: a time of a monotonic clock.
    pub fn look<'a>(&mut self, all: Vec<Suggestion<'a>>, now: Duration) -> Option<Suggestion<'a>> {
        let keys = all.iter().map(|it| (it.reason, it.to));
        self.0 = keys.map(|key| (key, self.0.get(&key).copied().unwrap_or(now))).collect();
        all.into_iter().find(|it| {
            // The measurements of a node include a new VM after three minutes at the latest.
            let wait = Duration::from_mins(if it.reason <= Reason::Fit { 1 } else { 4 });
            self.0.get(&(it.reason, it.to)).is_some_and(|since| *since + wait <= now)
        })
    }
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;
    use serde_json::json;

    use super::*;
    use crate::records::Key;
    use crate::vms::decision::tests::{id, started};
    use trilith_types::vms::Power;

    fn suggestion(vm: &Vm) -> Suggestion<'_> {
        Suggestion { vm, to: id(2), reason: Reason::Cpus, text: String::new() }
    }

    #[test]
    fn a_failed_move_pauses_all_for_an_hour_and_its_vm_rests_for_six() {
        let (mut records, nodes, vms) = (Snapshot::default(), BTreeMap::new(), BTreeMap::new());
        let vm = started(Power::On);
        let (_, mut task) =
            Facts::read(&records, &nodes, &vms, 0, 0).request(&suggestion(&vm), 7, 0).unwrap();
        task.state = TaskState::Failed;
        records.set(&Key::of(&task), &task, 0, 1);
        let at = |now: u64| {
            (
                pause(&records, now).is_some(),
                Facts::read(&records, &nodes, &vms, 0, now).resting.len(),
            )
        };
        assert_eq!([1, CAUTION, REST].map(at), [(true, 1), (false, 1), (false, 0)]);
    }

    fn pause_with<T: Serialize + DeserializeOwned>(
        key: &Key<T>,
        value: Value,
    ) -> Option<&'static str> {
        let mut records = Snapshot::default();
        records.set(key, &serde_json::from_value::<T>(value).unwrap(), 0, 1);
        pause(&records, 10)
    }

    #[test]
    fn a_shutdown_a_hold_and_a_battery_pause_all_moves() {
        let shutdown = json!({
            "creator": "admin", "phase": "vms", "since": 7, "confirmed": 8, "mark": 1, "boots": {}, "online": [1],
        });
        assert_eq!(
            pause_with(&Key::shutdown(), shutdown),
            Some("the cluster shuts down or starts")
        );
        let hold =
            |until: u64| pause_with(&Key::hold(), json!({"until": until, "creator": "admin"}));
        assert_eq!([11, 10].map(hold), [Some("there is a hold"), None]);
        let ups = |supply: Supply| {
            let reading = json!({"supply": supply, "can_cycle": false, "will_cycle": false});
            pause_with(&Key::ups(id(1)), reading).is_some()
        };
        assert_eq!([Supply::Battery, Supply::Lost, Supply::Critical].map(ups), [true; 3]);
        assert_eq!([Supply::Mains, Supply::Unknown].map(ups), [false; 2]);
    }

    #[test]
    fn a_suggestion_must_last_without_a_break() {
        let (vm, mut persistence) = (started(Power::On), Persistence::default());
        let first = (0_u64..20).find(|minute| {
            let all = vec![suggestion(&vm); usize::from(*minute != 3)];
            persistence.look(all, Duration::from_mins(*minute)).is_some()
        });
        assert_eq!(first, Some(8));
    }

    #[test]
    fn ceph_is_calm_unless_it_copies_or_withholds_data() {
        let is_calm =
            |it: &str| is_ceph_calm(&json!({"pgmap": {"pgs_by_state": [{"state_name": it}]}}));
        assert!(is_calm("active+clean+scrubbing") && is_calm("active+undersized+degraded"));
        assert_eq!(
            ["peering", "active+recovery_wait", "active+backfilling"].map(is_calm),
            [false; 3]
        );
        assert!(!is_calm("stale+active+clean"));
        assert!(!is_ceph_calm(&Value::Null));
    }

    #[test]
    fn ceph_is_calm_only_with_an_active_manager() {
        let groups = json!({"pgs_by_state": [{"state_name": "active+clean"}]});
        for available in [true, false] {
            let status = json!({"pgmap": groups, "mgrmap": {"available": available}});
            assert_eq!(is_ceph_calm(&status), available);
        }
    }
}
