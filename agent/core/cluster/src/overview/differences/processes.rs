//! Compares the records of VMs with the QEMUs and ports that agents and monitors see. These observations do not pass
//! through the controllers, so they also show their mistakes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use trilith_node::libvirt::Libvirt;
use trilith_node::vms::definition::macs;
use trilith_node::vms::orders::Vms;
use trilith_types::names::{MacAddr, NodeId, NodeName, VmName};
use trilith_types::problem::Urgency;
use trilith_types::subject::Subject as _;
use trilith_types::vms::{CARD_PREFIX, Power, RunState, Seen, UPSTREAM};

use crate::overview::Answers;
use crate::problems::{Cause, Difference, list};
use crate::vms::{Vm, Volumes};

/// The QEMU that the record of a VM permits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expected {
    name: VmName,
    /// The node and the number of the start; `None`: no QEMU may exist.
    start: Option<(NodeId, u64)>,
    /// The node to which it moves.
    to: Option<NodeId>,
    /// Whether the QEMU must exist.
    is_on: bool,
    /// The cards that must be connected to a bridge.
    ports: BTreeSet<MacAddr>,
    /// The cards that must be connected to the upstream link.
    #[serde(default)]
    upstream: BTreeSet<MacAddr>,
}

impl Expected {
    /// Derives it from the record.
    pub fn of(vm: &Vm) -> Self {
        let cards = vm.spec.nics.iter().zip(macs(&vm.id, &vm.spec));
        let (upstream, ports): (Vec<_>, Vec<_>) =
            cards.filter(|(nic, _)| nic.sriov.is_none()).partition(|it| it.0.network == UPSTREAM);
        Self {
            name: vm.name.clone(),
            start: vm.place.start.as_ref().map(|it| (vm.place.node, it.number)),
            to: vm.open_move().map(|it| it.to),
            is_on: vm.power == Power::On && vm.volumes != Volumes::Deleted,
            ports: ports.into_iter().map(|(_, mac)| mac).collect(),
            upstream: upstream.into_iter().map(|(_, mac)| mac).collect(),
        }
    }
}

/// A QEMU on a node.
struct Process<'a> {
    node: NodeId,
    host: &'a NodeName,
    /// The agent's report; `None`: the agent does not know it as a VM of the cluster.
    seen: Option<&'a Seen>,
}

impl Process<'_> {
    fn runs(&self) -> bool {
        self.seen.is_some_and(|it| it.state == RunState::Running)
    }
}

/// `expected` has all records, by the IDs of their VMs.
pub(super) fn compare(answers: &Answers, expected: &BTreeMap<String, Expected>) -> Vec<Difference> {
    let (mut found, mut all) = (processes(answers), Vec::new());
    for (id, vm) in expected {
        let own = found.remove(id.as_str()).unwrap_or_default();
        all.extend(surplus(answers, vm, &own));
        all.extend(lacking(answers, (id, vm), &own));
    }
    // A VM that a person has created with virsh needs no record.
    for (id, own) in found {
        all.extend(own.iter().filter(|it| it.seen.is_some()).map(|Process { host, .. }| {
            let text = format!("the VM {id} runs on {host} without a readable record");
            Difference::new(
                &format!("qemu {id}"),
                Cause::Records,
                &text,
                &format!("node {host} status"),
            )
            .on([*host])
            .lasting("", 0)
        }));
    }
    all
}

/// The QEMUs that an agent, libvirt or a monitor sees, by the IDs of their VMs.
fn processes(answers: &Answers) -> BTreeMap<&str, Vec<Process<'_>>> {
    let mut all: BTreeMap<&str, Vec<Process<'_>>> = BTreeMap::new();
    for (node, asked) in &answers.nodes {
        let hosting =
            asked.status().and_then(|it| it.subjects.get(Libvirt::NAME)?.details.hosting.as_ref());
        let measured = answers.observed.vitals.get(node).into_iter().flat_map(|it| it.qemus.keys());
        let ids = hosting.into_iter().flat_map(|it| it.vms.keys()).chain(measured);
        let mut own: BTreeMap<&str, Option<&Seen>> = ids.map(|id| (id.as_str(), None)).collect();
        let seen = asked.status().and_then(|it| it.values(Vms::NAME)?.vms.as_ref());
        let seen = seen
            .into_iter()
            .flatten()
            .filter(|(_, it)| matches!(it.state, RunState::Running | RunState::Paused));
        own.extend(seen.map(|(id, it)| (id.as_str(), Some(it))));
        for (id, seen) in own {
            all.entry(id).or_default().push(Process { node: *node, host: &asked.name, seen });
        }
    }
    all
}

/// The QEMUs that the record does not permit. While a VM moves, one more waits on its new node.
fn surplus(answers: &Answers, vm: &Expected, all: &[Process<'_>]) -> Option<Difference> {
    let upgrading = answers.view.as_ref().and_then(|it| Some(it.upgrading.as_ref()?.node));
    let is_permitted = |it: &Process<'_>| {
        vm.start.is_some_and(|(node, number)| {
            let arrives = !it.runs() && (vm.to == Some(it.node) || upgrading == Some(node));
            (it.node == node || arrives) && it.seen.is_none_or(|seen| seen.start == number)
        })
    };
    let strays: Vec<&NodeName> =
        all.iter().filter(|it| !is_permitted(it)).map(|it| it.host).collect();
    if strays.is_empty() {
        return None;
    }
    let (name, hosts) = (&vm.name, all.iter().map(|it| it.host.as_str()).collect::<Vec<_>>());
    let (urgency, text) = match all.iter().filter(|it| it.runs()).count() {
        0 | 1 => {
            let hosts = list(&strays.iter().map(|it| it.as_str()).collect::<Vec<_>>());
            (Urgency::Risk, format!("has a QEMU on {hosts} that its record does not permit"))
        }
        _ => (Urgency::Outage, format!("runs more than once: on {}", list(&hosts))),
    };
    let (text, command) = (format!("the VM {name} {text}"), format!("vm show {name}"));
    let difference = Difference::new(&format!("qemu {name}"), Cause::Records, &text, &command);
    Some(
        difference
            .so(urgency, "two QEMUs can destroy the data on its disks")
            .on(strays)
            .lasting("", 0),
    )
}

/// Why a VM that should run does no work on its node.
fn lacking(
    answers: &Answers,
    (id, vm): (&str, &Expected),
    all: &[Process<'_>],
) -> Option<Difference> {
    let (node, _) = vm.start.filter(|_| vm.is_on)?;
    let (asked, vitals) = (answers.nodes.get(&node)?, answers.observed.vitals.get(&node));
    let host = &asked.name;
    let new = |text: String| Difference::of_vm(vm.name.as_str(), &text).on([host]).outage();
    if answers.is_away(node) {
        return all.is_empty().then(|| new(format!("is on {host}, which does not answer")));
    }
    if all.is_empty() {
        return asked.status().map(|_| new(format!("has no QEMU on {host}")).lasting("absent", 0));
    }
    if vitals?.qemus.get(id) == Some(&true) {
        return Some(
            new(format!("stands still: its QEMU on {host} is frozen or stopped"))
                .lasting("halted", 0),
        );
    }
    // libvirt sets the macvtap interfaces of a paused VM down. A VM that has refused a change may lack a card until its
    // restart.
    let seen = all.iter().find(|it| it.node == node && it.runs())?.seen;
    seen.filter(|it| it.live.done.error.is_none() && !it.live.done.control.suspended)?;
    let (found, has_upstream) = (vitals?.ports.as_ref()?, vitals?.has_upstream_ports);
    // The monitor cannot see the first byte of the address of a card in the upstream bridge.
    let is_bridged = |MacAddr(mut bytes): MacAddr| {
        bytes[0] = CARD_PREFIX;
        found.contains(&MacAddr(bytes))
    };
    let upstream = vm.upstream.iter().filter(|it| has_upstream && !is_bridged(**it));
    let ports = vm.ports.iter().chain(upstream).filter(|it| !found.contains(it));
    let ports: Vec<String> = ports.map(ToString::to_string).collect();
    let which = match ports.as_slice() {
        [] => return None,
        [port] => format!("port {port} is"),
        many => format!("ports {} are", many.join(", ")),
    };
    let text = format!("has no network: its {which} not connected on {host}");
    Some(new(text).about(ports).lasting("port", 0))
}
