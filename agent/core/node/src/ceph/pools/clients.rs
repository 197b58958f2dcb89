//! Capabilities of Ceph's clients: those that the release sets, for VMs only in pools with disks of VMs.

use trilith_types::problem::problem;
use trilith_types::subject::Plan;

use super::{APPLICATION, Capabilities, Cluster, Desired, Step};

/// Capability of a client that uses RBD images in every pool. For OSDs and managers it can be limited to pools.
const EVERY_POOL: &str = "profile rbd";

/// Plans the changes of the clients' capabilities.
pub(super) fn plan(desired: &Desired, cluster: &Cluster, plan: &mut Plan<Step>) {
    let pools = pools(desired, cluster);
    for (client, may) in &desired.clients {
        let may = limited(may, &pools);
        match cluster.clients.get(client) {
            Some(now) if *now == may => {}
            Some(_) => plan.steps.push(Step::Allow { client: client.clone(), may }),
            None => {
                let reason = "Ceph does not know this client; use the secrets file that the cluster was formed with".into();
                plan.problems.push(problem(client, reason));
            }
        }
    }
}

/// The pools that may hold disks of VMs: those of the cluster file, and those that an operator created for RBD or
/// without an application. Ceph's own pools and those of other services are excluded.
fn pools<'a>(desired: &'a Desired, cluster: &'a Cluster) -> Vec<&'a str> {
    let own = desired.pools.keys().filter(|name| !cluster.pools.contains_key(*name));
    let found = cluster.pools.iter().filter(|(name, pool)| {
        !name.starts_with('.')
            && (pool.applications.is_empty() || pool.applications.contains(APPLICATION))
    });
    let mut all: Vec<_> = own.chain(found.map(|(name, _)| name)).map(String::as_str).collect();
    all.sort_unstable();
    all
}

fn limited(may: &Capabilities, pools: &[&str]) -> Capabilities {
    let limit = |(kind, allowed): (&String, &String)| {
        let by_pool = ["osd", "mgr"].contains(&kind.as_str()) && !pools.is_empty();
        let allowed = if by_pool && allowed == EVERY_POOL {
            let each = pools.iter().map(|pool| format!("{EVERY_POOL} pool={pool}"));
            each.collect::<Vec<_>>().join(", ")
        } else {
            allowed.clone()
        };
        (kind.clone(), allowed)
    };
    may.iter().map(limit).collect()
}
