//! Reads the state of keepers and fences for the rollout.

use trilith_cluster::fencing::Node;
use trilith_cluster::keepers::Keepers;
use trilith_cluster::records::{Key, Snapshot};
use trilith_cluster::vms::moves::Requests;
use trilith_node::render::rollout::settings::Settings;

/// The state in the records.
pub(super) fn read(settings: &Settings, records: &Snapshot) -> Keepers {
    let ids = settings.nodes.iter().filter(|(_, node)| node.coordinator).map(|(id, _)| *id);
    let nodes = ids.map(|id| {
        let (alive, report) = (records.contains(&Key::alive(id)), records.nodes.get(&id));
        let alive = alive && records.readable(&Key::fence(id)).is_ok();
        (id, Node { coordinator: true, alive, report })
    });
    let fences = records.fences.iter().filter(|(id, _)| settings.nodes.contains_key(*id));
    let fences = fences.map(|(id, it)| (*id, it.value.clone())).collect();
    Keepers { is_closing: records.shutdown.is_some(), ..Keepers::of(&nodes.collect(), &fences) }
}

/// The state that was read last. Only a coordinator waits for the first one: the records may not exist before it has
/// created them.
pub(crate) fn last(settings: &Settings, requests: Option<&Requests>) -> Keepers {
    let is_unknown = settings.nodes.get(&settings.node).is_some_and(|node| node.coordinator);
    requests.map_or_else(|| Keepers { is_unknown, ..Keepers::default() }, |it| it.keepers.clone())
}
