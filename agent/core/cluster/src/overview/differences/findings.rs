//! The VMs that send with the address of a node or open too many connections, and the tables of connections that are nearly
//! full. The nodes report the Ethernet addresses, and the records name the VMs.

use trilith_node::vms::definition::macs;
use trilith_types::names::{MacAddr, NodeName};
use trilith_types::networks::catalog::Finding;
use trilith_types::problem::Urgency;

use crate::problems::{Cause, Difference};
use crate::vms::Vm;
use crate::vms::api::view::Nodes;

/// The problems that follow from the findings of the nodes that answer.
pub fn all(nodes: Nodes<'_>, vms: &[&Vm]) -> Vec<Difference> {
    let reports = nodes.reports.iter().filter(|(id, _)| nodes.alive.contains(id));
    let each = reports.flat_map(|(_, report)| {
        report.networks.findings.iter().map(move |finding| problem(*finding, &report.name, vms))
    });
    each.collect()
}

fn problem(finding: Finding, node: &NodeName, vms: &[&Vm]) -> Difference {
    let (kind, mac, does, consequence) = match finding {
        Finding::TableNearlyFull => return full_table(node),
        Finding::FloodedAddress(address) => {
            return flooded(&format!("the address {address}"), node);
        }
        Finding::FloodedNic(mac) => {
            let vm = owner(mac, vms).map(|vm| format!("the VM {}", vm.name));
            return flooded(&vm.unwrap_or_else(|| format!("the NIC {mac}")), node);
        }
        Finding::Forges(mac) => (
            "forgery",
            mac,
            "sends with an address of a node, of its gateway or of the NFS server of the backups: give it another one; a router of the nodes or that server needs the label `trilith.router=on`",
            "the node drops these frames",
        ),
        Finding::Floods(mac) => (
            "connections",
            mac,
            "opens more connections than one sender may have",
            "the node drops its further connections",
        ),
    };
    let (sender, command) = match owner(mac, vms) {
        Some(vm) => (format!("the VM {}", vm.name), format!("vm show {}", vm.name)),
        None => (format!("the host {mac}"), format!("node {node} net")),
    };
    let (id, text) = (format!("{kind} {sender}"), format!("{node}: {sender} {does}"));
    Difference::new(&id, Cause::Networks, &text, &command).so(Urgency::Risk, consequence).on([node])
}

fn flooded(target: &str, node: &NodeName) -> Difference {
    let text = format!("{node}: {target} gets more connections than one destination may have");
    Difference::new(
        &format!("flooded {target}"),
        Cause::Networks,
        &text,
        &format!("node {node} net"),
    )
    .so(Urgency::Risk, "the node drops further connections to it")
    .on([node])
}

fn full_table(node: &NodeName) -> Difference {
    let text = format!("{node}: its table of connections is nearly full");
    Difference::new("connections", Cause::Networks, &text, &format!("node {node} net"))
        .so(Urgency::Risk, "new connections may fail")
        .on([node])
}

/// The VM with this NIC, or else with a NIC whose tap can have this address.
fn owner<'a>(mac: MacAddr, vms: &[&'a Vm]) -> Option<&'a Vm> {
    let with = |bytes: &[u8]| {
        let has_it = |vm: &&Vm| macs(&vm.id, &vm.spec).iter().any(|own| own.0.ends_with(bytes));
        vms.iter().copied().find(has_it)
    };
    with(&mac.0).or_else(|| with(&mac.0[1..]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vms::decision::tests::started;
    use trilith_types::vms::{Nic, Power, UPSTREAM};

    #[test]
    fn a_finding_names_the_vm_also_by_the_address_of_its_tap() {
        let (mut vm, node) = (started(Power::On), "n1".to_owned().try_into().unwrap());
        vm.spec.nics = vec![Nic::new(UPSTREAM)];
        let card = macs(&vm.id, &vm.spec)[0];
        let mut tap = card;
        tap.0[0] = 0xfe;
        let text = |finding| problem(finding, &node, &[&vm]).problem.text;
        let named = format!("n1: the VM {} ", vm.name);
        assert!(text(Finding::Forges(tap)).starts_with(&format!("{named}sends with an address")));
        assert!(text(Finding::Floods(card)).starts_with(&format!("{named}opens more")));
        assert!(text(Finding::Floods(MacAddr([2; 6]))).contains("the host 02:02:02:02:02:02"));
    }
}
