//! Reads a VMX file of VMware: lines of `key = "value"`, with keys in any case.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, ensure};

use super::model::{self, Bus, Card, Drive, Os, Vm, has_any, is_on, numbered};

/// The settings that have not been used yet, by their keys in lower case.
type Settings = BTreeMap<String, String>;

/// Whether a text is a VMX file.
pub(super) fn recognises(text: &str) -> bool {
    let known = ["config.version", "virtualhw.version", "memsize", "guestos", "encryption.data"];
    text.lines().filter_map(setting).any(|(key, _)| known.contains(&key.as_str()))
}

/// Reads a VMX file. It does not have the sizes of disks.
pub(super) fn read(text: &str) -> Result<Vm> {
    let mut all = settings(text)?;
    ensure!(
        all.contains_key("memsize") || !all.contains_key("encryption.data"),
        "the VM is encrypted: remove its encryption in VMware"
    );
    let mut vm = Vm {
        name: all.remove("displayname"),
        cpus: all.remove("numvcpus").map_or(Ok(1), |it| model::number("numvcpus", &it))?,
        memory: all.remove("memsize").map_or(Ok(0), |it| model::bytes("memSize", &it, 1 << 20))?,
        firmware: model::firmware(all.remove("firmware").as_deref()),
        secure_boot: all.remove("uefi.secureboot.enabled").as_deref().is_some_and(is_on),
        tpm: all.remove("vtpm.present").as_deref().is_some_and(is_on),
        os: all.remove("guestos").as_deref().map(Os::of),
        ..Vm::default()
    };
    vm.set_uuid(all.remove("uuid.bios").as_deref());
    devices(&mut vm, &mut all);
    let disks = all.remove("bios.hddorder");
    let kinds = all.remove("bios.bootorder").or_else(|| disks.is_some().then(|| "hdd".to_owned()));
    let order = kinds.unwrap_or_default().to_ascii_lowercase();
    vm.boot_from(order.replacen("hdd", disks.as_deref().unwrap_or("hdd"), 1).split(','));
    for (key, value) in &all {
        vm.add_other(key, value);
    }
    Ok(vm)
}

fn settings(text: &str) -> Result<Settings> {
    let mut all = Settings::new();
    for (index, line) in text.lines().map(str::trim).enumerate() {
        if !line.is_empty() && !line.starts_with('#') {
            let wrong = || format!("line {} does not have the form key = \"value\"", index + 1);
            let (key, value) = setting(line).with_context(wrong)?;
            all.insert(key, value);
        }
    }
    all.retain(|_, value| !value.is_empty());
    Ok(all)
}

fn setting(line: &str) -> Option<(String, String)> {
    let (key, value) = line.split_once('=')?;
    let value = match value.trim().strip_prefix('"') {
        Some(quoted) => quoted.split_once('"')?.0,
        None => value.split('#').next()?.trim(),
    };
    Some((key.trim().to_ascii_lowercase(), unescape(value)))
}

/// Decodes bytes in the form `|22`.
fn unescape(value: &str) -> String {
    let mut parts = value.split('|');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let code = part.get(..2).and_then(|it| u8::from_str_radix(it, 16).ok());
        bytes.push(code.unwrap_or(b'|'));
        bytes.extend(part.bytes().skip(if code.is_some() { 2 } else { 0 }));
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Adds the drives and cards that are present. The settings of removed devices stay in the file.
fn devices(vm: &mut Vm, all: &mut Settings) {
    let (mut drives, mut cards) = (BTreeSet::new(), BTreeSet::new());
    let on = all.iter().filter(|(_, value)| is_on(value));
    for id in on.filter_map(|(key, _)| key.strip_suffix(".present")) {
        if let Some(("ethernet", number)) = numbered(id) {
            cards.insert((number, id.to_owned()));
        }
        drives.extend(position(id, all).map(|it| (it, id.to_owned())));
    }
    for ((bus, ..), id) in drives {
        drive(vm, all, id, bus);
    }
    for (_, id) in cards {
        card(vm, all, id);
    }
}

/// Returns bus, controller and unit of a drive such as `scsi0:1`, unless its controller is switched off.
fn position(id: &str, all: &Settings) -> Option<(Bus, u16, u16)> {
    let (controller, unit) = id.split_once(':')?;
    let (bus, number) = numbered(controller)?;
    let position = (Bus::named(bus)?, number, unit.parse().ok()?);
    all.get(&format!("{controller}.present")).is_none_or(|it| is_on(it)).then_some(position)
}

fn drive(vm: &mut Vm, all: &mut Settings, id: String, bus: Bus) {
    if all.get(&format!("{id}.devicetype")).is_some_and(|it| has_any(it, "passthru"))
        && !all.get(&format!("{id}.filename")).is_some_and(|it| has_any(it, ".vmdk"))
    {
        return;
    }
    let [_, kind, file] =
        ["present", "devicetype", "filename"].map(|key| all.remove(&format!("{id}.{key}")));
    let file = file.filter(|it| it != "auto detect" && it != "emptyBackingString");
    let is_cd = match &kind {
        Some(kind) => has_any(kind, "cdrom"),
        None => file.as_ref().is_none_or(|it| has_any(it, ".iso") && !has_any(it, ".vmdk")),
    };
    if let Some(kind) = kind.filter(|it| has_any(it, "rawdisk rdm")) {
        vm.add_other(&format!("{id}.devicetype"), &kind);
    }
    let list = if is_cd { &mut vm.cds } else { &mut vm.disks };
    list.push(Drive { id, file, bus: Some(bus), ..Drive::default() });
}

fn card(vm: &mut Vm, all: &mut Settings, id: String) {
    let mut take = |key: &str| all.remove(&format!("{id}.{key}"));
    take("present");
    let (given, generated) = (take("address"), take("generatedaddress"));
    let is_given = take("addresstype").is_none_or(|it| has_any(&it, "static manual"));
    let address = if is_given { given.or(generated) } else { generated.or(given) };
    let model = take("virtualdev").as_deref().map(model::card_model);
    let keys = ["networkname", "dvs.portgroupid", "opaquenetwork.id", "vnet", "connectiontype"];
    let network = keys.into_iter().find_map(take);
    vm.add_card(Card { id, model, network, ..Card::default() }, address.as_deref());
}
