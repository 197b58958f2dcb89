//! Reads the XML of a libvirt domain, as `virsh dumpxml` prints it.

use anyhow::{Context as _, Result, ensure};
use trilith_core::types::vms::Firmware;

use super::model::{self, Bus, Card, Drive, Form, Os, Vm, has_any, is_on, number};
use super::xml::{self, Node, attribute, value};

/// Reads a domain. It does not have the sizes of disks.
pub(super) fn read(domain: Node<'_>) -> Result<Vm> {
    ensure!(
        value(domain, "os/type") != Some("exe"),
        "this is a container, and Trilith runs only VMs"
    );
    let cpus = first(domain, &["vcpu@current", "vcpu"]).unwrap_or("1");
    let mut vm = Vm {
        name: value(domain, "name").map(str::to_owned),
        cpus: number("vcpu", cpus)?,
        memory: memory(domain)?,
        firmware: model::firmware(first(domain, &["os@firmware", "os/loader"])),
        secure_boot: secure_boot(domain),
        tpm: xml::find(domain, "devices/tpm").is_some(),
        os: value(domain, "metadata/libosinfo/os@id")
            .map(Os::of)
            .or_else(|| xml::find(domain, "features/hyperv").map(|_| Os::Windows)),
        ..Vm::default()
    };
    if value(domain, "os/loader@type") == Some("pflash") {
        vm.firmware = Firmware::Uefi;
    }
    vm.set_uuid(first(domain, &["hwuuid", "uuid"]));
    add_rest(&mut vm, "domain", domain, "name uuid hwuuid vcpu memory os devices");
    for device in xml::find(domain, "devices").into_iter().flat_map(xml::children) {
        match (xml::kind(device), attribute(device, "device")) {
            ("disk", None | Some("disk" | "lun" | "cdrom")) => drive(&mut vm, device)?,
            ("interface", _) => card(&mut vm, device)?,
            (name, _) => vm.add_other(name, &xml::summary(device)),
        }
    }
    if let Some(os) = xml::find(domain, "os") {
        vm.boot_from(xml::all(os, "boot").filter_map(|it| attribute(it, "dev")));
        add_rest(&mut vm, "os", os, "boot loader firmware");
    }
    Ok(vm)
}

/// Returns the value at the first path that has one.
fn first<'a>(node: Node<'a>, paths: &[&str]) -> Option<&'a str> {
    paths.iter().find_map(|path| value(node, path))
}

/// Records the children of an element whose names are not among the words of `used`.
fn add_rest(vm: &mut Vm, id: &str, node: Node<'_>, used: &str) {
    for child in xml::children(node) {
        let name = xml::kind(child);
        if !used.split(' ').any(|it| it == name) {
            vm.add_other(&format!("{id:.40}.{name}"), &xml::summary(child));
        }
    }
}

/// Returns the memory in bytes. A domain with NUMA cells need not give their sum.
fn memory(domain: Node<'_>) -> Result<u64> {
    if let Some(node) = xml::find(domain, "memory") {
        return bytes(node, xml::content(node));
    }
    xml::all(domain, "cell").try_fold(0_u64, |sum, cell| {
        sum.checked_add(bytes(cell, attribute(cell, "memory"))?).context("memory is too large")
    })
}

/// Applies the unit of an element: `MB` is a power of 1000, `M` and `MiB` are powers of 1024.
fn bytes(node: Node<'_>, amount: Option<&str>) -> Result<u64> {
    let unit = attribute(node, "unit").unwrap_or("KiB");
    let base: u64 = if unit.len() == 2 { 1000 } else { 1024 };
    let exponent = model::exponent(unit).with_context(|| format!("the unit {unit} is unknown"))?;
    model::bytes("memory", amount.unwrap_or_default(), base.pow(exponent))
}

/// Whether Secure Boot is on. Firmware that supports it enforces it only with enrolled keys.
fn secure_boot(domain: Node<'_>) -> bool {
    let feature = |name: &str| {
        let found = xml::all(domain, "feature").find(|it| attribute(*it, "name") == Some(name))?;
        attribute(found, "enabled").map(is_on)
    };
    feature("enrolled-keys")
        .or_else(|| value(domain, "os/nvram@template").map(|it| has_any(it, ".ms. -ms- secboot")))
        .or_else(|| feature("secure-boot"))
        .unwrap_or_else(|| value(domain, "os/loader@secure").is_some_and(is_on))
}

fn boot(device: Node<'_>) -> Result<Option<u32>> {
    value(device, "boot@order").map(|it| number("the boot order", it)).transpose()
}

fn drive(vm: &mut Vm, node: Node<'_>) -> Result<()> {
    let id = value(node, "target@dev").unwrap_or("disk");
    let implied = match id.get(..2) {
        Some("hd") => Some(Bus::Ide),
        Some("sd") => Some(Bus::Scsi),
        Some("vd") => Some(Bus::Virtio),
        _ => None,
    };
    let file = match (value(node, "source@pool"), value(node, "source@volume")) {
        (Some(pool), Some(volume)) => Some(format!("{pool}/{volume}")),
        _ => first(node, &["source@file", "source@dev", "source@name"]).map(str::to_owned),
    };
    let bus = value(node, "target@bus").map_or(implied, Bus::named);
    let list = if attribute(node, "device") == Some("cdrom") { &mut vm.cds } else { &mut vm.disks };
    let form = if value(node, "driver@type") == Some("raw") { Form::Raw } else { Form::Any };
    list.push(Drive { id: id.to_owned(), file, size: None, bus, boot: boot(node)?, form });
    if let Some(protocol) = value(node, "source@protocol") {
        vm.add_other(&format!("{id}.protocol"), protocol);
    }
    add_rest(vm, id, node, "source target boot alias address");
    Ok(())
}

fn card(vm: &mut Vm, node: Node<'_>) -> Result<()> {
    let id = format!("net{}", vm.cards.len());
    let tags: Vec<&str> = xml::all(node, "tag").filter_map(|it| attribute(it, "id")).collect();
    let is_trunk = tags.len() > 1 || value(node, "vlan@trunk").is_some_and(is_on);
    if is_trunk {
        vm.add_other(&format!("{id}.trunk"), &tags.join(","));
    }
    add_rest(vm, &id, node, "mac model source vlan boot target alias address");
    let card = Card {
        id,
        model: value(node, "model@type").map(model::card_model),
        address: None,
        network: first(node, &["source@network", "source@bridge", "source@dev"]).map(str::to_owned),
        vlan: tags.first().filter(|_| !is_trunk).map(|it| number("the VLAN", it)).transpose()?,
        boot: boot(node)?,
    };
    vm.add_card(card, value(node, "mac@address"));
    Ok(())
}
