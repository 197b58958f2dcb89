//! Parses the definition of a VM in libvirt's XML (formatdomain), as far as a VM of Trilith can have it.

use roxmltree::{Document, Node};
use trilith_cluster::networks::cards::bad_address;
use trilith_node::vms::definition::{mac, macs};
use trilith_types::architecture::Architecture;
use trilith_types::names::{BadValue, MacAddr, VmId};
use trilith_types::vms::{Firmware, Nic, Spec};

use crate::names::{self, Names};

/// The elements of a definition that are read, or that every VM has in a form of its own.
const USUAL: &str = "name uuid description metadata memory currentMemory vcpu cpu os features clock on_poweroff \
                     on_reboot on_crash devices";
/// The devices that every VM has in a form of its own.
const USUAL_DEVICES: &str =
    "emulator controller console serial channel video input rng memballoon panic";
/// The disk with which PVC shows a VM the metrics of its node.
const METRICS: &str = "/dev/shm/vhostmd0";
/// Maximum of opening and closing tags. The parser needs stack for each level of elements.
const MOST_TAGS: usize = 2000;
/// The stack of the thread that parses, in bytes. Only the used part takes memory.
const STACK: usize = 64 << 20;

/// A definition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Domain {
    /// The name in PVC.
    pub name: String,
    /// The UUID, if it has one.
    pub id: Option<VmId>,
    /// The text for people.
    pub description: String,
    /// The number of CPUs.
    pub cpus: u16,
    /// The memory in bytes.
    pub memory: u64,
    /// The firmware.
    pub firmware: Firmware,
    /// The devices.
    pub devices: Devices,
}

/// The devices of a definition, and the parts that a VM cannot have here.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Devices {
    /// The volumes in Ceph, as `POOL/NAME`. The VM boots from the first one.
    pub disks: Vec<String>,
    /// The network cards.
    pub cards: Vec<Card>,
    /// The parts without which the OS may not work.
    pub obstacles: Vec<String>,
    /// The other parts that are left out.
    pub left_out: Vec<String>,
}

/// A network card.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Card {
    /// The number of its network, or the name of a core network.
    pub vni: String,
    /// Its Ethernet address.
    pub mac: Option<MacAddr>,
}

fn child<'a>(node: Node<'a, 'a>, name: &str) -> Option<Node<'a, 'a>> {
    node.children().find(|it| it.has_tag_name(name))
}

fn attribute<'a>(node: Node<'a, 'a>, element: &str, name: &str) -> Option<&'a str> {
    child(node, element)?.attribute(name)
}

/// Parses XML, and lets `read` convert its root element.
fn parse<T: Send>(xml: &str, read: fn(Node<'_, '_>) -> Result<T, BadValue>) -> Result<T, BadValue> {
    let bad = |why: &dyn std::fmt::Display| BadValue(format!("cannot parse the XML: {why}"));
    if xml.matches('<').count() > MOST_TAGS {
        return Err(bad(&format!("it has more than {MOST_TAGS} tags")));
    }
    let work = || read(Document::parse(xml).map_err(|error| bad(&error))?.root_element());
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK).spawn_scoped(scope, work);
        thread.map_err(|error| bad(&error))?.join().map_err(|_| bad(&"the parser has failed"))?
    })
}

impl Domain {
    /// Parses a definition.
    pub fn parse(xml: &str) -> Result<Self, BadValue> {
        parse(xml, Self::read)
    }

    fn read(root: Node<'_, '_>) -> Result<Self, BadValue> {
        let text = |name| child(root, name).and_then(|it| it.text()).map(str::trim);
        let lacks = |name| BadValue(format!("the definition has no valid <{name}>"));
        let cpus = attribute(root, "vcpu", "current").or(text("vcpu")).unwrap_or("1");
        let unit = attribute(root, "memory", "unit").unwrap_or("KiB").replace("bytes", "B");
        let memory = text("memory").and_then(|number| names::size(&format!("{number}{unit}")).ok());
        let os = child(root, "os").unwrap_or(root);
        let is_uefi = os.attribute("firmware") == Some("efi")
            || attribute(os, "loader", "type") == Some("pflash");
        let mut devices = Devices::read(child(root, "devices").iter().flat_map(Node::children));
        devices.note_settings(root, os);
        Ok(Self {
            name: text("name").ok_or_else(|| lacks("name"))?.to_owned(),
            id: text("uuid").map(|id| id.to_owned().try_into()).transpose()?,
            description: text("description")
                .unwrap_or_default()
                .replace(|c: char| c.is_control() && c != '\n', " "),
            cpus: cpus.parse().map_err(|_| lacks("vcpu"))?,
            memory: memory.ok_or_else(|| lacks("memory"))?,
            firmware: if is_uefi { Firmware::Uefi } else { Firmware::Bios },
            devices,
        })
    }

    /// The description of a new VM, without its disks.
    pub fn spec(&self, names: &Names) -> Result<Spec, BadValue> {
        let nic = |card: &Card| Ok(Nic { mac: card.mac, ..Nic::new(names.network(&card.vni)?) });
        Ok(Spec {
            nics: self.devices.cards.iter().map(nic).collect::<Result<_, _>>()?,
            firmware: self.firmware,
            notes: self.description.clone(),
            ..Spec::new(self.cpus, self.memory)
        })
    }

    /// The new description of a VM. Everything stays that a definition does not show, such as the groups of its cards.
    pub fn changed(&self, id: &VmId, old: &Spec, names: &Names) -> Result<Spec, BadValue> {
        let Spec { cpus, memory, mut nics, firmware, notes, .. } = self.spec(names)?;
        for (number, nic) in nics.iter_mut().enumerate() {
            let (derived, mut before) = (mac(id, number), old.nics.iter().zip(macs(id, old)));
            let own = nic.mac.unwrap_or(derived);
            match before.find(|(_, mac)| *mac == own) {
                Some((same, _)) if same.network == nic.network => nic.clone_from(same),
                Some((same, _)) => (nic.model, nic.down) = (same.model, same.down),
                None => {}
            }
            nic.mac = (own != derived).then_some(own);
        }
        // A definition shows whole MiB.
        let memory = if memory == old.memory >> 20 << 20 { old.memory } else { memory };
        Ok(Spec { cpus, memory, nics, firmware, notes, ..old.clone() })
    }
}

impl Devices {
    /// Parses the definition of one device.
    pub fn parse(xml: &str) -> Result<Self, BadValue> {
        parse(xml, |root| Ok(Self::read(std::iter::once(root))))
    }

    /// Refuses a definition with obstacles.
    pub fn check(&self) -> Result<(), BadValue> {
        if self.obstacles.is_empty() {
            return Ok(());
        }
        Err(BadValue(format!(
            "a VM of Trilith cannot have {}. Change the definition: disks are volumes on virtio-scsi, and cards are virtio \
             with an address that begins with 52:",
            self.obstacles.join(", ")
        )))
    }

    fn read<'a>(all: impl Iterator<Item = Node<'a, 'a>>) -> Self {
        let (mut own, mut disks) = (Self::default(), Vec::new());
        for device in all.filter(Node::is_element) {
            match device.tag_name().name() {
                "disk" => disks.push(device),
                "interface" => own.card(device),
                name @ ("hostdev" | "tpm" | "filesystem") => {
                    own.obstacles.push(format!("this <{name}>"));
                }
                "graphics" => own.left_out.push("the port of the screen".into()),
                name if USUAL_DEVICES.split(' ').any(|it| it == name) => {}
                name => own.left_out.push(format!("<{name}>")),
            }
        }
        // Like libvirt: the buses in the order of their first disks, and the disks of a bus by their names.
        let buses: Vec<_> = disks.iter().map(|disk| attribute(*disk, "target", "bus")).collect();
        disks.sort_by_key(|disk| {
            let order = attribute(*disk, "boot", "order").and_then(|it| it.parse().ok());
            let bus = buses.iter().position(|it| *it == attribute(*disk, "target", "bus"));
            let name = attribute(*disk, "target", "dev").unwrap_or_default();
            (
                disk.attribute("device") == Some("cdrom"),
                order.unwrap_or(u32::MAX),
                bus,
                name.len(),
                name,
            )
        });
        for disk in disks {
            own.disk(disk);
        }
        own
    }

    /// Notes the settings outside of the devices that a VM does not get.
    fn note_settings(&mut self, root: Node<'_, '_>, os: Node<'_, '_>) {
        let others = root.children().filter(Node::is_element).map(|it| it.tag_name().name());
        let others = others.filter(|name| USUAL.split(' ').all(|it| it != *name));
        self.left_out.extend(others.map(|name| format!("<{name}>")));
        if attribute(root, "clock", "offset").is_some_and(|it| it != "utc") {
            self.left_out.push("the clock in local time".into());
        }
        if child(os, "nvram").is_some() {
            self.left_out.push("the variables of UEFI".into());
        }
        if child(os, "kernel").is_some() {
            self.obstacles.push("a kernel on the node".into());
        }
        let arch = attribute(os, "type", "arch")
            .filter(|it| it.replace("i686", "x86_64") != Architecture::NATIVE.processor());
        self.obstacles.extend(arch.map(|it| format!("the architecture {it:?}")));
        let mode = attribute(root, "cpu", "mode").filter(|it| *it != "host-model");
        self.left_out.extend(mode.map(|it| format!("the CPU mode {it:?}")));
        if attribute(os, "loader", "secure") == Some("yes") {
            self.left_out.push("Secure Boot".into());
        }
    }

    fn disk(&mut self, disk: Node<'_, '_>) {
        let name = attribute(disk, "target", "dev").unwrap_or_default();
        let is_cd = disk.attribute("device") == Some("cdrom");
        let (Some("rbd"), Some(volume)) =
            (attribute(disk, "source", "protocol"), attribute(disk, "source", "name"))
        else {
            let is_spare = is_cd || attribute(disk, "source", "file") == Some(METRICS);
            let list = if is_spare { &mut self.left_out } else { &mut self.obstacles };
            return list.push(format!("the drive {name:?} outside of Ceph"));
        };
        self.disks.push(volume.to_owned());
        match attribute(disk, "target", "bus").unwrap_or("scsi") {
            _ if is_cd => self.obstacles.push(format!("a volume as the CD {name:?}")),
            "scsi" => {}
            bus => self.obstacles.push(format!("the disk {name:?} on the bus {bus:?}")),
        }
        let format = attribute(disk, "driver", "type").filter(|it| *it != "raw");
        self.obstacles.extend(format.map(|it| format!("the disk {name:?} in the format {it:?}")));
        let found = |part| child(disk, part).map(|_| format!("<{part}> for {name:?}"));
        self.obstacles
            .extend(["shareable", "encryption", "readonly"].into_iter().filter_map(found));
        self.left_out.extend(["iotune", "serial", "wwn"].into_iter().filter_map(found));
    }

    fn card(&mut self, card: Node<'_, '_>) {
        let bridge = attribute(card, "source", "bridge").unwrap_or_default();
        let Some(vni) = bridge.strip_prefix("vmbr").or(bridge.strip_prefix("br")) else {
            return self.obstacles.push("a card outside of PVC's networks".into());
        };
        let model = attribute(card, "model", "type").filter(|it| *it != "virtio");
        self.obstacles.extend(model.map(|it| format!("a card of the model {it:?}")));
        let text = attribute(card, "mac", "address");
        let mac = text
            .and_then(|it| MacAddr::try_from(it.to_owned()).ok())
            .filter(|it| bad_address(*it).is_none());
        self.obstacles.extend(
            text.filter(|_| mac.is_none()).map(|it| format!("the Ethernet address {it:?}")),
        );
        let others =
            ["bandwidth", "filterref", "vlan"].into_iter().filter(|it| child(card, it).is_some());
        self.left_out.extend(others.map(|it| format!("<{it}> for a card")));
        self.cards.push(Card { vni: vni.to_owned(), mac });
    }
}
