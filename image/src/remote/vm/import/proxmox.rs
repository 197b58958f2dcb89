//! Reads the configuration of a VM of Proxmox: qm.conf(5), which `qm config` also prints.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use percent_encoding::percent_decode_str;
use trilith_types::vms::Firmware;

use super::model::{
    self, Bus, Card, Drive, Form, Os, Vm, has_any, is_on, number, numbered, switch,
};

/// Settings, or the properties in one setting, that have not been used yet.
type Settings<'a> = BTreeMap<&'a str, &'a str>;

/// The beginnings of the models of cards.
const MODELS: [&str; 7] = ["virtio", "e1000", "vmxnet3", "rtl8139", "ne2k", "pcnet", "i825"];

/// Whether a text is such a configuration. Indented keys belong to YAML.
pub(super) fn recognises(text: &str) -> bool {
    let known =
        ["memory", "cores", "sockets", "ostype", "smbios1", "scsihw", "bootdisk", "vmgenid"];
    let is_device = |(kind, _): (&str, u16)| kind == "net" || Bus::named(kind).is_some();
    let mut keys = text.lines().filter_map(|it| Some(it.split_once(':')?.0));
    keys.any(|key| known.contains(&key) || numbered(key).is_some_and(is_device))
}

/// Reads the current state of the VM, without snapshots and pending changes.
pub(super) fn read(text: &str) -> Result<Vm> {
    let mut all = settings(text)?;
    ensure!(!all.contains_key("rootfs"), "this is a container, and Trilith runs only VMs");
    let mut vm = Vm {
        name: all.remove("name").map(str::to_owned),
        tpm: all.contains_key("tpmstate0"),
        os: all.remove("ostype").map(Os::of),
        memory: 512 << 20,
        ..Vm::default()
    };
    vm.set_cpus(cpus(&mut all)?);
    let mut memory = properties(all.remove("memory").unwrap_or_default(), "current");
    if let Some(amount) = memory.remove("current") {
        vm.set_memory(model::bytes("memory", amount, 1 << 20)?);
    }
    add_rest(&mut vm, "memory", &memory);
    vm.set_firmware(all.get("bios").and_then(|it| model::firmware(it)));
    all.retain(|key, _| *key != "bios" || !vm.stated.firmware);
    let has_virtio = all.get("scsihw").is_some_and(|it| it.starts_with("virtio-scsi"));
    let mut variables = properties(all.get("efidisk0").unwrap_or(&""), "file");
    vm.secure_boot =
        vm.firmware == Firmware::Uefi && variables.remove("pre-enrolled-keys").is_some_and(is_on);
    let mut smbios = properties(all.remove("smbios1").unwrap_or_default(), "uuid");
    vm.set_uuid(smbios.remove("uuid"));
    add_rest(&mut vm, "smbios1", &smbios);
    let (order, disk) = (all.remove("boot"), all.remove("bootdisk"));
    for (key, value) in all {
        device(&mut vm, key, value).with_context(|| key.to_owned())?;
    }
    for list in [&mut vm.disks, &mut vm.cds] {
        list.sort_by_key(|it| (it.bus, it.id.len()));
    }
    vm.cards.sort_by_key(|it| it.id.len());
    for disk in &mut vm.disks {
        disk.is_virtio = has_virtio;
    }
    boot(&mut vm, order, disk);
    add_unused(&mut vm, text);
    Ok(vm)
}

/// Records the notes, the lines that a later one replaces, and the sections with snapshots and pending changes. Of a section,
/// only the lines that differ from the current state are recorded.
fn add_unused(vm: &mut Vm, text: &str) {
    let mut current = Settings::new();
    let mut section = None;
    // vzdump appends a line `#qmdump#map:…` for each disk in the backup.
    let lines = text.lines().map(str::trim).filter(|it| !it.starts_with("#qmdump#"));
    for line in lines.filter(|it| !it.is_empty()) {
        let (key, value) = line.split_once(':').map_or((line, ""), |it| (it.0.trim(), it.1.trim()));
        if line.starts_with('[') {
            vm.add_other("section", line);
            section = Some(line);
        } else if let Some(note) = line.strip_prefix('#') {
            vm.add_other("notes", &percent_decode_str(note).decode_utf8_lossy());
        } else if let Some(section) = section.filter(|_| current.get(key) != Some(&value)) {
            vm.add_other(&format!("{section:.100} {key}"), value);
        } else if let Some(earlier) = current.insert(key, value).filter(|_| section.is_none()) {
            vm.add_other(&format!("{key} (replaced)"), earlier);
        }
    }
}

fn settings(text: &str) -> Result<Settings<'_>> {
    let mut all = Settings::new();
    let lines = text.lines().map(str::trim).take_while(|it| !it.starts_with('['));
    for (index, line) in lines.enumerate() {
        if !line.is_empty() && !line.starts_with('#') {
            let wrong = || format!("line {} does not have the form key: value", index + 1);
            let (key, value) = line.split_once(':').with_context(wrong)?;
            all.insert(key.trim(), value.trim());
        }
    }
    Ok(all)
}

/// Splits `value,key=value`. `default` is the key of a value that has none.
fn properties<'a>(text: &'a str, default: &'a str) -> Settings<'a> {
    let parts = text.split(',').map(str::trim).filter(|it| !it.is_empty());
    let mut all = Settings::new();
    for part in parts {
        let (key, value) = part.split_once('=').unwrap_or((default, part));
        // A second value for a key stays, under its whole text.
        all.insert(if all.contains_key(key) { part } else { key }, value);
    }
    all
}

fn add_rest(vm: &mut Vm, id: &str, rest: &Settings<'_>) {
    for (key, value) in rest {
        vm.add_other(&format!("{id}.{key}"), value);
    }
}

/// Returns the CPUs that are plugged in.
fn cpus(all: &mut Settings<'_>) -> Result<Option<u32>> {
    let is_stated = ["sockets", "cores", "vcpus"].iter().any(|it| all.contains_key(it));
    let sockets: u16 = number("sockets", all.remove("sockets").unwrap_or("1"))?;
    let cores: u16 = number("cores", all.remove("cores").unwrap_or("1"))?;
    let plugged: u32 = number("vcpus", all.remove("vcpus").unwrap_or("0"))?;
    Ok(is_stated.then(|| if plugged > 0 { plugged } else { u32::from(sockets) * u32::from(cores) }))
}

fn device(vm: &mut Vm, id: &str, value: &str) -> Result<()> {
    let kind = numbered(id).map_or("", |it| it.0);
    if kind == "net" {
        return card(vm, id, value);
    }
    let mut all = properties(value, "file");
    let (bus, file) = (Bus::named(kind), all.remove("file").or_else(|| all.remove("volume")));
    if bus.is_none() || file.is_some_and(is_seed) {
        vm.add_other(id, value);
        return Ok(());
    }
    let is_cd = all.remove("media") == Some("cdrom") || matches!(file, Some("none" | "cdrom"));
    let size =
        all.remove("size").map(|it| size(it).context("the size is not valid")).transpose()?;
    let format = all.get("format").copied().or(file);
    let form =
        if format.is_some_and(|it| has_any(it, "qcow vmdk")) { Form::Any } else { Form::Raw };
    let file = file.filter(|it| *it != "none").map(str::to_owned);
    let list = if is_cd { &mut vm.cds } else { &mut vm.disks };
    list.push(Drive { id: id.to_owned(), file, size, bus, form, ..Drive::default() });
    add_rest(vm, id, &all);
    Ok(())
}

/// Whether a volume is the drive that Proxmox generates for cloud-init.
fn is_seed(volume: &str) -> bool {
    let name = volume.rsplit([':', '/']).next().unwrap_or_default();
    name == "cloudinit" || (name.starts_with("vm-") && name.contains("-cloudinit"))
}

/// Parses a size such as `4.5G`. Units are powers of 1024, and a number alone is bytes.
fn size(text: &str) -> Option<u64> {
    let (digits, unit) = text.find(char::is_alphabetic).map_or((text, "B"), |at| text.split_at(at));
    let (whole, decimals) = digits.split_once('.').unwrap_or((digits, ""));
    let scaled: u64 = [whole, decimals].concat().parse().ok()?;
    let divisor = 10_u128.checked_pow(u32::try_from(decimals.len()).ok()?)?;
    u64::try_from(u128::from(scaled) * 1024_u128.pow(model::exponent(unit)?) / divisor).ok()
}

/// Adds a card. Its model is usually the key of its address.
fn card(vm: &mut Vm, id: &str, value: &str) -> Result<()> {
    let mut all = properties(value, "model");
    let short = all.keys().copied().find(|key| MODELS.iter().any(|it| key.starts_with(it)));
    let address = all.remove(short.unwrap_or("macaddr"));
    let card = Card {
        id: id.to_owned(),
        model: all.remove("model").or(short).map(model::card_model),
        network: all.remove("bridge").map(str::to_owned),
        vlan: all.remove("tag").map(|it| number("tag", it)).transpose()?,
        connected: all.get("link_down").and_then(|it| switch(it)).map(|is_down| !is_down),
        ..Card::default()
    };
    all.retain(|key, _| *key != "link_down" || card.connected.is_none());
    vm.add_card(card, address);
    add_rest(vm, id, &all);
    Ok(())
}

/// Sets the boot order from `order=scsi0;net0`, or from the older letters and `bootdisk`.
fn boot(vm: &mut Vm, value: Option<&str>, disk: Option<&str>) {
    let mut all = properties(value.unwrap_or_default(), "legacy");
    if let Some(order) = all.remove("order") {
        vm.boot_from(order.split(';'));
        all.extend(disk.map(|it| ("disk", it)));
    } else {
        vm.boot_from_letters(all.remove("legacy").unwrap_or_default(), disk.unwrap_or("disk"));
        vm.boot_from(disk);
    }
    add_rest(vm, "boot", &all);
}
