//! Reads the XML of a libvirt domain, as `virsh dumpxml` prints it.

use anyhow::{Context as _, Result, ensure};
use trilith_types::vms::Firmware;

use super::model::{self, ADDRESS, Bus, Card, Drive, Form, Os, Vm, has_any, number, switch};
use super::xml::{self, Node, attribute, peek, take, value};

/// Reads a domain. It does not have the sizes of disks.
pub(super) fn read(domain: Node<'_>) -> Result<Vm> {
    ensure!(
        peek(domain, "os/type") != Some("exe"),
        "this is a container, and Trilith runs only VMs"
    );
    let mut vm = Vm {
        name: value(domain, "name").map(str::to_owned),
        secure_boot: secure_boot(domain),
        tpm: xml::find(domain, "devices/tpm").is_some(),
        os: value(domain, "metadata/libosinfo/os@id")
            .map(Os::of)
            .or_else(|| xml::find(domain, "features/hyperv").map(|_| Os::Windows)),
        ..Vm::default()
    };
    xml::ignore(domain, "devices devices/tpm os");
    vm.set_cpus(first(domain, &["vcpu@current", "vcpu"]).map(|it| number("vcpu", it)).transpose()?);
    vm.set_memory(memory(domain)?);
    vm.set_firmware(take(domain, "os@firmware", model::firmware));
    vm.set_firmware(take(domain, "os/loader@type", |it| {
        (it == "pflash").then_some(Firmware::Uefi)
    }));
    vm.set_firmware(take(domain, "os/loader", model::firmware));
    vm.set_uuid(first(domain, &["hwuuid", "uuid"]));
    drives(&mut vm, domain)?;
    let mut cards: Vec<Node<'_>> = devices(domain, "interface").collect();
    // libvirt gives cards without an address the next free ones, in the order of the file.
    cards.sort_by_cached_key(|it| address(*it).ok_or(()));
    cards.into_iter().try_for_each(|it| card(&mut vm, it))?;
    let order = xml::find(domain, "os").into_iter().flat_map(|os| xml::all(os, "boot"));
    vm.boot_from(order.filter_map(|it| attribute(it, "dev")));
    for name in ["devices", "os"] {
        vm.add_rest(&xml::find(domain, name).map_or_default(|it| xml::rest(it, name)));
    }
    vm.add_rest(&xml::rest(domain, "domain"));
    Ok(vm)
}

/// Takes the value at the first path that has one.
fn first<'a>(node: Node<'a>, paths: &[&str]) -> Option<&'a str> {
    paths.iter().find_map(|path| value(node, path))
}

fn devices<'a>(domain: Node<'a>, kind: &'a str) -> impl Iterator<Item = Node<'a>> {
    xml::find(domain, "devices")
        .into_iter()
        .flat_map(xml::children)
        .filter(move |it| xml::kind(*it) == kind)
}

/// Takes the address of a device, which decides its place among the others.
fn address(device: Node<'_>) -> Option<[Option<u64>; 7]> {
    let address = xml::find(device, "address")?;
    xml::ignore(address, "@type");
    Some(ADDRESS.map(|name| take(address, &format!("@{name}"), model::index)))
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
        let found = xml::all(domain, "feature").find(|it| peek(*it, "@name") == Some(name))?;
        xml::ignore(found, "@name");
        take(found, "@enabled", switch)
    };
    let has_keys = feature("enrolled-keys");
    let template = value(domain, "os/nvram@template").map(|it| has_any(it, ".ms. -ms- secboot"));
    let is_supported = feature("secure-boot");
    let is_secure = take(domain, "os/loader@secure", switch);
    has_keys.or(template).or(is_supported).or(is_secure).unwrap_or_default()
}

fn boot(device: Node<'_>) -> Result<Option<u32>> {
    value(device, "boot@order").map(|it| number("the boot order", it)).transpose()
}

/// Adds the disks and the CD drives, in the order of their addresses.
fn drives(vm: &mut Vm, domain: Node<'_>) -> Result<()> {
    let mut all = Vec::new();
    for node in devices(domain, "disk") {
        if matches!(peek(node, "@device"), None | Some("disk" | "lun" | "cdrom")) {
            let is_cd = attribute(node, "device") == Some("cdrom");
            let drive = drive(domain, node)?;
            let place = address(node);
            vm.add_rest(&xml::rest(node, &format!("{:.40}", drive.id)));
            all.push((is_cd, place, drive));
        }
    }
    // `<boot dev='hd'/>` means the disk with the lowest name on the bus that the file lists first.
    let bus = all.iter().find(|it| !it.0).map(|it| it.2.bus);
    let disks = all.iter_mut().filter(|it| !it.0 && Some(it.2.bus) == bus).map(|it| &mut it.2);
    if let Some(disk) = disks.min_by_key(|it| (it.id.len(), it.id.clone())) {
        disk.is_bootable = true;
    }
    all.sort_by_key(|(_, place, it)| (it.bus, *place, it.id.len(), it.id.clone()));
    for (is_cd, _, drive) in all {
        let list = if is_cd { &mut vm.cds } else { &mut vm.disks };
        list.push(drive);
    }
    Ok(())
}

fn drive(domain: Node<'_>, node: Node<'_>) -> Result<Drive> {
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
    xml::ignore(node, "@type alias@name driver@name source@index backingStore");
    let index = peek(node, "address@controller").unwrap_or("0");
    let mut controllers =
        devices(domain, "controller").filter(|it| peek(*it, "@type") == Some("scsi"));
    let controller = controllers.find(|it| peek(*it, "@index").unwrap_or("0") == index);
    Ok(Drive {
        id: id.to_owned(),
        file,
        bus: if peek(node, "target@bus").is_some() {
            take(node, "target@bus", Bus::named)
        } else {
            implied
        },
        boot: boot(node)?,
        form: if value(node, "driver@type") == Some("raw") { Form::Raw } else { Form::Any },
        is_virtio: controller
            .and_then(|it| peek(it, "@model"))
            .is_some_and(|it| it.starts_with("virtio")),
        ..Drive::default()
    })
}

fn card(vm: &mut Vm, node: Node<'_>) -> Result<()> {
    let id = format!("net{}", vm.cards.len());
    let mut tags: Vec<&str> = xml::all(node, "tag").filter_map(|it| attribute(it, "id")).collect();
    let is_trunk = take(node, "vlan@trunk", switch).unwrap_or_default() || tags.len() > 1;
    if is_trunk {
        tags.sort_by_key(|it| (it.len(), *it));
        vm.add_other(&format!("{id}.trunk"), &tags.join(","));
    }
    xml::ignore(node, "alias@name target@dev");
    take(node, "@type", |it| matches!(it, "network" | "bridge" | "direct").then_some(()));
    // Each port group of a network can be another VLAN.
    let network = [
        first(node, &["source@network", "source@bridge", "source@dev"]),
        value(node, "source@portgroup"),
    ];
    let network: Vec<&str> = network.into_iter().flatten().collect();
    let card = Card {
        id: id.clone(),
        model: value(node, "model@type").map(model::card_model),
        address: None,
        network: (!network.is_empty()).then(|| network.join(":")),
        vlan: tags.first().filter(|_| !is_trunk).map(|it| number("the VLAN", it)).transpose()?,
        connected: take(node, "link@state", |it| matches!(it, "up" | "down").then_some(it == "up")),
        boot: boot(node)?,
    };
    vm.add_card(card, value(node, "mac@address"));
    vm.add_rest(&xml::rest(node, &id));
    Ok(())
}
