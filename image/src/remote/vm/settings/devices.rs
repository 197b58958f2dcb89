//! The options for single disks and network cards.

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Args;
use serde::de::DeserializeOwned;
use trilith_types::names::MacAddr;
use trilith_types::vms::hardware::{Bus, CardModel, Unfiltered};
use trilith_types::vms::{Nic, Spec, UPSTREAM};

use super::bandwidth;
use super::board::unless;

#[derive(Debug, Default, PartialEq, Args)]
pub(super) struct Devices {
    /// Bus of the disks: scsi, virtio or sata. 2=sata is for the second disk.
    /// Options with such a number may be repeated [default for new VMs: scsi]
    #[arg(long, value_name = "[DISK=]BUS", value_parser = numbered(word::<Bus>))]
    bus: Vec<Choice<Bus>>,
    /// Serial number of the first disk, or of another one; '' is none.
    #[arg(long, value_name = "[DISK=]TEXT", value_parser = numbered(|it| Ok(it.to_owned())))]
    serial: Vec<Choice<String>>,
    /// Model of the NICs: virtio, e1000e or vmxnet3 [default for new VMs: virtio]
    #[arg(long, value_name = "[CARD=]MODEL", value_parser = numbered(word::<CardModel>))]
    card_model: Vec<Choice<CardModel>>,
    /// Another network for the first NIC, or for another one. It loses its IP
    /// addresses.
    #[arg(long, value_name = "[CARD=]NETWORK", value_parser = numbered(|it| Ok(it.to_owned())))]
    card_network: Vec<Choice<String>>,
    /// Limit of a NIC's data per second in each direction, such as 10MiB; 0 is no
    /// limit.
    #[arg(long, value_name = "[CARD=]SIZE", value_parser = numbered(rate))]
    card_rate: Vec<Choice<u64>>,
    /// Ethernet address of a NIC, or `auto`.
    #[arg(long, value_name = "[CARD=]ADDRESS", value_parser = numbered(mac))]
    mac: Vec<Choice<Option<MacAddr>>>,
    /// Let a NIC in a bridged network send from any address and serve DHCP: `on`,
    /// `off`, or the VLANs that it also passes with tags, such as 10,20-29.
    #[arg(long, value_name = "[CARD=]VLANS", value_parser = numbered(unfiltered))]
    unfiltered: Vec<Choice<Option<Unfiltered>>>,
    /// Plug the cable of a NIC in (`up`), or pull it (`down`).
    #[arg(long, value_name = "[CARD=]STATE", value_parser = numbered(is_down))]
    link: Vec<Choice<bool>>,
}

/// The value of an option, with the number of its device from 0 if it names one.
#[derive(Debug, Clone, PartialEq)]
struct Choice<T>(Option<usize>, T);

/// The devices that an option without a number means, unless the command adds some.
#[derive(Clone, Copy)]
enum Scope {
    First,
    All,
}

/// The disks or the cards of a VM.
struct List<'a, D> {
    kind: &'static str,
    numbers: Vec<usize>,
    all: &'a mut [D],
    added: usize,
}

impl Devices {
    /// Whether the options choose a bus for disks.
    pub(super) fn changes_bus(&self) -> bool {
        !self.bus.is_empty()
    }

    /// Changes the devices that the options name. `added`: the numbers of disks and of cards that the command has added.
    pub(super) fn apply(&self, spec: &mut Spec, added: (usize, usize)) -> Result<()> {
        let numbers = spec.numbered_disks().map(|(number, _)| number).collect();
        let mut disks =
            List { kind: "disk", numbers, all: spec.disks.as_mut_slice(), added: added.0 };
        disks.set(&self.bus, Scope::All, |disk, bus| disk.bus = bus)?;
        disks.set(&self.serial, Scope::First, |disk, text| disk.serial = unless("", &text))?;
        let numbers = (0..spec.nics.len()).collect();
        let mut cards =
            List { kind: "card", numbers, all: spec.nics.as_mut_slice(), added: added.1 };
        cards.set(&self.card_network, Scope::First, connect)?;
        cards.set(&self.card_model, Scope::All, |nic, model| nic.model = model)?;
        cards.set(&self.card_rate, Scope::First, |nic, rate| nic.rate = rate)?;
        cards.set(&self.mac, Scope::First, |nic, mac| nic.mac = mac)?;
        cards.set(&self.unfiltered, Scope::First, |nic, port| nic.unfiltered = port)?;
        cards.set(&self.link, Scope::First, |nic, down| nic.down = down)
    }
}

impl<D> List<'_, D> {
    /// Applies the values of an option. Those with a number come last, so that they win.
    fn set<T: Clone>(
        &mut self,
        choices: &[Choice<T>],
        scope: Scope,
        change: impl Fn(&mut D, T),
    ) -> Result<()> {
        let (mut choices, count) = (choices.to_vec(), self.all.len());
        choices.sort_by_key(|it| it.0);
        for Choice(number, value) in choices {
            let range = match (number, scope) {
                (Some(number), _) => {
                    self.numbers.iter().position(|it| *it == number).map(|at| (at, 1))
                }
                _ if self.added > 0 => Some((count - self.added, self.added)),
                (None, Scope::All) => Some((0, count)),
                (None, Scope::First) => (count > 0).then_some((0, 1)),
            };
            let Some((first, length)) = range else {
                bail!("the VM has no {} {}", self.kind, number.unwrap_or(0) + 1);
            };
            for device in self.all.iter_mut().skip(first).take(length) {
                change(device, value.clone());
            }
        }
        Ok(())
    }
}

/// Gives a card another network, and removes the settings that cannot hold there.
fn connect(nic: &mut Nic, network: String) {
    if network == UPSTREAM {
        *nic = Nic { mac: nic.mac, model: nic.model, down: nic.down, ..Nic::new(network) };
    } else if network != nic.network {
        (nic.network, nic.addresses, nic.unfiltered) = (network, Vec::new(), None);
    }
}

/// A parser for `[NUMBER=]VALUE`.
fn numbered<T: 'static>(
    parse: fn(&str) -> Result<T>,
) -> impl Fn(&str) -> Result<Choice<T>> + Clone + Send + Sync + 'static {
    move |text: &str| {
        let Some((number, value)) = text.split_once('=') else {
            return Ok(Choice(None, parse(text)?));
        };
        let number = number.parse::<usize>().ok().and_then(|it| it.checked_sub(1));
        ensure!(number.is_some(), "write the number of the device before the =, counted from 1");
        Ok(Choice(number, parse(value)?))
    }
}

/// Parses a value as the API spells it, in any case.
fn word<T: DeserializeOwned>(text: &str) -> Result<T> {
    Ok(serde_json::from_value(text.to_ascii_lowercase().into())?)
}

fn rate(text: &str) -> Result<u64> {
    bandwidth(text).map_err(|reason| anyhow!(reason))
}

fn mac(text: &str) -> Result<Option<MacAddr>> {
    if text.eq_ignore_ascii_case("auto") { Ok(None) } else { word(text) }
}

fn is_down(text: &str) -> Result<bool> {
    let text = text.to_ascii_lowercase();
    ensure!(matches!(text.as_str(), "up" | "down"), "write up or down");
    Ok(text == "down")
}

fn unfiltered(text: &str) -> Result<Option<Unfiltered>> {
    let mut port = Unfiltered::default();
    let text = &*text.to_ascii_lowercase();
    if matches!(text, "on" | "off") {
        return Ok((text == "on").then_some(port));
    }
    let vlan = |it: &str| it.trim().parse::<u16>().ok().filter(|it| (1..=4094).contains(it));
    for part in text.split(',') {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let range = vlan(first).zip(vlan(last)).filter(|(first, last)| first <= last);
        let (first, last) =
            range.context("write on, off, or VLANs from 1 to 4094, such as 10,20-29")?;
        port.vlans.extend(first..=last);
    }
    Ok(Some(port))
}
