//! The firmware's variables: the data of the boot loader (systemd's Boot Loader Interface), the boot source, and the
//! boot entries.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
use trilith_lifecycle::boot::Loader;
use trilith_lifecycle::efi::entries::{Observed, Step, variable};
use trilith_lifecycle::efi::{BootedFrom, GLOBAL, LoadOption};

/// Folder in which the kernel shows the variables as files `NAME-VENDOR`, with four bytes of attributes before the
/// value.
const VARIABLES: &str = "/sys/firmware/efi/efivars";
/// Vendor GUID of the Boot Loader Interface.
const LOADER: &str = "4a67b082-0a4c-41cf-b6c7-440b29bb8c4f";
/// Vendor GUID of Trilith's own variables.
const OWN: &str = "9c1d7b52-40e6-4a8f-b3d1-5f27e08a6c94";
/// The variable with [`trilith_lifecycle::mirror::sole_mark`].
const SOLE: &str = "TrilithSoleVar";
/// Attributes of a variable that survives a power-off and is visible to the firmware and the running system:
/// `NON_VOLATILE`, `BOOTSERVICE_ACCESS`, `RUNTIME_ACCESS` (UEFI specification 2.10, 8.2).
const KEPT: u32 = 7;

/// Where the boot loader was started from.
pub fn loader() -> Loader {
    let read = |name: &str| Variables::here().read(name, LOADER).ok().flatten();
    match read("LoaderDevicePartUUID").as_deref().and_then(text) {
        Some(uuid) => Loader::Partition(uuid),
        // Only systemd-boot sets this variable, so a UKI that a hypervisor starts directly does not wait for a disc.
        None if read("LoaderInfo").is_some() => Loader::NoPartition,
        None => Loader::Silent,
    }
}

/// The path on the ESP of the UKI that was booted, if the boot loader counts its tries. The path has backslashes, as
/// the firmware writes it.
///
/// # Errors
/// The variable exists and cannot be read.
pub fn counted() -> Result<Option<String>> {
    let value = Variables::here().read("LoaderBootCountPath", LOADER)?;
    Ok(value.as_deref().and_then(text))
}

/// The device that the firmware booted from. Returns `None` if the firmware does not report it.
pub fn booted_from() -> Option<BootedFrom> {
    booted_entry().as_ref().map(BootedFrom::of)
}

/// The boot entry that the firmware used. Returns `None` if the firmware does not report it.
pub fn booted_entry() -> Option<LoadOption> {
    let variables = Variables::here();
    let current = variables.number("BootCurrent").ok()??;
    LoadOption::read(&variables.read(&variable(current), GLOBAL).ok()??)
}

/// The path of the boot loader that started this boot, with backslashes. Returns `None` if the boot loader does not
/// report it.
pub fn booted_loader() -> Option<String> {
    text(&Variables::here().read("LoaderImageIdentifier", LOADER).ok()??)
}

/// The firmware's variables, as files.
#[derive(Debug, Clone)]
pub struct Variables(PathBuf);

impl Variables {
    /// The variables of this machine.
    pub fn here() -> Self {
        Self(VARIABLES.into())
    }

    /// The variables in another folder.
    pub fn of(folder: &Path) -> Self {
        Self(folder.to_owned())
    }

    /// Reads the boot entries and their order.
    ///
    /// # Errors
    /// The firmware is not UEFI, or its variables cannot be read.
    pub fn entries(&self) -> Result<Observed> {
        let failed = || format!("cannot read the firmware's variables in {}", self.0.display());
        let mut observed = Observed::default();
        for found in fs::read_dir(&self.0).with_context(failed)? {
            let name = found.with_context(failed)?.file_name();
            let Some(number) = name.to_str().and_then(entry) else { continue };
            // An entry that was just removed is skipped.
            let Some(value) = self.read(&variable(number), GLOBAL)? else { continue };
            observed.entries.insert(number, LoadOption::read(&value));
        }
        let order = self.read("BootOrder", GLOBAL)?.unwrap_or_default();
        observed.order = order.as_chunks().0.iter().map(|pair| u16::from_le_bytes(*pair)).collect();
        observed.next = self.number("BootNext")?;
        Ok(observed)
    }

    /// Applies a step.
    ///
    /// # Errors
    /// The firmware refuses the change: it may have no space left.
    pub fn apply(&self, step: &Step) -> Result<()> {
        let done = match step {
            Step::Write(number, option) => self.write(&variable(*number), GLOBAL, &option.write()),
            Step::Order(order) => {
                let value: Vec<u8> = order.iter().flat_map(|it| it.to_le_bytes()).collect();
                self.write("BootOrder", GLOBAL, &value)
            }
            Step::Next(number) => self.write("BootNext", GLOBAL, &number.to_le_bytes()),
            Step::Remove(number) => self.remove(&variable(*number), GLOBAL),
        };
        done.with_context(|| format!("cannot {step}"))
    }

    /// The mark of the only half of a mirrored `/var` that has all data. `None`: there is none, or it cannot be read.
    pub fn sole_mark(&self) -> Option<String> {
        String::from_utf8(self.read(SOLE, OWN).ok()??).ok()
    }

    /// Writes or removes that mark, unless it is right already: the firmware's memory wears out.
    ///
    /// # Errors
    /// The firmware refuses the change.
    pub fn set_sole_mark(&self, mark: Option<&str>) -> Result<()> {
        if self.sole_mark().as_deref() == mark {
            return Ok(());
        }
        let done = match mark {
            Some(mark) => self.write(SOLE, OWN, mark.as_bytes()),
            None => self.remove(SOLE, OWN),
        };
        done.with_context(|| format!("cannot change the firmware's variable {SOLE}"))
    }

    fn at(&self, name: &str, vendor: &str) -> PathBuf {
        self.0.join(format!("{name}-{vendor}"))
    }

    /// Reads the value of a variable. Returns `None` if there is no such variable.
    ///
    /// # Errors
    /// Reading fails.
    pub fn read(&self, name: &str, vendor: &str) -> Result<Option<Vec<u8>>> {
        match fs::read(self.at(name, vendor)) {
            Ok(value) => Ok(value.get(4..).map(<[u8]>::to_vec)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("cannot read the variable {name}")),
        }
    }

    fn number(&self, name: &str) -> Result<Option<u16>> {
        let value = self.read(name, GLOBAL)?;
        Ok(value.and_then(|value| value.try_into().ok()).map(u16::from_le_bytes))
    }

    /// Writes a variable. The kernel requires attributes and value in one write.
    fn write(&self, name: &str, vendor: &str, value: &[u8]) -> Result<()> {
        let path = self.at(name, vendor);
        unlock(&path)?;
        let bytes = [&KEPT.to_le_bytes()[..], value].concat();
        let mut file = File::options().write(true).create(true).truncate(false).open(&path)?;
        Ok(file.write_all(&bytes)?)
    }

    fn remove(&self, name: &str, vendor: &str) -> Result<()> {
        let path = self.at(name, vendor);
        unlock(&path)?;
        match fs::remove_file(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }
}

/// Makes a variable writable. The kernel marks variables as immutable that a machine may need to boot, against
/// accidental removal.
fn unlock(path: &Path) -> Result<()> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    // File systems other than efivarfs may have no such flags.
    let Ok(flags) = ioctl_getflags(&file) else { return Ok(()) };
    if flags.contains(IFlags::IMMUTABLE) {
        ioctl_setflags(&file, flags - IFlags::IMMUTABLE)
            .context("cannot clear the immutable flag")?;
    }
    Ok(())
}

/// Parses the number in `Boot000A-VENDOR`.
fn entry(name: &str) -> Option<u16> {
    let digits = name.strip_suffix(GLOBAL)?.strip_suffix('-')?.strip_prefix("Boot")?;
    let number = u16::from_str_radix(digits, 16).ok()?;
    // `BootOrder` and `Boot1` are not entries.
    (variable(number) == format!("Boot{digits}")).then_some(number)
}

/// Decodes UTF-16 (little endian), up to a zero or the end.
fn text(bytes: &[u8]) -> Option<String> {
    let units = bytes.as_chunks::<2>().0.split(|unit| *unit == [0, 0]).next()?;
    String::from_utf16le(units.as_flattened()).ok().filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_ends_with_zero() {
        assert_eq!(text(b"a\0B\0\0\0c\0"), Some("aB".into()));
        assert_eq!(text(b"a\0B\0"), Some("aB".into()));
        assert_eq!(text(b"\0\0"), None);
    }

    #[test]
    fn the_mark_of_a_mirror_is_written_and_removed() {
        let folder = tempfile::tempdir().unwrap();
        let variables = Variables::of(folder.path());
        for mark in [None, Some("array a"), Some("array b"), None] {
            variables.set_sole_mark(mark).unwrap();
            assert_eq!(variables.sole_mark().as_deref(), mark);
        }
    }

    #[test]
    fn entries_have_four_digits() {
        let name = |text: &str| entry(&format!("{text}-{GLOBAL}"));
        assert_eq!(name("Boot000A"), Some(10));
        assert_eq!(name("BootFFFF"), Some(0xffff));
        for other in ["BootOrder", "Boot1", "Boot000a", "Boot00001", "BootNext", "Key0000"] {
            assert_eq!(name(other), None, "{other}");
        }
        assert_eq!(entry(&format!("Boot0001-{LOADER}")), None);
    }
}
