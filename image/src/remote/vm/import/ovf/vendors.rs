//! The extensions of OVF by VMware, `VirtualBox`, oVirt and Xen (XCP-ng, `XenServer`). Xen Orchestra writes those of VMware, or none.

use trilith_types::names::MacAddr;
use trilith_types::vms::Firmware;

use super::item::Item;
use crate::remote::vm::import::model::{self, Os, Vm, index, switch};
use crate::remote::vm::import::text::word;
use crate::remote::vm::import::vmx;
use crate::remote::vm::import::xml::{self, Node, attribute, peek, take, value};

/// The attributes below an `Adapter` of `VirtualBox` that name its network.
const ATTACHMENTS: [&str; 8] = [
    "InternalNetwork@name",
    "BridgedInterface@name",
    "HostOnlyInterface@name",
    "HostOnlyNetwork@name",
    "NATNetwork@name",
    "CloudNetwork@name",
    "GenericInterface@driver",
    "VDE@network",
];

/// Reads the extensions of all vendors.
pub(super) fn read(vm: &mut Vm, system: Node<'_>, hardware: Node<'_>, items: &[Item<'_>]) {
    vmware(vm, system, hardware, items);
    if let Some(machine) = xml::find(system, "Machine") {
        virtualbox(vm, machine);
    }
    ovirt(vm, system);
    xen(vm, hardware);
    vm.set_firmware(None);
    let notes = [value(system, "Description"), value(hardware, "System/Description")];
    for text in notes.into_iter().flatten() {
        vm.add_other("notes", text);
    }
}

/// Takes the value of an element such as `<vmw:Config vmw:key="firmware" vmw:value="efi"/>`, if `meaning` knows it.
fn config<'a, T>(hardware: Node<'a>, key: &str, meaning: fn(&'a str) -> Option<T>) -> Option<T> {
    let mut all = xml::children(hardware).filter(|it| xml::kind(*it).ends_with("Config"));
    let node = all.find(|it| peek(*it, "@key").is_some_and(|it| it.eq_ignore_ascii_case(key)))?;
    take(node, "@value", meaning).inspect(|_| xml::ignore(node, "@key"))
}

fn vmware(vm: &mut Vm, system: Node<'_>, hardware: Node<'_>, items: &[Item<'_>]) {
    vm.set_firmware(config(hardware, "firmware", model::firmware));
    for key in ["bootOptions.efiSecureBootEnabled", "uefi.secureBoot.enabled"] {
        vm.secure_boot |= config(hardware, key, switch).unwrap_or_default();
    }
    vm.set_uuid(config(hardware, "uuid.bios", Some).or_else(|| config(hardware, "uuid", Some)));
    for section in xml::all(system, "BootOrderSection") {
        vm.boot_from(attribute(section, "instanceId").or(attribute(section, "type")));
    }
    // The settings of a VMX name a disk by its address, such as `scsi0:1`.
    let address = |item: &Item<'_>| {
        Some(format!("{}{}:{}", word(item.controller?.bus), item.controller?.number?, item.unit()?))
    };
    let disks = config(hardware, "bios.hddOrder", Some).map(|order| {
        let id = |name| {
            items.iter().find(|it| address(it).as_deref() == Some(name)).map_or(name, Item::id)
        };
        order.split(',').map(str::trim).map(id).collect::<Vec<_>>().join(",")
    });
    vmx::boot(vm, config(hardware, "bios.bootOrder", Some), disks.as_deref());
}

/// Reads the section `vbox:Machine`.
fn virtualbox(vm: &mut Vm, machine: Node<'_>) {
    let Some(hardware) = xml::find(machine, "Hardware") else { return };
    vm.set_firmware(take(hardware, "Firmware@type", model::firmware));
    let os = attribute(machine, "OSType").map(Os::of);
    if matches!(vm.os, None | Some(Os::Other)) {
        vm.os = os.or(vm.os);
    }
    vm.tpm |= value(hardware, "TrustedPlatformModule@type").is_some_and(|it| it != "None");
    vm.set_uuid(attribute(hardware, "uuid").or_else(|| attribute(machine, "uuid")));
    let mut adapters: Vec<_> = xml::all(hardware, "Adapter").collect();
    adapters.retain(|it| peek(*it, "@enabled").and_then(switch) == Some(true));
    adapters.sort_by_key(|it| take(*it, "@slot", index));
    for (card, adapter) in vm.cards.iter_mut().zip(adapters) {
        xml::ignore(adapter, "@enabled");
        card.address = card
            .address
            .or(take(adapter, "@MACAddress", |it| MacAddr::try_from(it.to_owned()).ok()));
        // The standard section has E1000 for a virtio card.
        card.model = attribute(adapter, "type").map(model::card_model).or(card.model.take());
        card.connected = take(adapter, "@cable", switch).or(card.connected);
        // The standard section has only the kind of the network, such as `Internal`.
        if let Some(name) = ATTACHMENTS.into_iter().find_map(|path| value(adapter, path)) {
            let kind = card.network.take().map_or_default(|kind| format!("{kind}:"));
            card.network = Some(format!("{kind}{name}"));
        }
    }
    let mut order: Vec<_> =
        xml::all(hardware, "Order").map(|it| (take(it, "@position", index), it)).collect();
    order.sort_by_key(|it| it.0);
    vm.boot_from(
        order.into_iter().filter_map(|it| attribute(it.1, "device")).filter(|it| *it != "None"),
    );
    xml::ignore(machine, "@name @version");
    vm.add_rest(&xml::rest(hardware, "Machine"));
}

fn ovirt(vm: &mut Vm, system: Node<'_>) {
    // The numbers stand for BIOS on two chipsets, and for UEFI without and with Secure Boot.
    let kind = take(system, "BiosType", |it| index(it).filter(|it| *it <= 3));
    vm.set_firmware(kind.map(|it| if it < 2 { Firmware::Bios } else { Firmware::Uefi }));
    vm.secure_boot |= kind == Some(3);
}

/// Reads the fields of a VM in XAPI. Those that are maps have the form `key=value;key=value`.
fn xen(vm: &mut Vm, hardware: Node<'_>) {
    for node in xml::all(hardware, "VirtualSystemOtherConfigurationData") {
        let Some(name) = attribute(node, "Name") else { continue };
        let text = value(node, "Value").unwrap_or_default();
        xml::ignore(node, "@id");
        match name {
            "HVM_boot_params" | "platform" => {
                for pair in text.split(';').map(str::trim).filter(|it| !it.is_empty()) {
                    let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
                    xen_setting(vm, name, key, value);
                }
            }
            "NVRAM" | "recommendations" => vm.add_other(name, &format!("{} bytes", text.len())),
            _ => vm.add_other(name, text),
        }
    }
    if matches!(vm.os, None | Some(Os::Other)) && has_windows_template(vm) {
        vm.os = Some(Os::Windows);
    }
}

/// Whether a VM of XAPI comes from a template for Windows. The OS has a description only if the guest tools have run.
/// `viridian` is no proof, because the template "Other install media" sets it as well.
fn has_windows_template(vm: &Vm) -> bool {
    let mut pairs = vm.setting("other_config").unwrap_or_default().split(';');
    let template = pairs.find_map(|it| it.trim().strip_prefix("base_template_name="));
    vm.setting("platform.device_id") == Some("0002")
        || matches!(template.map(Os::of), Some(Os::Windows))
}

fn xen_setting(vm: &mut Vm, map: &str, key: &str, value: &str) {
    match (key, model::firmware(value), switch(value)) {
        ("firmware", firmware @ Some(_), _) => vm.set_firmware(firmware),
        ("secureboot", _, Some(is_on)) => vm.secure_boot = is_on,
        ("vtpm", _, Some(is_on)) => vm.tpm = is_on,
        ("order", ..) => vm.boot_from_letters(value, "disk"),
        _ => vm.add_other(&format!("{map}.{key}"), value),
    }
}
