//! Reads an OVF descriptor of the versions 0.9 to 2 (DMTF DSP0243), with the extensions of vendors for firmware and boot order.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use trilith_core::types::names::MacAddr;
use trilith_core::types::vms::Firmware;

use super::model::{self, Bus, Card, Drive, Form, Os, Vm, has_any, is_on, number};
use super::xml::{self, Node, attribute, value};

/// The most devices of a VM.
const MOST_ITEMS: usize = 1024;
/// The longest name of a file in bytes. Many drives can refer to one name.
const LONGEST_NAME: usize = 4096;

/// A virtual device: its properties by their names in lower case.
struct Item<'a>(BTreeMap<String, &'a str>);

/// The parts of a descriptor that its VMs share.
struct Envelope<'a> {
    /// The names and forms of files by their IDs.
    files: BTreeMap<&'a str, (&'a str, Form)>,
    /// The element and the capacity in bytes, by the IDs of disks.
    disks: BTreeMap<&'a str, (Node<'a>, Option<u64>)>,
    /// The default deployment option.
    option: Option<&'a str>,
}

/// Reads all VMs, with the default deployment option.
pub(super) fn read(root: Node<'_>) -> Result<Vec<Vm>> {
    let envelope = Envelope::read(root)?;
    xml::all(root, "VirtualSystem").map(|system| envelope.vm(system)).collect()
}

impl<'a> Item<'a> {
    fn get(&self, name: &str) -> Option<&'a str> {
        self.0.get(name).copied()
    }

    fn id(&self) -> &'a str {
        self.get("instanceid").unwrap_or_default()
    }

    /// The type in `CIM_ResourceAllocationSettingData`, and the vendor's subtype.
    fn kind(&self) -> (&'a str, &'a str) {
        (
            self.get("resourcetype").unwrap_or_default(),
            self.get("resourcesubtype").unwrap_or_default(),
        )
    }

    /// The bus of a controller.
    fn bus(&self) -> Option<Bus> {
        match self.kind() {
            ("5", _) => Some(Bus::Ide),
            ("20", subtype) if has_any(subtype, "nvme") => Some(Bus::Nvme),
            ("20", subtype) if !has_any(subtype, "scsi sas") => Some(Bus::Sata),
            ("6" | "20", _) => Some(Bus::Scsi),
            _ => None,
        }
    }

    /// The number of CPUs. Red Hat gives their topology, and the limit for hot-plugging as the quantity.
    fn cpus(&self) -> Result<u32> {
        let count = |name: &str| number::<u32>("the number of CPUs", self.get(name).unwrap_or("1"));
        if self.get("num_of_sockets").is_none() {
            return count("virtualquantity");
        }
        let cores = count("num_of_sockets")?.saturating_mul(count("cpu_per_socket")?);
        Ok(cores.saturating_mul(count("threads_per_cpu")?))
    }

    fn memory(&self) -> Result<u64> {
        let name = self.get("allocationunits").or_else(|| self.get("virtualquantityunits"));
        let amount = self.get("virtualquantity").or_else(|| self.get("reservation"));
        model::bytes("the memory", amount.unwrap_or_default(), unit(name.unwrap_or("MB"))?)
    }
}

impl<'a> Envelope<'a> {
    fn read(root: Node<'a>) -> Result<Self> {
        let files: BTreeMap<_, _> = xml::all(root, "File")
            .filter_map(|it| Some((attribute(it, "id")?, (attribute(it, "href")?, file_form(it)))))
            .collect();
        ensure!(files.values().all(|it| it.0.len() <= LONGEST_NAME), "a file's name is too long");
        let mut disks = BTreeMap::new();
        for disk in xml::all(root, "Disk") {
            let factor = unit(attribute(disk, "capacityAllocationUnits").unwrap_or("byte"))?;
            // `${name}` is a property that is chosen at the deployment.
            let capacity = attribute(disk, "capacity").filter(|it| !it.starts_with('$'));
            let size = capacity.map(|it| model::bytes("a capacity", it, factor)).transpose()?;
            let id = attribute(disk, "diskId").unwrap_or_default();
            disks.insert(id, (disk, size));
        }
        let option = xml::all(root, "DeploymentOptionSection")
            .flat_map(|it| xml::all(it, "Configuration"))
            .min_by_key(|it| !attribute(*it, "default").is_some_and(is_on))
            .and_then(|it| attribute(it, "id"));
        Ok(Self { files, disks, option })
    }

    fn vm(&self, system: Node<'a>) -> Result<Vm> {
        let hardware = xml::find(system, "VirtualHardwareSection")
            .context("a VM has no VirtualHardwareSection")?;
        let mut vm = Vm {
            name: value(system, "Name").or_else(|| attribute(system, "id")).map(str::to_owned),
            cpus: 1,
            firmware: Firmware::Bios,
            os: xml::find(system, "OperatingSystemSection").map(os),
            ..Vm::default()
        };
        let items = self.items(hardware)?;
        let buses: BTreeMap<_, _> =
            items.iter().filter_map(|it| Some((it.id(), it.bus()?))).collect();
        for item in &items {
            self.add(&mut vm, item, &buses)?;
        }
        vmware(&mut vm, system, hardware);
        for section in xml::children(system).filter(|it| *it != hardware) {
            match (xml::kind(section), xml::content(section)) {
                ("Machine", _) => virtualbox(&mut vm, section),
                // These are the numbers of oVirt for UEFI without and with Secure Boot.
                ("BiosType", Some(kind @ ("2" | "3"))) => {
                    (vm.firmware, vm.secure_boot) = (Firmware::Uefi, kind == "3");
                }
                ("Info" | "Name" | "OperatingSystemSection" | "BootOrderSection", _) => {}
                (name, text) => {
                    vm.add_other(name, value(section, "Info").or(text).unwrap_or_default());
                }
            }
        }
        if let Some(option) = self.option {
            vm.add_other("deployment option", &format!("{option:.100}"));
        }
        Ok(vm)
    }

    /// Returns the devices. An item of the deployment option overrides properties of the item with the same ID.
    fn items(&self, hardware: Node<'a>) -> Result<Vec<Item<'a>>> {
        let mut nodes: Vec<_> = xml::children(hardware)
            .filter(|it| xml::kind(*it).ends_with("Item"))
            .filter(|it| !matches!(attribute(*it, "bound"), Some("min" | "max")))
            .map(|it| (it, attribute(it, "configuration")))
            .collect();
        ensure!(nodes.len() <= MOST_ITEMS, "a VM has more than {MOST_ITEMS} devices");
        let is_chosen = |list: &str| list.split_whitespace().any(|it| Some(it) == self.option);
        nodes.retain(|(_, options)| options.is_none_or(is_chosen));
        let mut items: Vec<(Item<'a>, bool)> = Vec::new();
        for (node, options) in nodes {
            let properties = xml::children(node)
                .filter_map(|it| Some((xml::kind(it).to_ascii_lowercase(), xml::content(it)?)));
            let mut item = Item(properties.collect());
            match items.iter_mut().find(|(it, _)| !it.id().is_empty() && it.id() == item.id()) {
                Some((general, _)) if options.is_some() => general.0.extend(item.0),
                Some((special, true)) => {
                    item.0.append(&mut special.0);
                    *special = item;
                }
                _ => items.push((item, options.is_some())),
            }
        }
        Ok(items.into_iter().map(|(item, _)| item).collect())
    }

    /// Adds a device. `buses`: those of the controllers, by their IDs.
    fn add(&self, vm: &mut Vm, item: &Item<'_>, buses: &BTreeMap<&str, Bus>) -> Result<()> {
        let bus = item.get("parent").and_then(|it| buses.get(it).copied());
        match item.kind() {
            ("3", _) => vm.cpus = item.cpus()?,
            ("4", _) => vm.memory = item.memory()?,
            ("10", _) => {
                let card = Card {
                    id: item.id().to_owned(),
                    model: item.get("resourcesubtype").map(model::card_model),
                    network: item.get("connection").map(str::to_owned),
                    ..Card::default()
                };
                vm.add_card(card, item.get("address").or_else(|| item.get("macaddress")));
            }
            ("15" | "16", _) => vm.cds.push(self.drive(item, bus)),
            ("17" | "19" | "31", _) => vm.disks.push(self.drive(item, bus)),
            (_, subtype) if has_any(subtype, "tpm") => vm.tpm = true,
            (kind, subtype) => {
                let name = item.get("elementname").or_else(|| item.get("caption"));
                vm.add_other(name.unwrap_or("Item"), format!("type {kind} {subtype}").trim_end());
            }
        }
        Ok(())
    }

    /// Follows a reference such as `ovf:/disk/ID` or `ovf:/file/ID`.
    fn drive(&self, item: &Item<'_>, bus: Option<Bus>) -> Drive {
        let resource = item.get("hostresource").unwrap_or_default();
        let target = resource.rsplit('/').next().unwrap_or_default();
        let disk = self.disks.get(target).filter(|_| !resource.contains("/file/"));
        let reference = disk.map_or(Some(target), |it| attribute(it.0, "fileRef"));
        let (file, form) = reference.and_then(|it| self.files.get(it).copied()).unzip();
        let form = match disk {
            Some((node, _)) if attribute(*node, "parentRef").is_some() => Form::Delta,
            Some(_) if reference.is_none() => Form::Empty,
            _ => form.unwrap_or_default(),
        };
        let (file, size) = (file.map(str::to_owned), disk.and_then(|it| it.1));
        Drive { id: item.id().to_owned(), file, size, bus, boot: None, form }
    }
}

fn file_form(file: Node<'_>) -> Form {
    let size = attribute(file, "size").and_then(|it| it.parse().ok());
    attribute(file, "chunkSize").map_or(Form::Any, |_| Form::Chunks(size))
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

/// Reads the extensions of VMware.
fn vmware(vm: &mut Vm, system: Node<'_>, hardware: Node<'_>) {
    for node in hardware.descendants().filter(|it| xml::kind(*it).ends_with("Config")) {
        let [key, text] = ["key", "value"].map(|it| attribute(node, it).unwrap_or_default());
        match key.to_ascii_lowercase().as_str() {
            "firmware" => vm.firmware = model::firmware(Some(text)),
            "bootoptions.efisecurebootenabled" | "uefi.secureboot.enabled" => {
                vm.secure_boot = is_on(text);
            }
            "uuid" | "uuid.bios" => vm.set_uuid(Some(text)),
            _ => vm.add_other(key, text),
        }
    }
    let order = xml::all(system, "BootOrderSection");
    vm.boot_from(
        order.filter_map(|it| attribute(it, "instanceId").or_else(|| attribute(it, "type"))),
    );
}

/// Reads the section `vbox:Machine`.
fn virtualbox(vm: &mut Vm, machine: Node<'_>) {
    let Some(hardware) = xml::find(machine, "Hardware") else { return };
    if let Some(name) = value(hardware, "Firmware@type") {
        vm.firmware = model::firmware(Some(name));
    }
    if matches!(vm.os, None | Some(Os::Other)) {
        vm.os = attribute(machine, "OSType").map(Os::of).or(vm.os);
    }
    vm.tpm |= value(hardware, "TrustedPlatformModule@type").is_some_and(|it| it != "None");
    vm.set_uuid(attribute(hardware, "uuid").or_else(|| attribute(machine, "uuid")));
    let adapters =
        xml::all(hardware, "Adapter").filter(|it| attribute(*it, "enabled").is_some_and(is_on));
    for (card, adapter) in vm.cards.iter_mut().zip(adapters) {
        let address = attribute(adapter, "MACAddress").map(str::to_owned);
        card.address = card.address.or_else(|| MacAddr::try_from(address?).ok());
        // The standard section has E1000 for a virtio card.
        card.model = attribute(adapter, "type").map(model::card_model).or(card.model.take());
    }
    let mut order: Vec<_> = xml::all(hardware, "Order").collect();
    order.sort_by_key(|it| attribute(*it, "position"));
    vm.boot_from(order.into_iter().filter_map(|it| attribute(it, "device")));
    vm.add_other("Machine", &xml::summary(hardware));
}
