//! The network cards in the definition of a VM.

use trilith_types::names::{MacAddr, VmId};
use trilith_types::vms::hardware::{CardModel, Sriov};
use trilith_types::vms::{Nic, Spec, UPSTREAM};

use super::board::is_revised;
use super::definition::{boot_order, escaped, macs};
use super::orders::{SHARED_LINK, Upstream};
use super::{boot, pci};
use crate::vm_networks::names;

/// The beginning of the alias of a card with a given Ethernet address. Cards that a person adds with virsh lack it.
pub(super) const GIVEN: &str = "ua-given-";

/// The most queues of a card. Each takes a thread of the node's kernel.
const MOST_QUEUES: u16 = 8;

/// All cards of a VM that starts.
pub(super) fn all(vm: &VmId, spec: &Spec, upstream: Option<&Upstream>) -> Result<String, String> {
    let mut order = boot::of_network(spec);
    let mut cards = String::new();
    for ((nic, mac), port) in spec.nics.iter().zip(macs(vm, spec)).zip(pci::first_card(spec)..) {
        let more = settings(nic, spec, || Some(port)) + &boot_order(order.take());
        cards += &card(nic, mac, &more, upstream)?;
    }
    Ok(cards)
}

/// The queues, the address and the link of a card. `port` finds a free PCIe port.
pub(super) fn settings(nic: &Nic, spec: &Spec, port: impl FnOnce() -> Option<usize>) -> String {
    let own = match nic.model {
        CardModel::Virtio if is_revised(spec) && spec.cpus > 1 && nic.sriov.is_none() => {
            Some(format!("<driver queues='{}'/>", spec.cpus.min(MOST_QUEUES)))
        }
        // libvirt takes it for conventional PCI. It would add a bridge, which shifts the other cards.
        CardModel::Vmxnet3 => port().map(pci::port),
        CardModel::Virtio | CardModel::E1000e => None,
    };
    let lines = [own.as_deref(), nic.down.then_some(link(true))];
    lines.into_iter().flatten().flat_map(|line| ["\n      ", line]).collect()
}

/// The state of the cable of a card.
pub(super) fn link(is_down: bool) -> &'static str {
    if is_down { "<link state='down'/>" } else { "<link state='up'/>" }
}

/// A network card with further elements. In an upstream network without a bridge, it shares the link of the node (macvtap):
/// then the VM reaches all machines on the network except its own node.
pub(super) fn card(
    nic: &Nic,
    mac: MacAddr,
    more: &str,
    upstream: Option<&Upstream>,
) -> Result<String, String> {
    let alias = nic.mac.map_or_default(|_| format!("<alias name='{GIVEN}{}'/>", names::port(mac)));
    let model = match nic.model {
        CardModel::Virtio => "virtio",
        CardModel::E1000e => "e1000e",
        CardModel::Vmxnet3 => "vmxnet3",
    };
    let (kind, connection) = connection(nic, mac, upstream)?;
    let is_standby = nic.network != UPSTREAM && nic.sriov == Some(Sriov::Hostdev);
    let teaming = if is_standby { "\n      <teaming type='persistent'/>" } else { "" };
    Ok(format!(
        "
    <interface type='{kind}'>
      <mac address='{mac}'/>
      {connection}
      <model type='{model}'/>{alias}{teaming}{more}
    </interface>"
    ))
}

/// libvirt's type of a card, and the element that names its interface on the node.
fn connection(
    nic: &Nic,
    mac: MacAddr,
    upstream: Option<&Upstream>,
) -> Result<(&'static str, String), String> {
    if nic.network != UPSTREAM {
        // libvirt or the hook `qemu.d/functions` only creates the interface. `trilith-network` connects it once its rules are
        // in force.
        let managed = if nic.sriov == Some(Sriov::Macvtap) { " managed='no'" } else { "" };
        return Ok(("ethernet", format!("<target dev='{}'{managed}/>", names::port(mac))));
    }
    let Upstream { link, bridge, .. } = upstream.ok_or("this node has no upstream network")?;
    Ok(if *bridge {
        ("bridge", format!("<source bridge='{}'/>", escaped(link.as_str())))
    } else {
        ("direct", format!("<source dev='{SHARED_LINK}' mode='bridge'/>"))
    })
}
