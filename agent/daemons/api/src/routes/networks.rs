//! The routes for the networks of VMs. Each change is one transaction, and takes effect on the nodes at once.

use axum::Router;
use trilith_cluster::networks::join;
use trilith_cluster::records::{Refusal, Snapshot};
use trilith_cluster::vms::changes;
use trilith_types::names::NetName;
use trilith_types::networks::Records as Networks;
use trilith_types::networks::catalog::Catalog;

use super::handler::router;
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
pub(super) fn routes() -> Router<Shared> {
    router! {
        list_networks => nets::list,
        get_network => nets::get,
        create_network => nets::put,
        change_network => nets::patch,
        delete_network => nets::delete,
        add_acl_rule => acl::add,
        remove_acl_rule => acl::remove,
        reserve_address => reservations::add,
        release_address => reservations::remove,
        list_ports => ports::list,
        explain_network_way => ports::way,
        list_tenants => tenants::list,
        create_tenant => tenants::put,
        delete_tenant => tenants::delete,
        list_security_groups => groups::list,
        get_security_group => groups::get,
        save_security_group => groups::put,
        delete_security_group => groups::delete,
        list_public_addresses => publics::list,
        create_public_address => publics::put,
        delete_public_address => publics::delete,
    }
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
    join::catalog(networks, records.all_vms().into_iter(), &reports)
}
