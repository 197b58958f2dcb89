//! Checks that no VM depends on a node that leaves the cluster file.

use trilith_cluster::apply::{Alive, stranded};
use trilith_cluster::vms::api::VmPage;
use trilith_config::cluster_file::Config;
use trilith_config::secrets::Secret;
use trilith_endpoints as endpoints;

use crate::cluster::Cluster;
use crate::exit;
use crate::remote::api::Api;

/// Why nodes of `before` cannot be removed. A cluster whose API is down may need the change for its repair, so it only gets
/// a warning.
pub(super) fn refusals(
    before: &Config,
    cluster: &Cluster,
    operator: &Secret,
    alive: &Alive<'_>,
) -> Vec<String> {
    let gone: Vec<_> =
        before.nodes.values().filter(|it| cluster.config.node(it.id).is_none()).collect();
    if gone.is_empty() {
        return Vec::new();
    }
    let mut present = cluster.clone();
    present.config.clone_from(before);
    let vms = match Api::new(present, operator.clone())
        .and_then(|mut api| api.get(&endpoints::list_vms()))
    {
        Ok(VmPage { vms, .. }) => vms,
        Err(error) => {
            exit::note(&format!(
                "cannot check whether the removed nodes have VMs: {error:#}\n\
                 If they have, `trilith status` will show how to recover them"
            ));
            Vec::new()
        }
    };
    let refused =
        gone.iter().filter_map(|it| stranded::refusal(&it.name, alive.contains_key(&it.id), &vms));
    refused.map(|it| it.to_string()).collect()
}
