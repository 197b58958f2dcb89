//! The NICs of a VM: slots, and QEMU arguments.

use std::collections::BTreeSet;

use anyhow::{Context, Result};

/// A NIC and its cable.
#[derive(Debug, Clone)]
pub struct Nic {
    /// The MAC address, `52:54:00:00:01:01`.
    pub mac: String,
    /// The tap at the end of its cable, created by [`crate::network::Switch::tap`].
    pub tap: String,
    /// The position on the PCI bus.
    pub place: Place,
}

/// The position of a NIC on the PCI bus.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// In a slot of its own, from which it can be unplugged.
    Slot,
    /// In a slot of its own, as an Intel 82576 with seven virtual functions instead of a virtio NIC.
    Sriov,
    /// On a USB port, as a CDC Ethernet adapter instead of a virtio NIC.
    Usb,
    /// On the bus with this number, as this function of device 0: `0000:3b:00.1`.
    Path {
        /// The bus.
        bus: u8,
        /// The function.
        function: u8,
    },
}

impl Place {
    /// Parses a PCI address as printed by Linux.
    pub fn at(path: &str) -> Result<Self> {
        let parts = path.strip_prefix("0000:").and_then(|rest| rest.split_once(":00."));
        let (bus, function) = parts.with_context(|| format!("no place for a NIC at {path}"))?;
        Ok(Self::Path { bus: u8::from_str_radix(bus, 16)?, function: function.parse()? })
    }
}

/// QEMU's arguments for all NICs. They have no option ROM, so network boot uses the firmware's own stack.
pub(super) fn arguments(nics: &[Nic]) -> String {
    let mut all = String::new();
    let mut add = |text: &str| {
        all += text;
        all.push(' ');
    };
    let mut buses = BTreeSet::new();
    for (number, nic) in nics.iter().enumerate() {
        add(&format!("-netdev tap,id=net{number},ifname={},script=no,downscript=no", nic.tap));
        let bus = match nic.place {
            Place::Slot | Place::Sriov => {
                add(&super::slot(number));
                format!("slot{number}")
            }
            Place::Usb => {
                let mac = &nic.mac;
                add(&format!(
                    "-device usb-net,id=nic{number},netdev=net{number},mac={mac},bus=usb.0"
                ));
                continue;
            }
            Place::Path { bus, function } => {
                if buses.insert(bus) {
                    add(&port_to(bus));
                }
                format!("bus{bus},addr=0.{function},multifunction=on")
            }
        };
        // LACP only bonds ports with a known speed and duplex mode.
        let model = if nic.place == Place::Sriov {
            "igb"
        } else {
            "virtio-net-pci,speed=10000,duplex=full"
        };
        add(&format!(
            "-device {model},id=nic{number},netdev=net{number},mac={},romfile=,bus={bus}",
            nic.mac
        ));
    }
    all
}

/// A PCI Express port with this bus behind it. The firmware numbers buses in the order in which it finds them: the
/// first port of the first root bus leads to bus 1, and the first port of a further root bus to the bus after that one.
fn port_to(bus: u8) -> String {
    let port = format!("-device pcie-root-port,id=bus{bus},chassis={bus},slot={bus}");
    match bus.checked_sub(1) {
        None | Some(0) => format!("{port},bus=pcie.0"),
        Some(root) => {
            format!("-device pxb-pcie,id=root{bus},bus_nr={root},bus=pcie.0 {port},bus=root{bus}")
        }
    }
}
