//! Decides which VM a description becomes, and records the result for each setting. Nothing here opens a file of the source.

mod devices; // disks, cards and the boot order
mod rest; // the settings for which a description has no field

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use percent_encoding::percent_decode_str;
use serde::Serialize;
use trilith_types::names::{ByteSize, VmName, size};
use trilith_types::vms::hardware::{self, NEWEST_REVISION, WINDOWS_SHUTDOWN_TIMEOUT};
use trilith_types::vms::{Firmware, Spec};
use unicode_normalization::UnicodeNormalization as _;
use unicode_normalization::char::is_combining_mark;
use uuid::Uuid;

use super::choices::{Choices, NONE};
use super::model::{Drive, Os, STATE, Vm, is_on};
use super::text::{escaped, word};
use crate::remote::vm::settings::board::local_zone;
use Fate::{Changed, Dropped, Kept, Unstated};

/// The VM that a description becomes. It is also the output of `--plan --json`.
#[derive(Debug, Serialize)]
pub(super) struct Plan {
    pub(super) name: VmName,
    /// The size of a disk is 0 if only its file shows it.
    pub(super) spec: Spec,
    pub(super) settings: Vec<Line>,
    /// The reasons why the import cannot begin.
    pub(super) needs: Vec<String>,
    pub(super) warnings: Vec<String>,
    /// The origin of each disk of `spec`.
    #[serde(skip)]
    pub(super) disks: Vec<Origin>,
    /// The origins of the disks in [`STATE`].
    #[serde(skip)]
    pub(super) state: [Option<Origin>; 2],
    /// The ID in the source of each card of `spec`.
    #[serde(skip)]
    cards: Vec<String>,
    /// Whether neither the source nor an option names the firmware.
    #[serde(skip)]
    pub(super) is_firmware_open: bool,
}

/// A setting of the source, and its result.
#[derive(Debug, Serialize)]
pub(super) struct Line {
    pub(super) setting: String,
    pub(super) source: String,
    pub(super) result: Fate,
    pub(super) note: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Fate {
    Kept,
    Changed,
    /// The source has no value, so the VM gets a default or that of an option.
    Unstated,
    Dropped,
}

/// A disk of the source, and the file that the operator has named for it.
#[derive(Debug, Clone)]
pub(super) struct Origin {
    pub(super) drive: Drive,
    pub(super) given: Option<PathBuf>,
}

impl Plan {
    /// Plans the chosen VMs.
    pub(super) fn all(vms: &[Vm], choices: &Choices) -> Result<Vec<Self>> {
        let (mut plans, mut names, mut addresses) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        let chosen = choices.select(vms)?;
        let namesakes = devices::namesakes(&chosen, choices);
        for vm in chosen {
            let mut plan = Self::of(vm, choices)?;
            plan.separate_networks(vm, choices, &namesakes);
            if !names.insert(plan.name.clone()) {
                plan.needs.push("another VM gets the same name: use --vm and --name".into());
            }
            if !plan.spec.nics.iter().filter_map(|it| it.mac).all(|it| addresses.insert(it)) {
                plan.needs.push("two cards have the same address: use --new-identity".into());
            }
            plans.push(plan);
        }
        Ok(plans)
    }

    fn of(vm: &Vm, choices: &Choices) -> Result<Self> {
        let old = vm.name.as_deref().unwrap_or_default();
        let like = VmName::try_from(label(old).unwrap_or_else(|| "imported".to_owned()))?;
        let cpus = choices.cpus.unwrap_or(u16::try_from(vm.cpus).unwrap_or(u16::MAX));
        let memory = choices.memory.map_or(vm.memory, ByteSize::bytes);
        let name = choices.name.clone().unwrap_or(like);
        let mut plan = Self {
            name: name.clone(),
            spec: Spec::new(cpus, memory),
            settings: Vec::new(),
            needs: Vec::new(),
            warnings: Vec::new(),
            disks: Vec::new(),
            state: [None, None],
            cards: Vec::new(),
            is_firmware_open: !vm.stated.firmware && choices.firmware.is_none(),
        };
        plan.spec.notes = escaped(&format!("Imported from \"{old:.200}\"."));
        plan.compare("name", old, name.as_str());
        plan.compare("CPUs", &stated(vm.stated.cpus, vm.cpus.to_string()), &cpus.to_string());
        plan.compare("memory", &stated(vm.stated.memory, size(vm.memory)), &size(memory));
        plan.board(vm, choices);
        plan.identity(vm, choices)?;
        plan.firmware_state(vm, choices)?;
        plan.devices(vm, choices);
        plan.rest(vm);
        plan.windows(vm);
        plan.settings.sort_by_key(|it| it.result);
        Ok(plan)
    }

    fn add(&mut self, setting: &str, source: &str, result: Fate, note: &str) {
        let [setting, source, note] = [setting, source, note].map(str::to_owned);
        self.settings.push(Line { setting, source, result, note });
    }

    fn compare(&mut self, setting: &str, old: &str, new: &str) {
        let result = match old {
            "" => Unstated,
            _ if old == new => Kept,
            _ => Changed,
        };
        self.add(setting, old, result, new);
    }

    fn warn(&mut self, text: &str) {
        if !self.warnings.iter().any(|it| it == text) {
            self.warnings.push(text.to_owned());
        }
    }

    fn board(&mut self, vm: &Vm, choices: &Choices) {
        let firmware = choices.firmware.unwrap_or(vm.firmware);
        let is_secure = vm.secure_boot && firmware == Firmware::Uefi;
        (self.spec.firmware, self.spec.secure_boot, self.spec.tpm) = (firmware, is_secure, vm.tpm);
        (self.spec.hardware.revision, self.spec.hardware.no_seed) = (NEWEST_REVISION, true);
        self.compare("firmware", &stated(vm.stated.firmware, word(vm.firmware)), &word(firmware));
        if vm.secure_boot {
            self.compare("Secure Boot", "on", if is_secure { "on" } else { "off" });
        }
        // The OS `other` is also that of a source that does not know it.
        let os = vm.os.unwrap_or(Os::Other);
        self.compare("OS", &stated(!matches!(os, Os::Other), word(os)), &word(os));
        let is_windows = matches!(vm.os, Some(Os::Windows));
        if is_windows {
            self.spec.hardware.os = hardware::Os::Windows;
        }
        let clock = vm.setting("localtime").or_else(|| vm.setting("domain.clock.offset"));
        if clock.map_or(is_windows, |it| matches!(it, "1" | "localtime")) {
            let zone = local_zone().filter(|it| !it.ends_with("UTC"));
            self.compare(
                "clock",
                &stated(clock.is_some(), "local time".into()),
                zone.as_deref().unwrap_or("UTC"),
            );
            self.spec.hardware.clock = zone;
        }
    }

    /// Gives Windows time for its updates, no freezes, and nesting only if its source had it: it would start its own hypervisor.
    fn windows(&mut self, vm: &Vm) {
        if self.spec.hardware.os != hardware::Os::Windows {
            return;
        }
        self.spec.shutdown_timeout = Some(WINDOWS_SHUTDOWN_TIMEOUT);
        self.compare("shutdown timeout", "", &format!("{}m", WINDOWS_SHUTDOWN_TIMEOUT / 60));
        self.spec.freeze = false;
        self.compare("freeze", "", "off");
        if !rest::NESTING.iter().any(|it| vm.setting(it).is_some_and(is_on)) {
            self.spec.hardware.no_nesting = true;
            self.compare("nesting", "", "off");
        }
    }

    fn identity(&mut self, vm: &Vm, choices: &Choices) -> Result<()> {
        let Some(old) = &vm.uuid else { return Ok(()) };
        let mut uuid = Uuid::parse_str(old)?;
        if choices.new_identity || uuid.is_nil() || uuid.is_max() {
            self.add("UUID", old, Changed, "a new one");
            return Ok(());
        }
        // A VMX has the bytes of the SMBIOS table. Guests read three fields of them as little-endian: Windows always, and
        // Linux from hardware version 13 on, which has a newer SMBIOS (VMware's KB 53609).
        let version = vm.setting("virtualhw.version").and_then(|it| it.parse::<u32>().ok());
        if version.is_some_and(|it| it >= 13 || matches!(vm.os, Some(Os::Windows))) {
            uuid = Uuid::from_bytes_le(uuid.into_bytes());
        }
        self.add("UUID", old, Kept, &format!("the guest reads {uuid}"));
        self.spec.hardware.smbios.uuid = Some(uuid.to_string());
        Ok(())
    }

    /// Finds the UEFI variables and the state of the TPM. Proxmox has older forms of both, which are its defaults.
    fn firmware_state(&mut self, vm: &Vm, choices: &Choices) -> Result<()> {
        let has_uefi = self.spec.firmware == Firmware::Uefi;
        let parts = [
            ("UEFI variables", has_uefi, "efitype=4m", "new ones, for the usual boot loaders"),
            ("TPM", vm.tpm, "version=v2", "a new, empty TPM 2.0"),
        ];
        for (index, (setting, is_used, form, instead)) in parts.into_iter().enumerate() {
            let (id, given) = (STATE[index], choices.file(STATE[index]));
            let source = vm.setting(id).unwrap_or_default();
            let fits = is_used && (source.is_empty() || source.contains(form));
            let saved = vm.state.iter().find(|it| it.id == id).cloned();
            self.state[index] = match given {
                Some(NONE) => None,
                Some(file) => {
                    ensure!(fits, "--disk: the VM cannot use its {id}: leave it out");
                    let drive = Drive { id: id.to_owned(), ..Drive::default() };
                    Some(Origin { drive, given: Some(file.into()) })
                }
                None => saved.filter(|_| fits).map(|drive| Origin { drive, given: None }),
            };
            if self.state[index].is_some() {
                self.add(setting, source, Kept, given.unwrap_or("from the backup"));
            } else if fits && !source.is_empty() {
                self.add(setting, source, Changed, &format!("{instead}; or give --disk {id}=FILE"));
            } else if is_used {
                self.add(setting, source, Changed, instead);
            } else if !source.is_empty() {
                self.add(setting, source, Dropped, "");
            }
        }
        if vm.tpm && self.state[1].is_none() {
            self.warn("the keys in its TPM are not taken over");
        }
        if vm.tpm {
            self.warn("a disk that the TPM unlocks, as with BitLocker, needs its recovery key");
        }
        Ok(())
    }
}

/// A value of a description, or the empty text if it is only the default of its format.
fn stated(is_stated: bool, value: String) -> String {
    if is_stated { value } else { String::new() }
}

/// The DNS label that is like a name; `None`: the name has no letters or digits.
fn label(name: &str) -> Option<String> {
    // vSphere writes `/` as `%2f`. A letter with an accent consists of a plain letter and a mark.
    let name = percent_decode_str(name).decode_utf8_lossy().replace('ß', "ss");
    let name: String = name.nfkd().filter(|it| !is_combining_mark(*it)).collect();
    let words = name.split(|it: char| !it.is_ascii_alphanumeric()).filter(|it| !it.is_empty());
    let mut label = words.collect::<Vec<_>>().join("-").to_ascii_lowercase();
    label.truncate(63);
    (!label.is_empty()).then(|| label.trim_end_matches('-').to_owned())
}
