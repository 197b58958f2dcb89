//! Reads an OVF descriptor of the versions 0.9 to 2 (DMTF DSP0243).

mod item; // virtual devices, and their order
mod vendors; // the extensions for firmware, identity and boot order

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, ensure};
use trilith_types::names::MacAddr;
use uuid::Uuid;

use super::model::{self, Bus, Card, Drive, Form, Os, Vm, is_on, switch};
use super::xml::{self, Node, attribute, peek, take, value};
use item::Item;

/// The longest name of a file in bytes. Many drives can refer to one name.
const LONGEST_NAME: usize = 4096;
/// The most VMs in a descriptor. Each has a copy of the settings that they share.
const MOST_VMS: usize = 256;

/// The UUIDs of the networks of XCP-ng, by their names. Several networks can have the same name.
type Networks<'a> = BTreeMap<&'a str, BTreeSet<Uuid>>;

/// The parts of a descriptor that its VMs share.
struct Envelope<'a> {
    /// The elements `File` by their IDs.
    files: BTreeMap<&'a str, Node<'a>>,
    /// The elements `Disk` by their IDs.
    disks: BTreeMap<&'a str, Node<'a>>,
    /// The default deployment option.
    option: Option<&'a str>,
    /// The networks of the cards of all VMs.
    networks: Networks<'a>,
}

/// Reads all VMs, with the default deployment option.
pub(super) fn read(root: Node<'_>) -> Result<Vec<Vm>> {
    let by_id = |kind, id| xml::all(root, kind).filter_map(move |it| Some((peek(it, id)?, it)));
    let option = xml::all(root, "DeploymentOptionSection")
        .flat_map(|it| xml::all(it, "Configuration"))
        .min_by_key(|it| !attribute(*it, "default").is_some_and(is_on))
        .and_then(|it| attribute(it, "id"));
    ensure!(
        xml::all(root, "VirtualSystem").count() <= MOST_VMS,
        "the description has more than {MOST_VMS} VMs"
    );
    let envelope = Envelope {
        files: by_id("File", "@id").collect(),
        disks: by_id("Disk", "@diskId").collect(),
        option,
        networks: networks(root, option)?,
    };
    let mut vms =
        xml::all(root, "VirtualSystem").map(|it| envelope.vm(it)).collect::<Result<Vec<_>>>()?;
    // The cards repeat the names of their networks.
    for network in xml::all(root, "Network") {
        xml::ignore(network, "@name");
    }
    xml::ignore(root, "@version References");
    let shared = xml::rest(root, "");
    for vm in &mut vms {
        vm.add_rest(&shared);
    }
    Ok(vms)
}

/// Collects the networks that cards name by a UUID.
fn networks<'a>(root: Node<'a>, option: Option<&str>) -> Result<Networks<'a>> {
    let mut all = Networks::new();
    for system in xml::all(root, "VirtualSystem") {
        let Some(hardware) = xml::find(system, "VirtualHardwareSection") else { continue };
        for item in Item::all(hardware, option)?.iter().filter(|it| it.kind() == "10") {
            if let Some(id) = item.get("Connection").and_then(|it| Uuid::parse_str(it).ok()) {
                all.entry(item.name()).or_default().insert(id);
            }
        }
    }
    Ok(all)
}

impl<'a> Envelope<'a> {
    fn vm(&self, system: Node<'a>) -> Result<Vm> {
        let hardware = xml::find(system, "VirtualHardwareSection")
            .context("a VM has no VirtualHardwareSection")?;
        let mut vm = Vm {
            name: value(system, "Name").or(attribute(system, "id")).map(str::to_owned),
            os: xml::find(system, "OperatingSystemSection").map(os),
            ..Vm::default()
        };
        vm.set_cpus(None);
        let items = Item::all(hardware, self.option)?;
        for item in &items {
            self.add(&mut vm, item)?;
        }
        vendors::read(&mut vm, system, hardware, &items);
        if vm.disks.iter().any(|it| it.is_bootable) {
            vm.boot_from(["disk"]);
        }
        if let Some(option) = self.option {
            vm.add_other("deployment option", &format!("{option:.100}"));
        }
        for item in &items {
            vm.add_rest(&item.rest());
        }
        xml::ignore(
            hardware,
            "System/ElementName System/InstanceID System/VirtualSystemIdentifier",
        );
        vm.add_rest(&xml::rest(hardware, ""));
        vm.add_rest(&xml::rest(system, ""));
        Ok(vm)
    }

    fn add(&self, vm: &mut Vm, item: &Item<'_>) -> Result<()> {
        match item.kind() {
            "3" => vm.set_cpus(item.cpus()?),
            "4" => {
                let name = item.get("AllocationUnits").or_else(|| item.get("VirtualQuantityUnits"));
                let amount = item.get("VirtualQuantity").or_else(|| item.get("Reservation"));
                vm.set_memory(model::bytes(
                    "the memory",
                    amount.unwrap_or_default(),
                    unit(name.unwrap_or("MB"))?,
                )?);
            }
            "10" => card(vm, item, &self.networks),
            "15" | "16" => vm.cds.push(self.drive(item)?),
            "17" | "19" | "31" => vm.disks.push(self.drive(item)?),
            _ if item.is_tpm() => vm.tpm = true,
            kind => {
                let subtype = item.get("ResourceSubType").unwrap_or_default();
                vm.add_other(item.name(), format!("type {kind} {subtype}").trim_end());
            }
        }
        Ok(())
    }

    /// Follows a reference such as `ovf:/disk/ID` or `ovf:/file/ID`.
    fn drive(&self, item: &Item<'_>) -> Result<Drive> {
        let resource = item.get("HostResource").unwrap_or_default();
        let target = resource.rsplit('/').next().unwrap_or_default();
        let disk = self.disks.get(target).copied().filter(|_| !resource.contains("/file/"));
        let reference = disk.map_or(Some(target), |it| attribute(it, "fileRef"));
        // oVirt refers to a file by its name.
        let file = reference.and_then(|it| self.files.get(it).or_else(|| self.files.get(target)));
        let mut drive = Drive {
            id: item.id().to_owned(),
            bus: item.controller.map(|it| it.bus),
            is_virtio: item.controller.is_some_and(|it| it.is_virtio),
            boot: item.boot(),
            ..Drive::default()
        };
        if let Some(file) = file.copied() {
            let name = attribute(file, "href");
            ensure!(name.is_none_or(|it| it.len() <= LONGEST_NAME), "a file's name is too long");
            let size = take(file, "@size", |it| it.parse().ok());
            xml::ignore(file, "@id @compression");
            drive.file = name.map(str::to_owned);
            drive.form = attribute(file, "chunkSize").map_or(Form::Any, |_| Form::Chunks(size));
        }
        if let Some(disk) = disk {
            describe(&mut drive, disk)?;
        }
        Ok(drive)
    }
}

/// Adds the attributes of an element `Disk` to its drive.
fn describe(drive: &mut Drive, disk: Node<'_>) -> Result<()> {
    xml::ignore(disk, "@diskId @format @populatedSize");
    let factor = unit(attribute(disk, "capacityAllocationUnits").unwrap_or("byte"))?;
    // `${name}` is a property that is chosen at the deployment.
    let capacity = take(disk, "@capacity", |it| (!it.starts_with('$')).then_some(it));
    drive.size = capacity.map(|it| model::bytes("a capacity", it, factor)).transpose()?;
    // A guest can write the header of any format into a raw disk.
    let is_raw = value(disk, "@volume-format").is_some_and(|it| it.eq_ignore_ascii_case("raw"));
    if attribute(disk, "parentRef").is_some() {
        drive.form = Form::Delta;
    } else if attribute(disk, "fileRef").is_none() {
        drive.form = Form::Empty;
    } else if is_raw && drive.form == Form::Any {
        drive.form = Form::Raw;
    }
    // These are the marks of oVirt and of Xen.
    drive.is_bootable =
        take(disk, "@boot", switch).or(take(disk, "@isBootable", switch)).unwrap_or_default();
    let interface =
        take(disk, "@disk-interface", |name| match name.to_ascii_lowercase().as_str() {
            "virtio_scsi" => Some(Bus::Scsi),
            other => Bus::named(other),
        });
    drive.is_virtio |= interface == Some(Bus::Scsi);
    drive.bus = interface.or(drive.bus);
    Ok(())
}

fn card(vm: &mut Vm, item: &Item<'_>, networks: &Networks<'_>) {
    // XCP-ng connects to the UUID of a network, and names the card after that network.
    let network = item.get("Connection").map(|connection| {
        let Ok(id) = Uuid::parse_str(connection) else { return connection.to_owned() };
        let name = item.name();
        let is_ambiguous = networks.get(name).is_some_and(|ids| ids.len() > 1);
        if is_ambiguous { format!("{name}:{id}") } else { name.to_owned() }
    });
    let switches = ["AutomaticAllocation", "Linked", "IsPlugged"].map(|it| item.take(it, switch));
    let card = Card {
        id: item.id().to_owned(),
        model: item.get("ResourceSubType").map(model::card_model),
        network,
        connected: switches.into_iter().flatten().min(),
        boot: item.boot(),
        ..Card::default()
    };
    // oVirt has the address on PCI in `Address`.
    let is_mac = |text| MacAddr::try_from(str::to_owned(text)).is_ok().then_some(text);
    vm.add_card(card, item.get("MACAddress").or_else(|| item.take("Address", is_mac)));
}

/// Returns the bytes of a unit such as `byte * 2^20`. Names such as `MegaBytes` are powers of 1024.
fn unit(name: &str) -> Result<u64> {
    let factor = |text: &str| -> Option<u64> {
        match text.split_once('^') {
            Some((base, power)) => base.parse::<u64>().ok()?.checked_pow(power.parse().ok()?),
            None if text.ends_with('b') || text.contains("byte") => {
                Some(1024_u64.pow(model::exponent(text)?))
            }
            None => text.parse().ok(),
        }
    };
    let compact = name.replace(char::is_whitespace, "").to_ascii_lowercase();
    let product =
        compact.split('*').try_fold(1_u64, |product, it| product.checked_mul(factor(it)?));
    product.with_context(|| format!("the unit \"{name:.40}\" is unknown"))
}

/// Returns the OS by the vendors' names, or else by its number in `CIM_OperatingSystem`.
fn os(section: Node<'_>) -> Os {
    let names =
        [attribute(section, "osType"), value(section, "OSType"), value(section, "Description")];
    let known = names.into_iter().flatten().map(Os::of).find(|it| !matches!(it, Os::Other));
    let id: Option<u16> = attribute(section, "id").and_then(|it| it.parse().ok());
    known.unwrap_or(match id {
        Some(36 | 79 | 80 | 82..=85 | 93..=97 | 99..=101 | 106..=109) => Os::Linux,
        Some(58 | 67 | 69..=77 | 103 | 105 | 111..=117) => Os::Windows,
        _ => Os::Other,
    })
}
