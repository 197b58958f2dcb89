//! The options for the firmware, the boot order, the CPU and the clock of VMs.

use std::{env, fs};

use anyhow::{Context, Result, bail, ensure};
use clap::builder::TypedValueParser;
use clap::{Args, value_parser};
use trilith_cluster::vms::api::check::is_zone_name;
use trilith_types::names::ImageName;
use trilith_types::vms::hardware::{
    Bus, CardModel, NEWEST_REVISION, Netboot, Os, Smbios, Sriov, WINDOWS_SHUTDOWN_TIMEOUT,
};
use trilith_types::vms::{Boot, Firmware, Spec};

use super::{image, switch};
use crate::exit;
use crate::words::Words;

/// The warning for a Linux whose disks get other identities. LVM then uses none of them (lvmdevices(8)).
pub(crate) const LVM_WARNING: &str = "RHEL 9 and its relatives lose their LVM volumes when disks change: \
    remove /etc/lvm/devices/system.devices in the guest first, and run `vgimportdevices -a` afterwards";

#[derive(Debug, Default, PartialEq, Args)]
pub(super) struct Board {
    /// Kind of the OS. Windows gets the features of Hyper-V. In a new VM it also
    /// gets SATA, e1000e, Secure Boot, a TPM, your time zone, 20 minutes for a
    /// shutdown, no nesting, freeze or seed, unless other options differ [default for
    /// new VMs: other]
    #[arg(long, value_parser = os())]
    os: Option<Os>,
    /// Firmware [default for new VMs: uefi]
    #[arg(long, value_parser = firmware())]
    firmware: Option<Firmware>,
    /// Start only systems that Microsoft or Debian have signed. A change resets
    /// the variables of UEFI, with their boot entries.
    #[arg(long, value_name = "SWITCH", value_parser = switch(), num_args = 0..=1, require_equals = true, default_missing_value = "on")]
    secure_boot: Option<bool>,
    /// Devices to boot from, in this order: `disk` or several such as
    /// `disk2,disk1`, `cd`, and first or last `network`. With a BIOS, the other
    /// disks come last [default for new VMs: disk,cd]
    #[arg(long, value_name = "DEVICES", value_delimiter = ',', value_parser = source)]
    boot: Vec<Source>,
    /// Image for the second CD drive, such as one with drivers.
    #[arg(long, value_name = "IMAGE", value_parser = image)]
    second_iso: Option<ImageName>,
    /// Value of SMBIOS: uuid, manufacturer, product, version, serial, sku or
    /// family. An empty value is the default; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = smbios)]
    smbios: Vec<(String, String)>,
    /// CPU model of QEMU, or `auto` for the features that all nodes have [default
    /// for new VMs: auto]
    #[arg(long, value_name = "MODEL")]
    cpu_model: Option<String>,
    /// Whether the VMs can run VMs, if their node permits it [default for new
    /// VMs: on, but off for Windows]
    #[arg(long, value_name = "SWITCH", value_parser = switch())]
    nesting: Option<bool>,
    /// Time zone of the hardware clock: `utc`, one such as Europe/Berlin, or
    /// `local` for that of this computer [default for new VMs: utc]
    #[arg(long, value_name = "ZONE", value_parser = zone)]
    clock: Option<String>,
    /// Leave out the disk with the settings for cloud-init.
    #[arg(long)]
    no_seed: bool,
    /// Give the VMs that disk.
    #[arg(long, conflicts_with = "no_seed")]
    seed: bool,
    /// Set of standard devices. 2 adds a tablet, a generation ID, an I/O thread,
    /// queues for NICs and NUMA cells to 1. 3 shows all disks to a BIOS, and gives
    /// Windows what nesting needs [default for new VMs: 3]
    #[arg(long, value_name = "REVISION", value_parser = value_parser!(u8).range(1..=i64::from(NEWEST_REVISION)))]
    hardware: Option<u8>,
}

/// A word in `--boot`.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Source {
    Disk(Option<u8>),
    Cd,
    Network,
}

impl Board {
    /// Gives a new VM with Windows what its installer needs without further drivers.
    pub(super) fn preset(&self, spec: &mut Spec) {
        if self.os != Some(Os::Windows) || spec.hardware.os == Os::Windows {
            return;
        }
        for disk in &mut spec.disks {
            disk.bus = Bus::Sata;
        }
        for nic in spec.nics.iter_mut().filter(|nic| nic.sriov != Some(Sriov::Hostdev)) {
            nic.model = CardModel::E1000e;
        }
        if self.firmware != Some(Firmware::Bios) {
            (spec.firmware, spec.secure_boot, spec.tpm) = (Firmware::Uefi, true, true);
        }
        spec.hardware.no_seed = true;
        // With nesting, Windows starts its own hypervisor, which slows it down.
        spec.hardware.no_nesting = true;
        // A freeze counts as a full backup there, which breaks SQL Server's own differential backups.
        spec.freeze = false;
        spec.shutdown_timeout.get_or_insert(WINDOWS_SHUTDOWN_TIMEOUT);
        if self.clock.is_none() {
            match zone("local") {
                Ok(zone) => spec.hardware.clock = unless("utc", &zone),
                Err(reason) => exit::note(&format!("the clock has UTC, because {reason}")),
            }
        }
    }

    /// Changes the parts of a description that the options name.
    pub(super) fn apply(&self, spec: &mut Spec) -> Result<()> {
        spec.firmware = self.firmware.unwrap_or(spec.firmware);
        spec.secure_boot =
            self.secure_boot.unwrap_or(spec.secure_boot && spec.firmware == Firmware::Uefi);
        let it = &mut spec.hardware;
        it.revision = self.hardware.unwrap_or(it.revision);
        it.os = self.os.unwrap_or(it.os);
        it.second_iso = self.second_iso.clone().or(it.second_iso.take());
        it.no_seed = self.no_seed || (it.no_seed && !self.seed);
        it.no_nesting = self.nesting.map_or(it.no_nesting, |is_on| !is_on);
        if let Some(zone) = &self.clock {
            it.clock = unless("utc", zone);
        }
        if let Some(model) = &self.cpu_model {
            it.cpu_model = unless("auto", model);
        }
        for (key, value) in &self.smbios {
            *field(&mut it.smbios, key)? = unless("", value);
        }
        if self.boot.is_empty() { Ok(()) } else { set_order(spec, &self.boot) }
    }
}

/// The value of an option, unless it is the word for the default.
pub(super) fn unless(default: &str, value: &str) -> Option<String> {
    (!value.eq_ignore_ascii_case(default)).then(|| value.to_owned())
}

fn set_order(spec: &mut Spec, order: &[Source]) -> Result<()> {
    let (netboot, drives) = match order {
        [Source::Network, rest @ ..] => (Some(Netboot::First), rest),
        [rest @ .., Source::Network] => (Some(Netboot::Last), rest),
        all => (None, all),
    };
    let first = spec.numbered_disks().next().and_then(|(number, _)| u8::try_from(number).ok());
    let mut disks = Vec::new();
    spec.boot.clear();
    for drive in drives {
        match drive {
            Source::Disk(number) => {
                ensure!(
                    disks.is_empty() || spec.boot.last() == Some(&Boot::Disk),
                    "write the disks next to each other in --boot"
                );
                spec.boot.extend(disks.is_empty().then_some(Boot::Disk));
                disks.push(*number);
            }
            Source::Cd => spec.boot.push(Boot::Cd),
            Source::Network => bail!("write `network` once in --boot, first or last"),
        }
    }
    spec.hardware.netboot = netboot;
    spec.hardware.boot_disk = disks.first().copied().flatten();
    spec.hardware.more_boot_disks = disks.iter().skip(1).filter_map(|it| it.or(first)).collect();
    Ok(())
}

fn source(word: &str) -> Result<Source> {
    let word = word.trim().to_ascii_lowercase();
    Ok(match word.as_str() {
        "disk" => Source::Disk(None),
        "cd" => Source::Cd,
        "network" => Source::Network,
        _ => {
            let number =
                word.strip_prefix("disk").and_then(|it| it.parse::<u8>().ok()?.checked_sub(1));
            Source::Disk(Some(number.context("write disk, cd, network, or a disk such as disk2")?))
        }
    })
}

fn field<'a>(all: &'a mut Smbios, key: &str) -> Result<&'a mut Option<String>> {
    Ok(match key {
        "uuid" => &mut all.uuid,
        "manufacturer" => &mut all.manufacturer,
        "product" => &mut all.product,
        "version" => &mut all.version,
        "serial" => &mut all.serial,
        "sku" => &mut all.sku,
        "family" => &mut all.family,
        _ => bail!("the keys are uuid, manufacturer, product, version, serial, sku and family"),
    })
}

fn smbios(text: &str) -> Result<(String, String)> {
    let (key, value) =
        text.split_once('=').context("write a key and a value, such as serial=A17")?;
    field(&mut Smbios::default(), key)?;
    Ok((key.to_owned(), value.to_owned()))
}

fn zone(text: &str) -> Result<String> {
    if text.eq_ignore_ascii_case("local") {
        return local_zone().context(
            "this computer does not name its time zone: give one to --clock, such as Europe/Berlin",
        );
    }
    ensure!(is_zone_name(text), "write utc, local, or a time zone such as Europe/Berlin");
    Ok(text.to_owned())
}

/// The time zone of this computer. `TZ` may also have a path, or a rule such as `CET-1`.
pub(crate) fn local_zone() -> Option<String> {
    let name = |text: String| {
        let name = text.rsplit("zoneinfo/").next()?.trim_start_matches(':').trim();
        (is_zone_name(name) && (name.contains('/') || name == "UTC")).then(|| name.to_owned())
    };
    let link = fs::read_link("/etc/localtime").ok().map(|it| it.to_string_lossy().into_owned());
    [env::var("TZ").ok(), link, fs::read_to_string("/etc/timezone").ok()]
        .into_iter()
        .flatten()
        .find_map(name)
}

fn os() -> impl TypedValueParser<Value = Os> {
    let words = Words::new(["windows", "other"]);
    words.map(|word| if word == "windows" { Os::Windows } else { Os::Other })
}

fn firmware() -> impl TypedValueParser<Value = Firmware> {
    let words = Words::new(["uefi", "bios"]);
    words.map(|word| if word == "bios" { Firmware::Bios } else { Firmware::Uefi })
}
