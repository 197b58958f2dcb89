//! Stores the results of tasks, and removes old tasks.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use trilith_core::cluster::vms::api::view::Nodes;
use trilith_core::cluster::vms::decision::View;
use trilith_core::cluster::vms::tasks::{Task, TaskState, expired, without_repetitions};
use trilith_core::cluster::vms::{FORMAT, NodeVms, TREE};
use trilith_core::types::names::{NodeId, TaskId};
use trilith_zookeeper::{Cache, Change, data};

/// The changes of all tasks that are due.
pub(super) fn changes(cache: &Cache, view: &View) -> Vec<Change> {
    let mut tasks = cache.all::<Task>(&format!("{TREE}/tasks"));
    tasks.retain(|_, task| task.value.format <= FORMAT);
    let reports = view.nodes.iter().filter_map(|(id, node)| Some((*id, node.report.clone()?)));
    let reports: BTreeMap<NodeId, NodeVms> = reports.collect();
    let names = reports.iter().map(|(id, report)| (*id, report.name.clone())).collect();
    let alive = view.nodes.iter().filter(|(_, node)| node.alive).map(|(id, _)| *id).collect();
    let nodes = Nodes { names: &names, reports: &reports, alive: &alive };
    let path = |id: &TaskId| format!("{TREE}/tasks/{id}");
    let mut changes = Vec::new();
    let mut open: Vec<_> =
        tasks.values().filter(|it| it.value.state == TaskState::Running).collect();
    open.sort_by_key(|task| Reverse(task.created));
    let advanced = open.iter().map(|task| task.value.advanced(|vm| view.vms.get(vm), nodes));
    for (task, next) in open.iter().zip(without_repetitions(advanced)) {
        // The API derives the steps in between by itself.
        if next.finished() > task.value.finished() {
            let (path, data) = (path(&next.id), data(&next));
            changes.push(Change::Replace { path, data, version: task.version });
        }
    }
    let old = expired(&tasks.values().map(|task| (task.created, &task.value)).collect());
    let remove = |id: &TaskId| {
        Some(Change::Delete { path: path(id), version: tasks.get(id.as_str())?.version })
    };
    changes.extend(old.into_iter().filter_map(remove));
    changes
}
