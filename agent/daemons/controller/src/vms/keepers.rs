//! Reads the state of keepers and fences for the rollout.

use trilith_core::cluster::fencing::Node;
use trilith_core::cluster::keepers::Keepers;
use trilith_core::cluster::vms::NodeVms;
use trilith_core::cluster::vms::moves::Requests;
use trilith_core::node::render::rollout::settings::Settings;
use trilith_zookeeper::Cache;

use super::{fences, tree};

/// The state in the records.
pub(super) fn read(settings: &Settings, cache: &Cache) -> Keepers {
    let ids = settings.nodes.iter().filter(|(_, node)| node.coordinator).map(|(id, _)| *id);
    let reports: Vec<_> =
        ids.map(|id| (id, cache.get::<NodeVms>(&tree::report(id)).ok().flatten())).collect();
    let nodes = reports.iter().map(|(id, report)| {
        let (alive, report) =
            (cache.contains(&tree::alive(*id)), report.as_ref().map(|it| &it.value));
        (*id, Node { coordinator: true, alive, report })
    });
    let fences = fences::all(cache).into_iter().filter(|(id, _)| settings.nodes.contains_key(id));
    Keepers::of(&nodes.collect(), &fences.map(|(id, it)| (id, it.value)).collect())
}

/// The state that was read last. Only a coordinator waits for the first one: the records may not exist before it has
/// created them.
pub(crate) fn last(settings: &Settings, requests: Option<&Requests>) -> Keepers {
    let is_unknown = settings.nodes.get(&settings.node).is_some_and(|node| node.coordinator);
    requests.map_or_else(|| Keepers { is_unknown, ..Keepers::default() }, |it| it.keepers.clone())
}
