//! The description of a VM that all readers fill. It is also the output of `--describe --json`.

use std::str::FromStr;

use anyhow::{Context as _, Result};
use serde::Serialize;
use trilith_types::names::MacAddr;
use trilith_types::vms::Firmware;
use uuid::Uuid;

/// Parts of the names of settings whose values can be secrets.
const SECRETS: &str = "passw secret token key guestinfo encryption ovfenv args commandline cookie oemstrings fwcfg \
    vminit script productsection.property guestproperty";

/// Parts of the names that hypervisors have for Linux.
const LINUX: &str = "linux l24 l26 ubuntu debian rhel redhat centos fedora sles suse photon coreos \
    rocky oracle gentoo flatcar alpine";

/// The IDs of the disks with the UEFI variables and with the state of the TPM, as in Proxmox.
pub(super) const STATE: [&str; 2] = ["efidisk0", "tpmstate0"];

/// A VM of another hypervisor.
#[derive(Debug, Default, Serialize)]
pub(super) struct Vm {
    /// The name in the source, which need not be valid in Trilith.
    pub(super) name: Option<String>,
    pub(super) cpus: u32,
    /// In bytes.
    pub(super) memory: u64,
    pub(super) firmware: Firmware,
    pub(super) secure_boot: bool,
    pub(super) tpm: bool,
    pub(super) os: Option<Os>,
    /// The SMBIOS UUID, with its bytes in the order of the source.
    pub(super) uuid: Option<String>,
    pub(super) disks: Vec<Drive>,
    pub(super) cds: Vec<Drive>,
    pub(super) cards: Vec<Card>,
    /// The settings and devices for which there is no field.
    pub(super) other: Vec<Setting>,
    /// The devices of a backup that have one of the IDs in [`STATE`].
    #[serde(skip)]
    pub(super) state: Vec<Drive>,
    #[serde(skip)]
    pub(super) stated: Stated,
}

/// The fields of a [`Vm`] whose values are from the source. The others have the default of their format.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Stated {
    pub(super) cpus: bool,
    pub(super) memory: bool,
    pub(super) firmware: bool,
}

/// A disk or a CD drive.
#[derive(Debug, Clone, Default, Serialize)]
pub(super) struct Drive {
    /// The name of the device in the source, such as `scsi0:1`.
    pub(super) id: String,
    /// The file or volume as the source names it. It is unchecked, and can lead anywhere.
    pub(super) file: Option<String>,
    /// The capacity in bytes.
    pub(super) size: Option<u64>,
    pub(super) bus: Option<Bus>,
    /// The position in the boot order; the lowest is first.
    pub(super) boot: Option<u32>,
    #[serde(skip)]
    pub(super) form: Form,
    /// Whether its SCSI controller is virtio-scsi.
    #[serde(skip)]
    pub(super) is_virtio: bool,
    /// Whether it is meant where a boot order only names the kind `disk`.
    #[serde(skip)]
    pub(super) is_bootable: bool,
    /// Whether the operator accepts its file although it seems damaged.
    #[serde(skip)]
    pub(super) is_trusted: bool,
}

/// The form in which the source has the data of a drive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Form {
    /// A file whose content shows its format.
    #[default]
    Any,
    /// A raw file, whatever the guest has written at its beginning.
    Raw,
    /// No data.
    Empty,
    /// Numbered parts of a file, with its size in bytes.
    Chunks(Option<u64>),
    /// The differences from another disk of an OVF.
    Delta,
}

/// A network card.
#[derive(Debug, Default, Serialize)]
pub(super) struct Card {
    /// The name of the device in the source, such as `net0`.
    pub(super) id: String,
    /// See [`card_model`].
    pub(super) model: Option<String>,
    pub(super) address: Option<MacAddr>,
    /// The port group, bridge or network.
    pub(super) network: Option<String>,
    pub(super) vlan: Option<u16>,
    /// Whether its cable is plugged in; `None`: the source does not state it.
    pub(super) connected: Option<bool>,
    /// The position in the boot order; the lowest is first.
    pub(super) boot: Option<u32>,
}

/// A setting in the terms of the source.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Setting {
    pub(super) name: String,
    pub(super) value: String,
}

/// The kind of a guest's OS.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Os {
    Linux,
    Windows,
    Other,
}

/// The bus of a drive, in the order in which drives are listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Bus {
    Ide,
    Scsi,
    Virtio,
    Sata,
    Nvme,
}

impl Vm {
    /// Returns the value of a setting for which there is no field.
    pub(super) fn setting(&self, name: &str) -> Option<&str> {
        self.other.iter().find(|it| it.name == name).map(|it| it.value.as_str())
    }

    /// Records a setting for which there is no field.
    pub(super) fn add_other(&mut self, name: &str, value: &str) {
        let is_secret = has_any(name, SECRETS) || has_any(value, "passw secret");
        let value = if is_secret { "(hidden)" } else { value };
        self.other.push(Setting { name: name.to_owned(), value: value.to_owned() });
    }

    /// Records several settings for which there is no field.
    pub(super) fn add_rest(&mut self, rest: &[(String, String)]) {
        for (name, value) in rest {
            self.add_other(name, value);
        }
    }

    /// Sets the number of CPUs. Every source has one by default.
    pub(super) fn set_cpus(&mut self, cpus: Option<u32>) {
        self.stated.cpus = cpus.is_some();
        self.cpus = cpus.unwrap_or(1);
    }

    /// Sets the memory in bytes.
    pub(super) fn set_memory(&mut self, bytes: u64) {
        self.stated.memory = true;
        self.memory = bytes;
    }

    /// Sets the firmware, unless another part of the source has stated it. Every source has a BIOS by default.
    pub(super) fn set_firmware(&mut self, firmware: Option<Firmware>) {
        if !self.stated.firmware {
            self.stated.firmware = firmware.is_some();
            self.firmware = firmware.unwrap_or(Firmware::Bios);
        }
    }

    /// Sets the UUID from 32 hex digits with any separators.
    pub(super) fn set_uuid(&mut self, text: Option<&str>) {
        let Some(text) = text else { return };
        match Uuid::parse_str(&text.replace([' ', '-', '{', '}'], "")) {
            Ok(uuid) => self.uuid = Some(uuid.to_string()),
            Err(_) => self.add_other("uuid", text),
        }
    }

    /// Adds a card with its Ethernet address. Templates have placeholders instead of addresses.
    pub(super) fn add_card(&mut self, mut card: Card, address: Option<&str>) {
        card.address = address.and_then(|it| MacAddr::try_from(it.to_owned()).ok());
        if let (None, Some(text)) = (card.address, address) {
            self.add_other(&format!("{}.address", card.id), text);
        }
        self.cards.push(card);
    }

    /// Continues the boot order. Each word is the ID of a device, or a kind. `disk` stands for the disks that are marked as
    /// bootable, and any other kind for its first device.
    pub(super) fn boot_from<'a>(&mut self, words: impl IntoIterator<Item = &'a str>) {
        let drives = self.disks.iter().chain(&self.cds).map(|it| it.boot);
        let mut position =
            drives.chain(self.cards.iter().map(|it| it.boot)).max().flatten().unwrap_or(0);
        for word in words.into_iter().map(str::trim).filter(|it| !it.is_empty()).take(256) {
            let found = self.boots_of(word);
            let is_unknown = found.is_empty();
            for boot in found.into_iter().filter(|it| it.is_none()) {
                position = position.saturating_add(1);
                *boot = Some(position);
            }
            if is_unknown {
                self.add_other("boot device", word);
            }
        }
    }

    fn boots_of(&mut self, word: &str) -> Vec<&mut Option<u32>> {
        let has_marks = self.disks.iter().any(|it| it.is_bootable);
        match word.to_ascii_lowercase().as_str() {
            "disk" | "hd" | "hdd" | "harddisk" => {
                let disks = self.disks.iter_mut().enumerate();
                let meant = disks
                    .filter(|(index, it)| if has_marks { it.is_bootable } else { *index == 0 });
                meant.map(|(_, it)| &mut it.boot).collect()
            }
            "cdrom" | "dvd" => self.cds.iter_mut().take(1).map(|it| &mut it.boot).collect(),
            "net" | "network" | "ethernet" => {
                self.cards.iter_mut().take(1).map(|it| &mut it.boot).collect()
            }
            _ => {
                let drives = self.disks.iter_mut().chain(&mut self.cds);
                let cards = self.cards.iter_mut().map(|it| (&it.id, &mut it.boot));
                let all = drives.map(|it| (&it.id, &mut it.boot)).chain(cards);
                all.filter(|(id, _)| id.eq_ignore_ascii_case(word)).map(|(_, boot)| boot).collect()
            }
        }
    }

    /// Continues the boot order with letters, as QEMU and Xen write it. `disk` is the word for `c`.
    pub(super) fn boot_from_letters(&mut self, letters: &str, disk: &str) {
        self.boot_from(letters.split("").map(|letter| match letter {
            "a" => "floppy",
            "c" => disk,
            "d" => "cdrom",
            "n" => "net",
            other => other,
        }));
    }
}

impl Os {
    /// Classifies the name that a hypervisor has for an OS.
    pub(super) fn of(name: &str) -> Self {
        if has_any(name, "darwin solaris") {
            Self::Other
        } else if has_any(name, "win wxp w2k wvista longhorn") {
            Self::Windows
        } else if has_any(name, LINUX) {
            Self::Linux
        } else {
            Self::Other
        }
    }
}

impl Bus {
    /// Returns the bus with this name.
    pub(super) fn named(name: &str) -> Option<Self> {
        match name {
            "ide" => Some(Self::Ide),
            "scsi" => Some(Self::Scsi),
            "virtio" => Some(Self::Virtio),
            "sata" => Some(Self::Sata),
            "nvme" => Some(Self::Nvme),
            _ => None,
        }
    }
}

/// Whether a text contains one of the words, in upper or lower case.
pub(super) fn has_any(text: &str, words: &str) -> bool {
    let text = text.to_ascii_lowercase();
    words.split(' ').any(|it| text.contains(it))
}

/// Returns the name that libvirt has for the model of a card. Red Hat numbers the models from 1 to 3.
pub(super) fn card_model(name: &str) -> String {
    match name.to_ascii_lowercase().as_str() {
        "vlance" | "pcnet32" | "am79c970a" | "am79c973" => "pcnet",
        "82540em" | "82543gc" | "82545em" | "2" => "e1000",
        "1" => "rtl8139",
        other if other == "3" || other.starts_with("virtio") => "virtio",
        other => other,
    }
    .to_owned()
}

/// Returns the firmware with this name.
pub(super) fn firmware(name: &str) -> Option<Firmware> {
    if has_any(name, "efi ovmf aavmf edk2") {
        Some(Firmware::Uefi)
    } else {
        has_any(name, "bios").then_some(Firmware::Bios)
    }
}

/// Returns the position of a switch.
pub(super) fn switch(value: &str) -> Option<bool> {
    let is_off = ["0", "false", "no", "off"].iter().any(|it| value.eq_ignore_ascii_case(it));
    (is_off || is_on(value)).then_some(!is_off)
}

/// Parses a part of the address of a device, which is decimal or begins with `0x`.
pub(super) fn index(text: &str) -> Option<u64> {
    text.strip_prefix("0x").map_or_else(|| text.parse().ok(), |it| u64::from_str_radix(it, 16).ok())
}

/// The parts of an address on PCI or on a controller, as libvirt and oVirt name them, from the highest to the lowest.
pub(super) const ADDRESS: [&str; 7] =
    ["domain", "controller", "bus", "slot", "target", "function", "unit"];

/// Whether a switch is on.
pub(super) fn is_on(value: &str) -> bool {
    ["1", "true", "yes", "on"].iter().any(|it| value.eq_ignore_ascii_case(it))
}

/// Splits the name of a device such as `scsi10`.
pub(super) fn numbered(id: &str) -> Option<(&str, u16)> {
    let (kind, digits) = id.split_at(id.find(|it: char| it.is_ascii_digit())?);
    Some((kind, digits.parse().ok().filter(|_| digits.len() <= 5)?))
}

/// Parses the whole number in a setting.
pub(super) fn number<T: FromStr>(name: &str, text: &str) -> Result<T> {
    let parsed = text.trim().parse().ok();
    parsed.with_context(|| format!("{name} is \"{text:.40}\", which is no valid number"))
}

/// Multiplies the number in a setting with the bytes of its unit.
pub(super) fn bytes(name: &str, text: &str, unit: u64) -> Result<u64> {
    number::<u64>(name, text)?.checked_mul(unit).with_context(|| format!("{name} is too large"))
}

/// Returns the exponent of a unit by its first letter: 0 for bytes, 1 for kilobytes and so on.
pub(super) fn exponent(unit: &str) -> Option<u32> {
    u32::try_from("bkmgtpe".find(unit.chars().next()?.to_ascii_lowercase())?).ok()
}
