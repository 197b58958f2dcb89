//! Turns the changes of [`crate::networks`] into transactions.

use trilith_types::names::VmName;
use trilith_types::networks::Records;

use super::Cluster;
use crate::networks::api::NewPublic;
use crate::records::{Refusal, Snapshot, Transaction};
use crate::vms::Vm;

/// Changes the records of networks as `edit` does, and also returns the new ones.
pub fn change(
    cluster: Cluster<'_>,
    edit: impl FnOnce(&mut Records, &Snapshot) -> Result<(), Refusal>,
) -> Result<(Records, Transaction), Refusal> {
    let mut networks = (*cluster.records.networks).clone();
    edit(&mut networks, cluster.records)?;
    let changes = cluster.records.put_networks(&networks);
    Ok((networks, changes))
}

/// The VM to which a new public address leads.
pub fn target<'a>(records: &'a Snapshot, request: &NewPublic) -> Result<Option<&'a Vm>, Refusal> {
    let find = |name: &VmName| {
        let found = records.vm_named(name.as_str()).map(|vm| &vm.value);
        found.map_err(|_| Refusal::Wrong(format!("there is no VM {name}")))
    };
    request.vm.as_ref().map(find).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::networks::changes::ObjectChanges as _;
    use crate::networks::sample::name;
    use crate::records::format::NEWEST;
    use crate::vms::changes::tests::World;

    #[test]
    fn changes_conflict_with_each_other() {
        let add = |world: &World, tenant| {
            change(world.cluster(), |it, _| it.add_tenant(&name(tenant))).map(|(_, it)| it)
        };
        let mut world = World::new(NEWEST);
        let (first, second) = (add(&world, "shop").unwrap(), add(&world, "mail").unwrap());
        world.commit(&first);
        assert!(world.records.networks.tenants.contains_key(&name("shop")));
        assert!(world.records.after(&second).is_none());
    }
}
