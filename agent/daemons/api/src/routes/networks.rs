//! The routes for the networks of VMs. Each change is one transaction, and takes effect on the nodes at once.

use trilith_cluster::records::{Refusal, Snapshot};
use trilith_cluster::vms::changes;
use trilith_types::names::NetName;
use trilith_types::networks::Records as Networks;
use trilith_types::networks::catalog::Catalog;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::api::Shared;
use crate::call::Call;
use crate::failure::Failure;

mod acl; // the ACLs of networks
mod groups; // security groups
mod nets; // networks
mod ports; // ports, and the way of a packet
mod publics; // public addresses
mod reservations; // reserved addresses
mod tenants; // tenants

/// The routes with their documentation.
pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::new()
        .routes(routes!(nets::list))
        .routes(routes!(nets::get, nets::put, nets::patch, nets::delete))
        .routes(routes!(acl::add))
        .routes(routes!(acl::remove))
        .routes(routes!(reservations::add))
        .routes(routes!(reservations::remove))
        .routes(routes!(ports::list))
        .routes(routes!(ports::way))
        .routes(routes!(tenants::list))
        .routes(routes!(tenants::put, tenants::delete))
        .routes(routes!(groups::list))
        .routes(routes!(groups::get, groups::put, groups::delete))
        .routes(routes!(publics::list))
        .routes(routes!(publics::put, publics::delete))
}

fn parse(name: String) -> Result<NetName, Failure> {
    NetName::try_from(name).map_err(|error| Failure::bad(error.to_string()))
}

/// Changes the records of networks as `edit` does, and returns the new ones.
async fn change(
    call: &Call,
    edit: impl Fn(&mut Networks, &Snapshot) -> Result<(), Refusal> + Send + Sync,
) -> Result<Networks, Failure> {
    let result = std::sync::Mutex::new(Networks::default());
    call.write(|records| {
        let (networks, transaction) = changes::networks::change(call.api.cluster(records), &edit)?;
        result.lock().into_iter().for_each(|mut result| result.clone_from(&networks));
        Ok(transaction)
    })
    .await?;
    result.into_inner().map_err(|_| Failure::internal("the change was interrupted"))
}

/// Joins records of networks with the VMs and the reports of the nodes that answer.
fn catalog(networks: Networks, records: &Snapshot) -> Catalog {
    let alive = records.nodes.iter().filter(|(id, _)| records.alive.contains(id));
    let reports: Vec<_> = alive.map(|(_, node)| &node.networks).collect();
    Catalog::new(networks, records.all_vms().into_iter(), &reports)
}
