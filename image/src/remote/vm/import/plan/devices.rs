//! Chooses disks and cards for which the guest has drivers, and keeps its boot order.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use trilith_cluster::networks::cards::bad_address;
use trilith_cluster::vms::api::check::MOST_DEVICES;
use trilith_protocol::volumes::{SECTOR, is_disk_size};
use trilith_types::vms::hardware::{Bus, CardModel, Netboot};
use trilith_types::vms::volumes::POOL;
use trilith_types::vms::{Boot, Disk, Nic};

use super::Fate::{Changed, Dropped, Kept, Unstated};
use super::{Origin, Plan, label};
use crate::remote::vm::import::choices::{self, Choices, NONE};
use crate::remote::vm::import::model::{self, Card, Drive, Form, Os, Vm};
use crate::remote::vm::import::text::word;
use crate::remote::vm::settings::board::LVM_WARNING;

/// The networks of a source, by the network that they get because of their names.
pub(super) type Namesakes = BTreeMap<String, BTreeSet<String>>;

/// Groups the networks of these VMs. A network that an option maps to another name is left out.
pub(super) fn namesakes(vms: &[&Vm], choices: &Choices) -> Namesakes {
    let mut all = Namesakes::new();
    for card in vms.iter().flat_map(|vm| &vm.cards) {
        let old = choices::network(card);
        let Some(like) = label(&old) else { continue };
        if choices.network_of(card).is_none_or(|given| given == like) {
            all.entry(like).or_default().insert(old);
        }
    }
    all
}

impl Plan {
    /// Requires an option for each card whose network would be joined with another network of the source.
    pub(super) fn separate_networks(&mut self, vm: &Vm, choices: &Choices, namesakes: &Namesakes) {
        let unmapped = vm.cards.iter().filter(|card| choices.network_of(card).is_none());
        for old in unmapped.map(choices::network).collect::<BTreeSet<_>>() {
            if let Some(like) = label(&old)
                && let Some(group) = namesakes.get(&like)
                && let Some(other) = group.iter().find(|it| **it != old)
            {
                self.needs.push(format!(
                    "the networks '{old}' and '{other}' would both become {like}: give --map '{old}=NETWORK'"
                ));
            }
        }
    }

    pub(super) fn devices(&mut self, vm: &Vm, choices: &Choices) {
        for drive in &vm.disks {
            if choices.file(&drive.id) == Some(NONE) {
                let file = drive.file.as_deref().unwrap_or_default();
                self.add(&format!("disk {}", drive.id), file, Dropped, "as requested");
            } else {
                let bus = self.bus(vm, drive, choices.bus);
                self.disk(drive, bus, choices);
                self.warn_if_unplugged(vm, &drive.id);
            }
        }
        for Drive { id, file, .. } in &vm.cds {
            let (result, note) = match file {
                Some(_) => (Dropped, "`trilith image add` and `trilith vm set --iso` insert it"),
                None => (Changed, "the VM has one empty drive"),
            };
            self.add(&format!("CD {id}"), file.as_deref().unwrap_or("empty"), result, note);
        }
        for card in &vm.cards {
            self.card(card, choices);
        }
        if self.disks.is_empty() {
            self.needs.push("it has no disk: use `trilith vm create`".into());
        }
        if self.disks.len().max(self.cards.len()) > MOST_DEVICES {
            self.needs.push(format!(
                "a VM has at most {MOST_DEVICES} disks and as many cards: use --disk ID=none or --map ID=none"
            ));
        }
        if !matches!(vm.os, Some(Os::Windows)) {
            self.warn(LVM_WARNING);
        }
        self.boot(vm);
    }

    /// Warns about a disk that is deactivated in oVirt. The guest has not seen it there.
    fn warn_if_unplugged(&mut self, vm: &Vm, id: &str) {
        if vm.setting(&format!("{id:.100}.IsPlugged")).and_then(model::switch) == Some(false) {
            self.warn(&format!(
                "disk {id} is unplugged in the source, but will be attached: --disk {id}=none leaves it out"
            ));
        }
    }

    fn bus(&mut self, vm: &Vm, drive: &Drive, given: Option<Bus>) -> Bus {
        let same = match drive.bus {
            Some(model::Bus::Virtio) => Some(Bus::Virtio),
            Some(model::Bus::Scsi) if drive.is_virtio => Some(Bus::Scsi),
            Some(model::Bus::Sata) => Some(Bus::Sata),
            _ => None,
        };
        let bus = given.or(same).unwrap_or(Bus::Sata);
        let result = match drive.bus {
            None => Unstated,
            Some(_) if same == Some(bus) => Kept,
            Some(_) => Changed,
        };
        let old = drive.bus.map_or_default(word);
        self.add(&format!("disk {} bus", drive.id), &old, result, &word(bus));
        if result != Kept {
            self.warn(match (bus, vm.os) {
                (Bus::Sata, Some(Os::Windows)) => {
                    "Windows must load its driver for SATA (AHCI) at boot; XP and 2003 have none"
                }
                (Bus::Sata, _) => "the guest needs the driver for SATA (ahci) in its initrd",
                _ => "the guest must load its drivers for virtio at boot",
            });
        }
        bus
    }

    fn disk(&mut self, drive: &Drive, bus: Bus, choices: &Choices) {
        let (id, given) = (&drive.id, choices.file(&drive.id));
        let size = drive.size.map(|it| it.div_ceil(SECTOR).saturating_mul(SECTOR));
        let is_possible = size.is_some_and(is_disk_size);
        let found = match (given, drive.form, &drive.file) {
            (Some(file), ..) => Ok(file.to_owned()),
            (_, Form::Delta, _) => Err("has only the differences from another disk"),
            _ if size.is_some() && !is_possible => Err("has an impossible size"),
            (_, Form::Empty, _) if is_possible => Ok("an empty disk".to_owned()),
            (.., None) => Err("has no data in the source"),
            (.., Some(file)) if file.contains([':', '/', '\\']) => {
                Ok(format!("its file must be beside the source, or give --disk {id}=FILE"))
            }
            _ => Ok(String::new()),
        };
        let (setting, file) = (format!("disk {id}"), drive.file.as_deref().unwrap_or_default());
        match found {
            Ok(note) => self.add(&setting, file, Kept, &note),
            Err(why) => {
                self.add(&setting, file, Dropped, why);
                self.needs
                    .push(format!("disk {id} {why}: give --disk {id}=FILE or --disk {id}=none"));
            }
        }
        let pool = choices.pool.clone().filter(|it| it != POOL);
        self.spec.disks.push(Disk { pool, bus, ..Disk::new(size.unwrap_or(0)) });
        self.disks.push(Origin {
            drive: Drive { is_trusted: choices.accept_damage, ..drive.clone() },
            given: given.map(PathBuf::from),
        });
    }

    fn card(&mut self, card: &Card, choices: &Choices) {
        let (id, old, given) = (&card.id, choices::network(card), choices.network_of(card));
        if given == Some(NONE) {
            self.add(&format!("card {id}"), &old, Dropped, "as requested");
            return;
        }
        let like = || label(&old).filter(|it| it != NONE);
        let network = given.map(str::to_owned).or_else(like).unwrap_or_default();
        if network.is_empty() {
            self.needs.push(format!("card {id} has no network: give --map {id}=NETWORK"));
        } else if given.is_none() {
            self.warn(&format!("the network {network} must exist, or give --map '{old}=NETWORK'"));
        }
        self.compare(&format!("card {id} network"), &old, &network);
        let old = card.model.as_deref().unwrap_or_default();
        let model = choices.card_model.unwrap_or(match old {
            "virtio" => CardModel::Virtio,
            "vmxnet3" => CardModel::Vmxnet3,
            _ => CardModel::E1000e,
        });
        self.compare(&format!("card {id} model"), old, &word(model));
        // Templates have placeholders, which are no unicast addresses.
        let mac = card.address.filter(|it| bad_address(*it).is_none() && !choices.new_identity);
        let new = mac.map_or_else(|| "a new one".to_owned(), String::from);
        let old = card.address.map_or_default(String::from);
        self.compare(&format!("card {id} address"), &old, &new);
        if let Some(link) = card.connected.map(|is_up| if is_up { "up" } else { "down" }) {
            self.compare(&format!("card {id} link"), link, link);
        }
        self.spec.nics.push(Nic {
            mac,
            model,
            down: card.connected == Some(false),
            ..Nic::new(network)
        });
        self.cards.push(id.clone());
    }

    /// A VM boots from its disks one after the other, from one CD, and from its first card.
    fn boot<'a>(&mut self, vm: &'a Vm) {
        let place = |drive: &'a Drive| Some((drive.boot?, drive.id.as_str()));
        let cards = vm.cards.iter().filter_map(|it| Some((it.boot?, it.id.as_str())));
        let mut old: Vec<(u32, &str)> =
            vm.disks.iter().chain(&vm.cds).filter_map(place).chain(cards.clone()).collect();
        old.sort_unstable();
        let mut disks: Vec<(u8, &Drive)> =
            (0..=u8::MAX).zip(self.disks.iter().map(|it| &it.drive)).collect();
        // Without a boot order, libvirt boots as with `<boot dev='hd'/>`.
        disks.sort_by_key(|it| (it.1.boot.ok_or(()), !it.1.is_bootable));
        disks.truncate(disks.iter().filter(|it| it.1.boot.is_some()).count().max(1));
        let Some(position) = disks.first().map(|it| it.1.boot.unwrap_or(u32::MAX)) else { return };
        let numbers: Vec<u8> = disks.iter().map(|it| it.0).collect();
        let mut new: Vec<&str> = disks.iter().map(|it| it.1.id.as_str()).collect();
        if numbers != [0] {
            self.spec.hardware.boot_from(&numbers);
        }
        match vm.cds.iter().filter_map(place).min() {
            Some((cd, id)) if cd < position => {
                self.spec.boot = vec![Boot::Cd, Boot::Disk];
                new.insert(0, id);
            }
            cd => new.extend(cd.map(|it| it.1)),
        }
        if let Some((card, id)) =
            cards.clone().find(|it| self.cards.first().is_some_and(|first| first == it.1))
        {
            let (when, at) =
                if card < position { (Netboot::First, 0) } else { (Netboot::Last, new.len()) };
            self.spec.hardware.netboot = Some(when);
            new.insert(at, id);
        }
        let old: Vec<&str> = old.iter().map(|it| it.1).collect();
        let new = new.join(", ");
        self.compare("boot order", &old.join(", "), &new);
    }
}
