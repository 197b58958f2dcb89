//! USB devices of the node in the definition of a VM.

use trilith_types::names::VmDevice;
use trilith_types::vms::Spec;

use super::orders::Desired;

/// Whether a VM has a USB device, and so needs a USB controller.
pub(super) fn is_used(spec: &Spec, desired: &Desired) -> bool {
    spec.devices.iter().filter_map(|name| desired.devices.get(name)).any(|it| it.pci().is_none())
}

/// The element for a device; `None`: it is no USB device. QEMU takes it from its driver while the VM runs.
pub(super) fn element(device: &VmDevice) -> Option<String> {
    let source = match device.usb_product() {
        Some((vendor, product)) => format!("<vendor id='0x{vendor}'/><product id='0x{product}'/>"),
        None => device.usb_port().map(|(bus, port)| format!("{PORT}{bus}-{port}'/>"))?,
    };
    Some(format!(
        "
    <hostdev mode='subsystem' type='usb'>
      <source>{source}</source>
    </hostdev>"
    ))
}

/// The beginning of the placeholder for the device in a port. libvirt 11.3 needs the number of the device instead, which
/// changes each time that it is plugged in.
const PORT: &str = "<usb-port name='";

/// Replaces the USB ports in a definition by the devices that are in them now. `read` returns the content of a file.
///
/// # Errors
/// A port is empty; for people.
pub fn resolved(definition: &str, read: impl Fn(&str) -> Option<String>) -> Result<String, String> {
    let mut parts = definition.split(PORT);
    let first = parts.next().map(|part| Ok(part.to_owned()));
    let others = parts.map(|part| {
        let (port, rest) = part.split_once('\'').unwrap_or_default();
        let number = |file: &str| {
            read(&format!("/sys/bus/usb/devices/{port}/{file}"))?.trim().parse::<u8>().ok()
        };
        match number("busnum").zip(number("devnum")) {
            Some((bus, device)) => Ok(format!("<address bus='{bus}' device='{device}'{rest}")),
            None => Err(format!("the USB port {port} of its node is empty: plug the device in")),
        }
    });
    first.into_iter().chain(others).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn defined(device: &str) -> Result<String, String> {
        let xml = element(&device.to_owned().try_into().unwrap()).unwrap_or_default();
        resolved(&xml, |path| match path.strip_prefix("/sys/bus/usb/devices/3-2.1/")? {
            "busnum" => Some("3\n".to_owned()),
            _ => Some("17\n".to_owned()),
        })
    }

    #[test]
    fn a_device_is_found_by_product_or_by_port() {
        for (device, source) in [
            ("0A12:0001", "<source><vendor id='0x0a12'/><product id='0x0001'/></source>"),
            ("3-2.1", "<source><address bus='3' device='17'/></source>"),
        ] {
            assert!(defined(device).unwrap().contains(source), "{device}");
        }
        assert!(defined("3-2").unwrap_err().contains("port 3-2 of its node is empty"));
        assert_eq!(defined("41:00.0").unwrap(), "");
    }
}
