//! The options that change the VMs of a source.

use anyhow::{Result, ensure};
use clap::builder::TypedValueParser;
use clap::{Args, value_parser};
use serde::de::DeserializeOwned;
use trilith_types::names::{ByteSize, VmName};
use trilith_types::vms::Firmware;
use trilith_types::vms::hardware::{Bus, CardModel};

use super::model::{Card, STATE, Vm};
use crate::remote::vm::{one, settings};
use crate::words::Words;

/// The value that leaves a device out.
pub(super) const NONE: &str = "none";

#[derive(Debug, Default, Args)]
pub(super) struct Choices {
    /// Take only this VM of a source that has several, by its name there.
    #[arg(long, value_name = "NAME")]
    pub(super) vm: Option<String>,
    /// Name of the new VM [default: like the name in the source]
    #[arg(long, value_parser = one)]
    pub(super) name: Option<VmName>,
    /// Network for the NICs in a network of the source, or for the NIC with this ID,
    /// such as `VM Network=office`, `vmbr0:20=dmz` for a VLAN, or `net1=none`; may be
    /// repeated.
    #[arg(long, value_name = "FROM=NETWORK", value_parser = pair)]
    pub(super) map: Vec<(String, String)>,
    /// Network of all other NICs, or `none` [default: like the name in the source]
    #[arg(long)]
    pub(super) network: Option<String>,
    /// File or block device of a disk, also outside of the source's folder; `none`
    /// leaves the disk out; may be repeated.
    #[arg(long, value_name = "ID=FILE", value_parser = pair)]
    pub(super) disk: Vec<(String, String)>,
    /// Pool of the disks [default: machines]
    #[arg(long)]
    pub(super) pool: Option<String>,
    /// Number of CPUs.
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..))]
    pub(super) cpus: Option<u16>,
    /// Memory, such as 8GiB.
    #[arg(long, value_name = "SIZE", value_parser = settings::size)]
    pub(super) memory: Option<ByteSize>,
    /// Firmware.
    #[arg(long, value_parser = word::<Firmware>(&["uefi", "bios"]))]
    pub(super) firmware: Option<Firmware>,
    /// Bus of all disks [default: sata, unless the source has virtio]
    #[arg(long, value_parser = word::<Bus>(&["scsi", "virtio", "sata"]))]
    pub(super) bus: Option<Bus>,
    /// Model of all NICs [default: that in the source, else e1000e]
    #[arg(long, value_name = "MODEL", value_parser = word::<CardModel>(&["virtio", "e1000e", "vmxnet3"]))]
    pub(super) card_model: Option<CardModel>,
    /// Give it new Ethernet addresses and a new UUID, to run it beside its source.
    #[arg(long)]
    pub(super) new_identity: bool,
    /// Import disks that may be damaged: those of a VM that VMware has locked, and
    /// raw ones that are too short or have unknown content.
    #[arg(long)]
    pub(super) accept_damage: bool,
}

impl Choices {
    /// Returns the chosen VMs. Refuses options that would have no effect on them.
    pub(super) fn select<'a>(&self, all: &'a [Vm]) -> Result<Vec<&'a Vm>> {
        let vms: Vec<&Vm> =
            all.iter().filter(|it| self.vm.is_none() || it.name == self.vm).collect();
        let names: Vec<&str> = all.iter().filter_map(|it| it.name.as_deref()).collect();
        let is_for_one = self.vm.is_some() || self.name.is_some() || !self.disk.is_empty();
        ensure!(vms.len() == 1 || !is_for_one, "choose one VM with --vm: the source has {names:?}");
        let cards = vms.iter().flat_map(|it| &it.cards);
        let known: Vec<String> = cards.flat_map(|it| [it.id.clone(), network(it)]).collect();
        for (from, _) in &self.map {
            ensure!(known.contains(from), "--map: {from:?} is none of the source's {known:?}");
        }
        let known: Vec<&str> =
            vms.iter().flat_map(|it| &it.disks).map(|it| it.id.as_str()).collect();
        for id in self.disk.iter().map(|it| it.0.as_str()).filter(|it| !STATE.contains(it)) {
            ensure!(known.contains(&id), "--disk: {id:?} is none of the source's {known:?}");
        }
        Ok(vms)
    }

    /// The file that is given for a disk.
    pub(super) fn file(&self, id: &str) -> Option<&str> {
        find(&self.disk, id)
    }

    /// The network that is given for a card.
    pub(super) fn network_of(&self, card: &Card) -> Option<&str> {
        let mapped = find(&self.map, &card.id).or_else(|| find(&self.map, &network(card)));
        mapped.or(self.network.as_deref())
    }
}

/// The network of a card in the source. Each VLAN of a bridge is a network of its own.
pub(super) fn network(card: &Card) -> String {
    let name = card.network.as_deref().unwrap_or_default();
    card.vlan.map_or_else(|| name.to_owned(), |vlan| format!("{name}:{vlan}"))
}

fn find<'a>(pairs: &'a [(String, String)], key: &str) -> Option<&'a str> {
    pairs.iter().rfind(|it| it.0 == key).map(|it| it.1.as_str())
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    let both = text.split_once('=').filter(|it| !it.1.is_empty());
    both.map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or("write both sides of `=`")
}

/// Parses a word as the API reads it.
fn word<T>(words: &'static [&'static str]) -> impl TypedValueParser<Value = T>
where
    T: DeserializeOwned + Clone + Send + Sync + 'static,
{
    Words::new(words.iter().copied()).try_map(|it: String| serde_json::from_value::<T>(it.into()))
}
