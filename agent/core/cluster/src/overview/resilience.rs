//! Answers the question "Can I lose a node now?".

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_types::names::size;
use utoipa::ToSchema;

use super::services::lacks_manager;
use super::{Answers, DataState, Node, Overview, QuorumState, counted, space};
use crate::problems::{Cause, list};

/// Whether the cluster would survive the failure of any one node now.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Resilience {
    /// Whether this is known to be so.
    pub safe: bool,
    /// The answer with its reasons, for people.
    pub text: String,
}

pub(super) fn resilience(answers: &Answers, overview: &Overview) -> Resilience {
    let no = |text: &str| Resilience { safe: false, text: text.to_owned() };
    if overview.quorums.iter().any(|it| it.state == QuorumState::Lost) {
        return no("No node may fail: a service of the coordinators has stopped already.");
    }
    let mut needed: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for node in overview.nodes.iter().filter(|node| !answers.is_away(node.id)) {
        if let Some(reason) = objection(answers, overview, node) {
            needed.entry(reason).or_default().push(node.name.as_str());
        }
    }
    let sentences: Vec<String> = needed
        .iter()
        .map(|(why, nodes)| format!("{} must not fail: {why}.", list(nodes)))
        .collect();
    match (&answers.observed.workload, &overview.storage) {
        _ if sentences.len() > 3 => {
            no(&format!("{} More nodes must not fail.", sentences[..3].join(" ")))
        }
        _ if !sentences.is_empty() => no(&sentences.join(" ")),
        _ if overview.attention.iter().any(|it| it.cause == Cause::Node && !it.expected) => {
            no("It is uncertain whether a node may fail: one has a fault already.")
        }
        (None, _) => no("It is unknown whether a node may fail: no monitor reports the VMs."),
        (_, None) => {
            no("It is unknown whether a node may fail: no node reports the state of Ceph.")
        }
        _ if lacks_manager(answers) => {
            no("It is unknown whether a node may fail: no manager of Ceph is active.")
        }
        _ if let Some(nodes) = space::needed_disks(answers) => {
            no(&format!("A node may fail, but Ceph has no room to rebuild a lost disk of {nodes}."))
        }
        (Some(workload), Some(_)) => {
            let bound = match workload.bound {
                0 => String::new(),
                count => format!(" {} would start on no other node.", counted(count, "VM")),
            };
            Resilience {
                safe: true,
                text: format!(
                    "Any one node may fail: quorums hold, data has its copies, VMs have room.{bound}"
                ),
            }
        }
    }
}

/// The worst consequence of the failure of a node.
fn objection(answers: &Answers, overview: &Overview, node: &Node) -> Option<String> {
    let stopping = overview.quorums.iter().filter(|it| it.needs(&node.name));
    let stopping: Vec<&str> = stopping.map(|it| it.service.title()).collect();
    if !stopping.is_empty() {
        return Some(format!("{} would stop", list(&stopping)));
    }
    if node.osds.is_some()
        && overview.storage.as_ref().is_some_and(|it| it.data != DataState::Whole)
    {
        return Some("some data lacks copies already".into());
    }
    // Without a manager, Ceph refuses the question for every node.
    let ceph = answers.view.as_ref().and_then(|view| view.health.ceph.as_ref());
    let ceph = ceph.filter(|_| !lacks_manager(answers));
    if ceph.and_then(|it| it.stop.get(&node.id)).is_some_and(|why| !why.is_empty()) {
        return Some("some data would be unavailable".into());
    }
    if answers.observed.rooms().any(|(_, room)| room.needed_nodes.contains(node.name.as_str())) {
        return Some("Ceph would have no room to rebuild the data".into());
    }
    let state = answers.availability.as_ref().filter(|_| node.vms > Some(0));
    if state.is_some_and(|it| it.hold.is_some() || it.unprotected.contains(&node.name)) {
        return Some("without fencing, VMs would not start elsewhere".into());
    }
    let memory = answers.observed.workload.as_ref()?.without_room.get(&node.id)?;
    Some(format!("VMs with {} would have no room", size(*memory)))
}
