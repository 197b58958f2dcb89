//! Identifiers of hardware: PCI addresses, drivers, disks, machines and TPMs.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::digests::uuid;
use super::{BadValue, require, text_value};

text_value! {
    /// A PCI address, `domain:bus:device.function`, as below /sys/bus/pci/devices: `0000:03:00.1`.
    /// Without a domain, as `lspci` shows it, the domain is 0000.
    PciPath: "string" like r"^(pci[@-])?([0-9A-Fa-f]{4}:)?[0-9A-Fa-f]{2}:[0-9A-Fa-f]{2}\.[0-7]$",
    pci_path,
    |path| require(
        is_pci_path(path),
        "a PCI path is domain:bus:device.function in hex, such as 0000:03:00.1",
    )
}

text_value! {
    /// A device for VMs: a PCI address as `lspci` shows it (`41:00.0`), vendor and product of a USB
    /// device (`0403:6001`), or a USB port as below /sys/bus/usb/devices (`1-2`, behind a hub `1-2.3`).
    VmDevice: "string" like
    r"^((pci[@-])?([0-9A-Fa-f]{4}:)?[0-9A-Fa-f]{2}:[0-9A-Fa-f]{2}\.[0-7]|[0-9A-Fa-f]{4}:[0-9A-Fa-f]{4}|[1-9][0-9]*-[1-9][0-9]*(\.[1-9][0-9]*)*)$",
    |text| if usb_port(text).is_some() { text.to_owned() } else { pci_path(text) },
    |text| require(
        is_pci_path(text) || usb_product(text).or(usb_port(text)).is_some(),
        "a device is a PCI address such as 41:00.0, a USB vendor:product such as 0403:6001, or a USB port such as 1-2",
    )
}

impl VmDevice {
    /// Its address; `None`: it is a USB device.
    pub fn pci(&self) -> Option<PciPath> {
        is_pci_path(&self.0).then(|| PciPath(self.0.clone()))
    }

    /// Vendor and product in hex, if they identify it.
    pub fn usb_product(&self) -> Option<(&str, &str)> {
        usb_product(&self.0)
    }

    /// Bus and port, if they identify it.
    pub fn usb_port(&self) -> Option<(&str, &str)> {
        usb_port(&self.0)
    }
}

fn usb_product(text: &str) -> Option<(&str, &str)> {
    text.split_once(':').filter(|(vendor, product)| is_hex(vendor, 4) && is_hex(product, 4))
}

fn usb_port(text: &str) -> Option<(&str, &str)> {
    let is_number = |part: &str| !part.starts_with(['0', '+']) && part.parse::<u8>().is_ok();
    text.split_once('-').filter(|(bus, port)| is_number(bus) && port.split('.').all(is_number))
}

text_value! {
    /// A kernel driver's name, as /sys/class/net/NAME/device/driver shows: `ixgbe`, `virtio_net`.
    DriverName: "string" like "^[A-Za-z0-9_-]+$",
    str::to_owned,
    |name| require(
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-'),
        "a driver name is letters, digits, '_' and '-', such as ixgbe or virtio_net",
    )
}

text_value! {
    /// A disk's stable name in /dev/disk/by-id or /dev/disk/by-path, with or without the folder.
    DiskId: "string" like "^(/dev/disk/by-(id|path)/)?[!-.0-~]+$",
    disk_name,
    |name| require(
        !name.is_empty() && !name.contains('/') && name.chars().all(|c| c.is_ascii_graphic()),
        "a disk ID is a name in /dev/disk/by-id or /dev/disk/by-path",
    )
}

text_value! {
    /// A disk's World Wide Name, as `lsblk --output WWN` shows it: `0x5000c500a1b2c3d4`,
    /// `eui.0025385b71b0a1c2`. The digits alone, as on a label, and the name in /dev/disk/by-id are
    /// accepted as well.
    Wwn: ["string", "number"] like
    r"^(/dev/disk/by-id/)?([a-z]+-)?((0x)?[0-9A-Fa-f: -]{4,}|(naa|eui|uuid|nvme)\.[!-~]+)$",
    wwn,
    check_wwn
}

text_value! {
    /// A machine's serial number, from its firmware (SMBIOS type 1).
    HardwareSerial: ["string", "number"] like r"^\S(.*\S)?$",
    str::to_owned,
    |serial| require(
        !serial.trim().is_empty() && serial.trim() == serial && !serial.contains(char::is_control),
        "a serial number must not be empty, nor begin or end with blanks",
    )
}

text_value! {
    /// A machine's UUID, from its firmware (SMBIOS type 1), such as
    /// `1b4e28ba-2fa1-11d2-883f-0016d3cca427`.
    HardwareUuid: "string" like
    r"^(urn:uuid:)?\{?[0-9A-Fa-f]{8}-?([0-9A-Fa-f]{4}-?){3}[0-9A-Fa-f]{12}\}?$",
    hardware_uuid,
    |uuid| require(
        is_uuid(uuid),
        "a UUID is 8-4-4-4-12 hex digits, such as 1b4e28ba-2fa1-11d2-883f-0016d3cca427",
    )
}

text_value! {
    /// The public endorsement key of a machine's TPM: ECC, NIST P-256 (TCG EK Credential Profile, template L-2), as an
    /// uncompressed point (SEC 1, 2.3.3) in base64.
    EndorsementKey: "string" like "^[A-Za-z0-9+/]{87}=$",
    str::to_owned,
    |key| require(
        is_point(key),
        "an endorsement key has 88 characters; the console of a machine without a bundle shows it after `tpm:`",
    )
}

/// Brings a PCI address into the form of sysfs. `lspci` omits the domain 0000, and udev and `lshw`
/// put `pci-` or `pci@` before it.
fn pci_path(text: &str) -> String {
    let path = text.to_ascii_lowercase();
    let path =
        path.strip_prefix("pci").and_then(|rest| rest.strip_prefix(['-', '@'])).unwrap_or(&path);
    let without_domain = path.len() == "03:00.1".len();
    if without_domain { format!("0000:{path}") } else { path.to_owned() }
}

/// Removes the folder from a disk's name.
fn disk_name(text: &str) -> String {
    let folders = ["/dev/disk/by-id/", "/dev/disk/by-path/"];
    let name = folders.into_iter().find_map(|folder| text.strip_prefix(folder));
    name.unwrap_or(text).to_owned()
}

/// Brings a World Wide Name into the form of `lsblk`. A text of another kind stays as it is.
fn wwn(text: &str) -> String {
    let name = disk_name(text).to_ascii_lowercase();
    let kinds = ["wwn-", "scsi-", "nvme-"];
    let name = kinds.into_iter().find_map(|kind| name.strip_prefix(kind)).unwrap_or(&name);
    // smartctl shows `5 000c50 0a1b2c3d4`, storage controllers `50:00:c5:00:a1:b2:c3:d4`.
    let digits = name.strip_prefix("0x").unwrap_or(name).replace([' ', ':', '-'], "");
    if let Some(digits) = naa_digits(&digits) {
        return format!("0x{digits}");
    }
    let of_nvme = ["eui.", "uuid.", "nvme."].iter().any(|kind| name.starts_with(kind));
    if of_nvme { name.to_owned() } else { text.to_owned() }
}

/// The digits of a World Wide Name of SAS or SATA: 16 that begin with 5, or 32 that begin with 6
/// (NAA designators in T10 SPC-4). `multipath` and `scsi_id` put a 3 before them.
fn naa_digits(digits: &str) -> Option<&str> {
    let is_long = |digits: &str| match digits.len() {
        16 => digits.starts_with('5'),
        32 => digits.starts_with('6'),
        _ => false,
    };
    let digits = digits.strip_prefix('3').filter(|rest| is_long(rest)).unwrap_or(digits);
    (is_long(digits) && digits.bytes().all(|c| c.is_ascii_hexdigit())).then_some(digits)
}

fn check_wwn(wwn: &str) -> Result<(), BadValue> {
    let known = ["0x", "naa.", "eui.", "uuid.", "nvme."].iter().any(|kind| wwn.starts_with(kind));
    let unclear = matches!(wwn.len(), 16 | 32) && wwn.bytes().all(|c| c.is_ascii_hexdigit());
    let clear = unclear.then(|| format!("0x{wwn} for SAS and SATA, eui.{wwn} for NVMe"));
    require(
        known && wwn.len() > 5 && wwn.chars().all(|c| c.is_ascii_graphic()),
        "a WWN is as `lsblk --output WWN` shows it, such as 0x5000c500a1b2c3d4 or eui.0025385b71b0a1c2",
    )
    .map_err(|bad| bad.instead(clear))
}

/// Brings a UUID into the form of Linux: lower case, with hyphens, without braces.
fn hardware_uuid(text: &str) -> String {
    let plain = text.to_ascii_lowercase();
    let plain = plain.strip_prefix("urn:uuid:").unwrap_or(&plain).trim_matches(['{', '}']);
    if is_hex(plain, 32) { uuid(plain) } else { plain.to_owned() }
}

/// Whether a text is an uncompressed point of a 256-bit curve in base64: the byte 4, then both coordinates.
fn is_point(text: &str) -> bool {
    BASE64_STANDARD.decode(text).is_ok_and(|point| point.len() == 65 && point[0] == 4)
}

/// Whether a text is the path of a device, or the name that the kernel gives to a disk: `/dev/sda`, `sda`, `nvme0n1`.
/// The same name can be another disk after a restart.
pub fn is_device_name(text: &str) -> bool {
    let letters = |rest: &str| {
        matches!(rest.len(), 1..=3) && rest.bytes().all(|byte| byte.is_ascii_lowercase())
    };
    let digits = |rest: &str| !rest.is_empty() && rest.bytes().all(|byte| byte.is_ascii_digit());
    let name = text.trim();
    let mut prefixes = ["sd", "vd", "hd", "xvd"].into_iter();
    let express = name.strip_prefix("nvme").and_then(|rest| rest.split_once('n'));
    name.starts_with("/dev/")
        || prefixes.any(|prefix| name.strip_prefix(prefix).is_some_and(letters))
        || express.is_some_and(|(controller, disk)| digits(controller) && digits(disk))
}

fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.chars().all(|c| matches!(c, '0'..='9' | 'a'..='f'))
}

fn is_pci_path(path: &str) -> bool {
    let parts: Vec<&str> = path.split([':', '.']).collect();
    let &[domain, bus, device, function] = parts.as_slice() else { return false };
    is_hex(domain, 4)
        && is_hex(bus, 2)
        && is_hex(device, 2)
        && matches!(function, "0" | "1" | "2" | "3" | "4" | "5" | "6" | "7")
        && path == format!("{domain}:{bus}:{device}.{function}")
}

/// Whether a text is a UUID: 8-4-4-4-12 hex digits in lower case (RFC 9562, 4).
pub fn is_uuid(uuid: &str) -> bool {
    let parts: Vec<&str> = uuid.split('-').collect();
    parts.len() == 5 && parts.iter().zip([8, 4, 4, 4, 12]).all(|(part, n)| is_hex(part, n))
}
