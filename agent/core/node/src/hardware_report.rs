//! Hardware report of a machine without a node bundle, shown on its console, with lines to copy into the cluster file.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};
use trilith_types::machine_marks::{MachineMark, is_placeholder};
use trilith_types::names::{EndorsementKey, HardwareUuid, MacAddr};

use crate::network::{ObservedKind, ObservedLink};

/// The machine as its firmware describes it (SMBIOS type 1).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Firmware {
    /// Maker.
    pub vendor: Option<String>,
    /// Model.
    pub product: Option<String>,
    /// Serial number.
    pub serial: Option<String>,
    /// UUID.
    pub uuid: Option<String>,
}

/// The MAC address of a NIC, for `match` in the cluster file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NicAddress {
    /// The permanent MAC address.
    pub mac: MacAddr,
    /// Whether the NIC is connected by USB.
    pub usb: bool,
}

/// A machine, and the places where it searched for a bundle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HardwareReport {
    /// Values from the firmware.
    pub firmware: Firmware,
    /// The machine's links; only NICs are used.
    pub links: Vec<ObservedLink>,
    /// The endorsement key of its TPM, if the TPM has been read.
    pub tpm: Option<EndorsementKey>,
    /// The places where a bundle was searched for, in order, each with the result.
    pub places: Vec<String>,
    /// Whether the machine waits to be found by `trilith discover`.
    pub waits: bool,
}

impl HardwareReport {
    /// The text for the console: the searched places, the hardware, and the lines for the cluster file.
    pub fn text(&self) -> String {
        let does = if self.waits {
            "is waiting to be found by `trilith discover`, and changes no disks"
        } else {
            "changes no disks and no networks"
        };
        let mut text =
            format!("\nThis node has no node bundle. It {does}.\nSearched for a bundle:\n");
        // Writing to a `String` cannot fail.
        for place in &self.places {
            let _ = writeln!(text, "  {place}");
        }
        let Firmware { vendor, product, serial, uuid } = &self.firmware;
        let [vendor, product] = [vendor, product].map(|it| {
            let name = given(it.as_deref()).filter(|name| !is_placeholder(name));
            name.unwrap_or("unknown")
        });
        let _ = writeln!(text, "Machine: {vendor}, {product}");
        let [serial, uuid] = [serial, uuid].map(|it| given(it.as_deref()).unwrap_or("unknown"));
        let _ = writeln!(text, "  serial {serial}, UUID {uuid}");
        self.nics_as_table(&mut text);
        self.node_as_yaml(&mut text);
        text
    }

    fn nics(&self) -> impl Iterator<Item = &ObservedLink> {
        self.links.iter().filter(|link| link.kind == ObservedKind::Nic)
    }

    fn nics_as_table(&self, text: &mut String) {
        if self.nics().next().is_none() {
            text.push_str("NICs: none seen yet\n");
            return;
        }
        text.push_str("NICs:\n");
        for nic in self.nics() {
            let mac = nic
                .permanent_mac
                .or(nic.mac)
                .map_or_else(|| "no MAC address".into(), |mac| mac.to_string());
            let driver = nic.driver.as_deref().unwrap_or("unknown driver");
            let pci = nic.pci.as_deref().unwrap_or("no PCI address");
            let _ = writeln!(
                text,
                "  {:<15} {mac}  {driver}, {pci}, {}",
                nic.name.as_str(),
                state(nic)
            );
        }
    }

    fn node_as_yaml(&self, text: &mut String) {
        let nics = self.nics().filter_map(|nic| {
            let mac = nic.permanent_mac.or(nic.mac)?;
            Some(NicAddress { mac, usb: nic.usb })
        });
        text.push_str(&self.firmware.node_as_yaml(nics));
        if let Some(tpm) = &self.tpm {
            let _ = writeln!(text, "      tpm: {tpm}");
        }
        text.push('\n');
    }
}

impl NicAddress {
    fn mark(self) -> MachineMark<'static> {
        let Self { mac, usb } = self;
        if usb { MachineMark::UsbMac(mac) } else { MachineMark::Mac(mac) }
    }
}

impl Firmware {
    /// The lines for the cluster file. Values that do not distinguish the machine from others are
    /// listed above them, each with the reason.
    pub fn node_as_yaml(&self, nics: impl IntoIterator<Item = NicAddress>) -> String {
        let mut left_out = String::new();
        let mut is_unique = |mark: MachineMark<'_>| {
            let objection = mark.objection();
            if let Some(reason) = objection {
                let _ = writeln!(left_out, "  {mark}: {reason}");
            }
            objection.is_none()
        };
        let nics = nics.into_iter().filter(|nic| is_unique(nic.mark()));
        let macs: Vec<String> = nics.map(|nic| format!("\"{}\"", nic.mac)).collect();
        let serial = given(self.serial.as_deref()).filter(|it| is_unique(MachineMark::Serial(it)));
        let uuid = given(self.uuid.as_deref()).filter(|it| is_unique(MachineMark::Uuid(it)));
        let mut text = String::new();
        if !left_out.is_empty() {
            text.push_str("Not for the cluster file, because several servers can have the same:\n");
            text.push_str(&left_out);
        }
        text.push_str("For the cluster file, with an ID and a name of your choice:\n\n");
        text.push_str("nodes:\n  - id: 1\n    name: node1\n    match:\n");
        if !macs.is_empty() {
            let _ = writeln!(text, "      mac: [{}]", macs.join(", "));
        }
        if let Some(serial) = serial {
            let _ = writeln!(text, "      serial: {}", quoted(serial));
        }
        let uuid = uuid.map(str::to_lowercase);
        if let Some(uuid) = uuid.and_then(|uuid| HardwareUuid::try_from(uuid).ok()) {
            let _ = writeln!(text, "      uuid: {uuid}");
        }
        text
    }
}

fn state(nic: &ObservedLink) -> &'static str {
    match (nic.up, nic.carrier) {
        (true, true) => "cable connected",
        (true, false) => "no cable",
        (false, _) => "down",
    }
}

/// A value of the firmware without blanks around it; `None` if it is missing or empty.
fn given(text: Option<&str>) -> Option<&str> {
    text.map(str::trim).filter(|text| !text.is_empty())
}

/// Quotes a text for YAML, so that a serial number that looks like a number stays a text.
pub fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

#[cfg(test)]
mod tests {
    use trilith_types::yaml;

    use super::*;

    const KEY: &str =
        "BMrUWaKAArY5TNAMFX4A9d3lz1yIAmnTEQ/yuVyRbV9xR0E5Rhy5e9ke2fDy4Mbr2F3RmEmFMTzzy2fcpR2y6WU=";

    fn nic(name: &str, mac: &str) -> ObservedLink {
        yaml::from_str(&format!(
            "{{name: {name}, kind: nic, mac: '{mac}', driver: virtio_net, pci: '0000:00:03.0'}}"
        ))
        .unwrap()
    }

    fn sighting() -> HardwareReport {
        HardwareReport {
            firmware: Firmware {
                vendor: Some("QEMU".into()),
                product: Some("Standard PC (Q35 + ICH9, 2009)".into()),
                serial: Some("00123\"4".into()),
                uuid: Some("1B4E28BA-2FA1-11D2-883F-0016D3CCA427".into()),
            },
            links: vec![
                nic("enp0s3", "52:54:00:12:34:56"),
                nic("enp0s4", "52:54:00:12:34:57"),
                yaml::from_str("{name: lo, kind: !other loopback}").unwrap(),
            ],
            tpm: Some(KEY.to_owned().try_into().unwrap()),
            places: vec![
                "credential: none".into(),
                "medium: none of the 3 bundles is for this machine".into(),
            ],
            waits: false,
        }
    }

    #[test]
    fn the_report_has_lines_for_the_cluster_file() {
        let expected = r#"
This node has no node bundle. It changes no disks and no networks.
Searched for a bundle:
  credential: none
  medium: none of the 3 bundles is for this machine
Machine: QEMU, Standard PC (Q35 + ICH9, 2009)
  serial 00123"4, UUID 1B4E28BA-2FA1-11D2-883F-0016D3CCA427
NICs:
  enp0s3          52:54:00:12:34:56  virtio_net, 0000:00:03.0, down
  enp0s4          52:54:00:12:34:57  virtio_net, 0000:00:03.0, down
For the cluster file, with an ID and a name of your choice:

nodes:
  - id: 1
    name: node1
    match:
      mac: ["52:54:00:12:34:56", "52:54:00:12:34:57"]
      serial: "00123\"4"
      uuid: 1b4e28ba-2fa1-11d2-883f-0016d3cca427
      tpm: BMrUWaKAArY5TNAMFX4A9d3lz1yIAmnTEQ/yuVyRbV9xR0E5Rhy5e9ke2fDy4Mbr2F3RmEmFMTzzy2fcpR2y6WU=

"#;
        assert_eq!(sighting().text(), expected);
    }

    #[test]
    fn the_report_shows_that_the_machine_waits_to_be_found() {
        let text = HardwareReport { waits: true, ..sighting() }.text();
        assert!(text.contains("waiting to be found by `trilith discover`"), "{text}");
        assert!(!text.contains("no networks"), "{text}");
    }

    #[test]
    fn values_of_several_servers_are_not_offered_for_the_cluster_file() {
        let mut sighting = sighting();
        let mut usb = nic("enxbe3af2b6059f", "be:3a:f2:b6:05:9f");
        (usb.driver, usb.usb) = (Some("rndis_host".into()), true);
        sighting.links.push(usb);
        sighting.firmware = Firmware {
            vendor: Some("System manufacturer".into()),
            product: Some("To Be Filled By O.E.M.".into()),
            serial: Some("Default string".into()),
            uuid: Some("03000200-0400-0500-0006-000700080009".into()),
        };
        let expected = r#"
Machine: unknown, unknown
  serial Default string, UUID 03000200-0400-0500-0006-000700080009
NICs:
  enp0s3          52:54:00:12:34:56  virtio_net, 0000:00:03.0, down
  enp0s4          52:54:00:12:34:57  virtio_net, 0000:00:03.0, down
  enxbe3af2b6059f be:3a:f2:b6:05:9f  rndis_host, 0000:00:03.0, down
Not for the cluster file, because several servers can have the same:
  MAC address be:3a:f2:b6:05:9f: mostly the USB NIC of the management controller
  serial number Default string: a placeholder of the firmware
  UUID 03000200-0400-0500-0006-000700080009: a placeholder of the firmware
For the cluster file, with an ID and a name of your choice:

nodes:
  - id: 1
    name: node1
    match:
      mac: ["52:54:00:12:34:56", "52:54:00:12:34:57"]
      tpm: "#;
        let text = sighting.text();
        assert!(text.contains(expected), "{text}");
    }

    #[test]
    fn empty_values_of_the_firmware_are_unknown() {
        let mut sighting = sighting();
        for blank in ["", " "] {
            sighting.firmware.serial = Some(blank.into());
            sighting.firmware.uuid = Some(blank.into());
            let text = sighting.text();
            assert!(text.contains("serial unknown, UUID unknown"), "{text}");
            assert!(!text.contains("serial:") && !text.contains("uuid:"), "{text}");
            assert!(!text.contains("Not for the cluster file"), "{text}");
        }
    }
}
