//! A VM as PVC's clients expect it. They change a VM by editing this definition, which is not the one that libvirt gets.

use std::fmt::Write as _;

use trilith_cluster::vms::api::{ViewState, VmView};
use trilith_node::vms::definition::{escaped, macs};
use trilith_types::architecture::Architecture;
use trilith_types::names::{VmId, VmName};
use trilith_types::vms::{Firmware, Spec, UPSTREAM};

use crate::domain::{Card, Devices, Domain};
use crate::labels;
use crate::names::Names;

/// PVC's word for the state of a VM.
pub fn state(vm: &VmView) -> &'static str {
    match vm.state {
        ViewState::Preparing => "provision",
        ViewState::Running if vm.moving.is_some() => "migrate",
        ViewState::Starting | ViewState::Running | ViewState::Paused => "start",
        ViewState::Stopping => "shutdown",
        ViewState::Off if labels::get(&vm.spec, labels::DISABLED).is_some() => "disable",
        ViewState::Off => "stop",
        ViewState::Crashed => "fail",
        ViewState::Deleting => "delete",
    }
}

/// The name of the disk with this number, from `sda` to `sdaz`.
pub fn device(number: usize) -> String {
    let letter = ('a'..='z').nth(number % 26).unwrap_or('z');
    format!("sd{}{letter}", if number < 26 { "" } else { "a" })
}

impl Card {
    /// The name that its bridge has in PVC.
    pub fn bridge(&self) -> String {
        format!("{}{}", if self.vni == UPSTREAM { "br" } else { "vmbr" }, self.vni)
    }
}

impl Domain {
    /// The definition of a VM with its own disks, which are named like `vms/web1_sda`.
    pub fn of(id: &VmId, name: &VmName, spec: &Spec, names: &Names) -> Self {
        let name = labels::name(spec, name);
        let disks = spec.numbered_disks();
        let disks =
            disks.map(|(at, it)| format!("{}/{name}_{}", names.shown_pool(it.pool()), device(at)));
        let cards = spec.networks().zip(macs(id, spec)).map(|(network, mac)| Card {
            vni: names.vni(network).map_or_else(|| network.to_owned(), |vni| vni.to_string()),
            mac: Some(mac),
        });
        Self {
            name: name.to_owned(),
            id: Some(id.clone()),
            description: spec.notes.clone(),
            cpus: spec.cpus,
            memory: spec.memory,
            firmware: spec.firmware,
            devices: Devices {
                disks: disks.collect(),
                cards: cards.collect(),
                ..Devices::default()
            },
        }
    }

    /// The definition in XML.
    pub fn xml(&self) -> String {
        let mut devices = String::new();
        for (number, volume) in self.devices.disks.iter().enumerate() {
            let _ = write!(
                devices,
                "<disk type='network' device='disk'><source protocol='rbd' name='{}'/><target dev='{}' bus='scsi'/></disk>",
                escaped(volume),
                device(number)
            );
        }
        for card in &self.devices.cards {
            let mac = card.mac.map_or_default(|mac| format!("<mac address='{mac}'/>"));
            let _ = write!(
                devices,
                "<interface type='bridge'>{mac}<source bridge='{}'/><model type='virtio'/></interface>",
                escaped(&card.bridge())
            );
        }
        format!(
            "<domain type='kvm'><name>{name}</name><uuid>{id}</uuid><description>{description}</description>\
             <memory unit='MiB'>{memory}</memory><vcpu>{cpus}</vcpu>\
             <cpu mode='host-model'><topology sockets='1' cores='{cpus}' threads='1'/></cpu>\
             <os{firmware}><type arch='{processor}' machine='{machine}'>hvm</type></os>\
             <devices><emulator>{emulator}</emulator>{devices}</devices></domain>",
            name = escaped(&self.name),
            id = self.id.as_ref().map_or("", VmId::as_str),
            description = escaped(&self.description),
            memory = self.memory >> 20,
            processor = Architecture::NATIVE.processor(),
            machine = Architecture::NATIVE.machine(),
            emulator = Architecture::NATIVE.emulator(),
            cpus = self.cpus,
            firmware = if self.firmware == Firmware::Uefi { " firmware='efi'" } else { "" },
        )
    }
}
