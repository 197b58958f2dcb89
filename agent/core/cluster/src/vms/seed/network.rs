//! Checks a network configuration of cloud-init. A cloud image without network has no login, so a fault in it could not be
//! corrected from inside. Each reason begins with the line of the fault.

use std::net::IpAddr;

use trilith_node::vms::definition::mac;
use trilith_types::names::{MacAddr, VmId};
use trilith_types::networks::{Network, Records};
use trilith_types::vms::hardware::CardModel;
use trilith_types::vms::{Nic, Spec};

use devices::Device;
use source::Source;

mod devices; // the two versions of the format
mod source; // lines, and repairs of the text
#[cfg(test)]
mod tests;

/// The cards of the VMs that get a configuration.
#[derive(Debug, Clone, Copy)]
pub struct Cards<'a> {
    /// The description of each VM.
    pub spec: &'a Spec,
    /// The networks.
    pub networks: &'a Records,
    /// The VM, if it exists. A new one has only the addresses that its description gives.
    pub vm: Option<&'a VmId>,
    /// The number of VMs.
    pub count: usize,
}

/// A configuration in the form that cloud-init reads as it is meant, or the reason why it cannot use it.
pub(super) fn repaired(text: &str) -> Result<String, String> {
    let source = Source::read(text)?;
    devices::read(&source)?;
    Ok(source.text)
}

impl Cards<'_> {
    /// The reason why a configuration cannot work with these cards.
    pub fn fault(self, text: &str) -> Option<String> {
        let check = |source: Source| {
            devices::read(&source)?.iter().try_for_each(|device| self.check(device, &source))
        };
        Source::read(text).and_then(check).err()
    }

    fn check(self, device: &Device, source: &Source) -> Result<(), String> {
        if let Some((text, address)) = device.addresses.first().filter(|_| self.count > 1) {
            let reason = format!(
                "all VMs would get {address}: give each its own configuration, or use DHCP"
            );
            return Err(source.fault(text, &reason));
        }
        // A device of the node can be a card with any address.
        if !self.spec.devices.is_empty() {
            return Ok(());
        }
        let numbers: Vec<usize> =
            (0..self.spec.nics.len()).filter(|it| self.fits(device, *it)).collect();
        if numbers.is_empty() {
            return Err(self.misfit(device, source));
        }
        match device.addresses.first() {
            Some((text, address))
                if !device.has_dhcp && !numbers.iter().any(|it| self.passes(device, *it)) =>
            {
                let network = &self.spec.nics[numbers[0]].network;
                let reason = format!(
                    "the managed network {network} passes only the addresses of its ports, and {address} is none of this VM: \
                     use DHCP, or give the card an address of the subnet, as with --network {network}=ADDRESS"
                );
                Err(source.fault(text, &reason))
            }
            _ => Ok(()),
        }
    }

    fn mac(self, number: usize) -> Option<MacAddr> {
        self.spec.nics[number].mac.or_else(|| Some(mac(self.vm?, number)))
    }

    /// Whether a device can be this card. The names of cards depend on the OS.
    fn fits(self, device: &Device, number: usize) -> bool {
        let Nic { model, sriov, .. } = &self.spec.nics[number];
        let driver = match model {
            CardModel::Virtio => "virtio_net",
            CardModel::E1000e => "e1000e",
            CardModel::Vmxnet3 => "vmxnet3",
        };
        device.mac.is_none_or(|it| self.mac(number) == Some(it))
            && (sriov.is_some() || device.driver.as_ref().is_none_or(|it| it == driver))
    }

    /// Whether the network of a card passes one of the addresses of a device.
    fn passes(self, device: &Device, number: usize) -> bool {
        let nic = &self.spec.nics[number];
        let network = self.networks.networks.get(nic.network.as_str());
        let port = self.vm.and(self.mac(number)).and_then(|it| self.networks.ports.get(&it));
        let own: &[IpAddr] = port.map_or(&nic.addresses, |it| &it.addresses);
        !network.is_some_and(Network::is_managed)
            || device.addresses.iter().any(|it| own.contains(&it.1))
    }

    fn misfit(self, device: &Device, source: &Source) -> String {
        let cards = 0..self.spec.nics.len();
        let known: Vec<String> = cards.filter_map(|it| Some(self.mac(it)?.to_string())).collect();
        match (device.mac, &device.driver) {
            (Some(wanted), _) if !known.contains(&wanted.to_string()) => {
                let others = if known.is_empty() {
                    String::new()
                } else {
                    format!("use {}, or ", known.join(" or "))
                };
                let reason = format!(
                    "no card of the VM has the Ethernet address {wanted}: {others}give it to a card with --mac"
                );
                source.fault(&wanted.to_string(), &reason)
            }
            (_, Some(driver)) => source.fault(
                driver,
                "no card of the VM has this driver: remove it, or choose another --card-model",
            ),
            _ => source.fault(
                &device.name,
                "the VM has no card: give it one, or leave the configuration out",
            ),
        }
    }
}
