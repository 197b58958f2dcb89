//! Gives the network cards of VMs their ports and addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use trilith_node::vms::definition::macs;
use trilith_types::names::MacAddr;
use trilith_types::networks::addresses::{hosts, is_host};
use trilith_types::networks::{Kind, Network, Port, Public, Records, Subnet, Target};
use trilith_types::vms::{Nic, UPSTREAM};

use super::cards::{check_port, tap_address};
use super::changes::{free_number, group_of};
use crate::records::Refusal::{self, Conflict, Wrong};
use crate::records::stored::vms::Vm;

/// Maximum of ports. One node may have all of them.
pub const MOST: usize = 5000;
/// Maximum of security groups of a port.
pub const MOST_GROUPS: usize = 16;

/// Gives the NICs of VMs their ports.
#[easy_ext::ext(PortChanges)]
pub impl Records {
    /// Makes the ports of a VM match its cards. A port keeps its addresses unless the card asks for others.
    ///
    /// # Errors
    /// A card names something that does not exist, or an address that is not free. The caller discards the records.
    fn connect(&mut self, vm: &Vm) -> Result<(), Refusal> {
        let cards: Vec<_> = vm.spec.nics.iter().zip(macs(&vm.id, &vm.spec)).collect();
        cards.iter().try_for_each(|(nic, mac)| keep_publics(self, nic, *mac))?;
        self.ports.retain(|_, it| {
            it.vm != vm.id
                || cards
                    .iter()
                    .any(|(nic, mac)| *mac == it.mac && nic.network == it.network.as_str())
        });
        for (card, (nic, mac)) in
            cards.into_iter().enumerate().filter(|(_, (nic, _))| nic.network != UPSTREAM)
        {
            let old = self.ports.remove(&mac);
            let network = self.check_card(nic)?;
            if old.as_ref().is_some_and(|old| old.vm != vm.id) {
                return Err(Conflict(format!(
                    "another VM has the Ethernet address {mac}: create {} again",
                    vm.name
                )));
            }
            if self.ports.len() >= MOST {
                return Err(Conflict(format!(
                    "a cluster has room for {MOST} ports: remove cards or VMs first"
                )));
            }
            let wanted = nic.addresses.iter().chain(old.iter().flat_map(|it| &it.addresses));
            let addresses = addresses(self, network, mac, wanted.copied().collect())?;
            let numbers = self.ports.values().map(|port| port.number);
            let number = old
                .map(|old| old.number)
                .or_else(|| free_number(self, u16::MAX, &numbers.collect()));
            let number =
                number.ok_or_else(|| Conflict("all numbers of ports are in use".into()))?;
            let network = network.name.clone();
            self.ports
                .insert(mac, Port { mac, number, vm: vm.id.clone(), card, network, addresses });
        }
        Ok(())
    }

    /// Returns the network of a card that is not in `upstream`.
    ///
    /// # Errors
    /// The network or a group does not exist, or an address is not in the network.
    fn check_card(&self, nic: &Nic) -> Result<&Network, Refusal> {
        let reason = || {
            format!(
                "there is no network {:?}: `trilith network list` shows all networks",
                nic.network
            )
        };
        let network = self.networks.get(nic.network.as_str()).ok_or_else(|| Wrong(reason()))?;
        if nic.groups.len() > MOST_GROUPS {
            return Err(Wrong(format!("a card has at most {MOST_GROUPS} security groups")));
        }
        if nic.sriov.is_some() {
            check_function(nic, network)?;
        }
        check_port(self, nic, network)?;
        nic.groups.iter().try_for_each(|group| group_of(self, &network.tenant, group))?;
        let mut families = BTreeSet::new();
        for address in nic.addresses.iter().copied() {
            let fits = |it: &Subnet| is_host(it.net, address) && it.gateway != Some(address);
            if !network.subnets.iter().any(fits) {
                return Err(Wrong(format!(
                    "{address} is no address for a VM in the network {}",
                    network.name
                )));
            }
            if !families.insert(address.is_ipv4()) {
                return Err(Wrong("a card has one address of each family".into()));
            }
        }
        Ok(network)
    }
}

/// Refuses another network for a card if a public address could no longer lead to the card.
fn keep_publics(records: &Records, nic: &Nic, mac: MacAddr) -> Result<(), Refusal> {
    if records.ports.get(&mac).is_none_or(|old| old.network.as_str() == nic.network) {
        return Ok(());
    }
    let network = records.networks.get(nic.network.as_str()).filter(|it| it.is_managed());
    let fits = |public: &Public| {
        let is_alike = |it: &Subnet| it.net.addr().is_ipv4() == public.address.is_ipv4();
        network.is_some_and(|it| it.tenant == public.tenant && it.subnets.iter().any(is_alike))
    };
    let lost = records.publics.values().find(|it| it.target == Target::Port(mac) && !fits(it));
    lost.map_or(Ok(()), |it| {
        Err(Conflict(format!(
            "the public address {} cannot lead to a card in {}: delete it first",
            it.name, nic.network
        )))
    })
}

/// One address in each subnet for a card without a port.
fn addresses(
    records: &Records,
    network: &Network,
    mac: MacAddr,
    mut wanted: Vec<IpAddr>,
) -> Result<Vec<IpAddr>, Refusal> {
    let reserved = |is_own| {
        network
            .reserved
            .iter()
            .filter(move |it| (it.mac == Some(mac)) == is_own)
            .map(|it| it.address)
    };
    if let Some(address) = reserved(false).find(|it| wanted.contains(it)) {
        return Err(Conflict(format!(
            "{address} is reserved: `trilith network release {} {address}` frees it",
            network.name
        )));
    }
    wanted.extend(reserved(true));
    let ports = records.ports.values().filter(|port| port.network == network.name);
    let used =
        ports.flat_map(|port| port.addresses.iter().copied()).chain(reserved(false)).collect();
    network.subnets.iter().map(|subnet| address(network, subnet, &wanted, &used)).collect()
}

/// Refuses changed VMs with an Ethernet address that another card has. `all`: the present VMs, also those in the trash.
pub fn check_macs(changed: &[&Vm], all: &[&Vm]) -> Result<(), Refusal> {
    if changed.iter().flat_map(|vm| &vm.spec.nics).all(|nic| nic.mac.is_none()) {
        return Ok(());
    }
    let mut used = BTreeMap::new();
    for vm in all.iter().filter(|vm| changed.iter().all(|it| it.id != vm.id)) {
        used.extend(macs(&vm.id, &vm.spec).into_iter().map(|mac| (mac, &vm.name)));
    }
    for vm in changed {
        for mac in macs(&vm.id, &vm.spec) {
            if let Some(other) = used.insert(mac, &vm.name) {
                return Err(Conflict(format!(
                    "{other} has the Ethernet address {mac} already: choose another one, or purge that VM"
                )));
            }
        }
    }
    for (mac, vm) in &used {
        if let Some((tap, other)) = used.get_key_value(&tap_address(*mac)) {
            return Err(Conflict(format!(
                "{other} has the Ethernet address {tap}, which a node uses for the card {mac} of {vm}: change one of the two"
            )));
        }
    }
    Ok(())
}

/// Refuses a virtual function in a network that needs the bridge of the node, which the function bypasses.
fn check_function(nic: &Nic, network: &Network) -> Result<(), Refusal> {
    let name = &network.name;
    let reason = if !matches!(network.kind, Kind::Bridged { vlan: Some(_), .. }) {
        format!("a virtual function needs a bridged network with a VLAN, and {name} is none")
    } else if !network.subnets.is_empty() {
        format!(
            "the node cannot answer DHCP for a virtual function, and {name} has a subnet: use a network without one"
        )
    } else if !nic.groups.is_empty() {
        "the node cannot filter a virtual function: leave out the security groups".to_owned()
    } else if nic.unfiltered.is_some() || nic.rate != 0 {
        "a virtual function has no unfiltered port and no rate limit: use an ordinary card"
            .to_owned()
    } else {
        return Ok(());
    };
    Err(Wrong(reason))
}

/// The first wanted address in a subnet, or else the lowest free one.
fn address(
    network: &Network,
    subnet: &Subnet,
    wanted: &[IpAddr],
    used: &BTreeSet<IpAddr>,
) -> Result<IpAddr, Refusal> {
    let name = &network.name;
    match wanted.iter().find(|address| subnet.net.contains(*address)) {
        Some(address) if used.contains(address) => {
            Err(Conflict(format!("another VM has {address} in the network {name}")))
        }
        Some(address) => Ok(*address),
        None => hosts(subnet.net)
            .find(|address| subnet.gateway != Some(*address) && !used.contains(address))
            .ok_or_else(|| {
                Conflict(format!(
                    "the network {name} has no free address in {}: VMs in the trash keep theirs",
                    subnet.net
                ))
            }),
    }
}
