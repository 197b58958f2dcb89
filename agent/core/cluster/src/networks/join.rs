//! Joins the records of networks with the VMs.

use std::collections::{BTreeMap, BTreeSet};

use trilith_node::vms::definition;
use trilith_types::names::MacAddr;
use trilith_types::networks::catalog::{Card, Catalog, Report, Routing};
use trilith_types::networks::{Port, Records};
use trilith_types::vms::{Spec, UPSTREAM};

use crate::records::stored::vms::Vm;

/// The label by which the metadata service has the user data of a VM, with the value `public`.
const USER_DATA: &str = "trilith.user-data";

/// Sorts the NICs of VMs by their records, which no guest can change.
fn routing<'a>(vms: impl Iterator<Item = &'a Vm>) -> Routing {
    let mut all = Routing::default();
    for vm in vms {
        let macs = definition::macs(&vm.id, &vm.spec);
        if vm.spec.is_router() {
            all.routers.extend(macs);
        } else if vm.confined {
            let nics = vm.spec.nics.iter().zip(macs);
            all.confined.extend(nics.filter(|it| it.0.network == UPSTREAM).map(|it| it.1));
        } else if macs.len() > 1 {
            all.candidates.push(macs);
        }
    }
    all
}

/// Whether every program in a VM may read its user data. Without the label, it is only on the seed disk, which only
/// root reads. That of a gateway has the secret of its share.
fn serves_user_data(spec: &Spec) -> bool {
    spec.has_label(USER_DATA, "public") && !spec.hardware.no_seed && spec.share.is_none()
}

/// Joins the records with all VMs, and with the reports of the nodes that are alive.
pub fn catalog<'a>(
    records: Records,
    vms: impl Iterator<Item = &'a Vm>,
    reports: &[&Report],
) -> Catalog {
    let vms: BTreeMap<_, _> = vms.map(|vm| (&vm.id, vm)).collect();
    let card = |port: &Port| {
        let vm = vms.get(&port.vm)?;
        let nic = vm.spec.nics.get(port.card)?;
        let card = Card {
            name: vm.name.clone(),
            groups: nic.groups.clone(),
            sriov: nic.sriov,
            unfiltered: nic.unfiltered.clone(),
            rate: nic.rate,
            no_balancer: nic.no_balancer,
            user_data: serves_user_data(&vm.spec),
            keys: vm.keys.clone(),
            node: vm.place.start.as_ref().map(|_| vm.place.node),
            healthy: BTreeSet::new(),
            deleted: vm.kept_until.is_some(),
        };
        Some((port.mac, card))
    };
    let mut cards: BTreeMap<MacAddr, Card> = records.ports.values().filter_map(card).collect();
    let healthy = reports.iter().flat_map(|report| &report.healthy);
    for (name, mac) in healthy.flat_map(|(name, macs)| macs.iter().map(move |mac| (name, mac))) {
        cards.entry(*mac).and_modify(|card| card.healthy.extend([name.clone()]));
    }
    Catalog { records, cards, routing: routing(vms.values().copied()) }
}
