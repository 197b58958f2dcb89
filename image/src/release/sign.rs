//! Signs boot loader and UKI, and puts them and the keys for firmware on the ESP of a disk image.

mod esp; // the files on the ESP of a disk image
#[cfg(test)]
mod tests;

use std::path::Path;

use anyhow::{Context as _, Result, bail};
use trilith_secure_boot::{Signer, sign_program};
use trilith_types::architecture::Architecture;

use crate::cluster::KeyPair;
pub(super) use esp::Esp;

/// The folder of the UKIs on the ESP.
const SYSTEMS: &str = "EFI/Linux";
/// The folder on the ESP with keys that systemd-boot enrolls in setup mode (systemd-boot(7), "Secure Boot").
const KEYS: &str = "loader/keys/auto";
/// The configuration file of systemd-boot on the ESP.
const SETTINGS: &str = "loader/loader.conf";
/// Makes systemd-boot enroll the keys in setup mode. By default it does so only in VMs, or when a person selects it in
/// the menu (loader.conf(5)). The operator has already decided by creating these files and by putting the firmware into
/// setup mode.
const ENROLL: &str = "secure-boot-enroll force\n";

/// Prepares a key for signing.
pub(super) fn signer(pair: &KeyPair) -> Result<Signer> {
    Signer::new(pair.key.reveal(), &pair.certificate).context("cannot use a signing key")
}

/// Signs a UEFI program with all of these keys, and verifies each signature.
pub(super) fn program(bytes: Vec<u8>, keys: &[KeyPair]) -> Result<Vec<u8>> {
    let signers: Vec<Signer> = keys.iter().map(signer).collect::<Result<_>>()?;
    sign_program(bytes, &signers)
}

/// Reads the boot loader from an ESP.
pub(super) fn loader(esp: &Esp, architecture: Architecture) -> Result<Vec<u8>> {
    esp.read_file(architecture.loaders()[0])
}

/// Replaces the boot loader and the UKI on an ESP.
pub(super) fn replace_programs(
    esp: &Esp,
    architecture: Architecture,
    loader: &[u8],
    uki: &[u8],
) -> Result<()> {
    let mut systems = esp.list(SYSTEMS)?;
    systems.retain(|name| is_program(name));
    let [system] = systems.as_slice() else {
        bail!("the disk image of the build has {} UKIs instead of one", systems.len())
    };
    for path in architecture.loaders() {
        esp.write_file(path, loader)?;
    }
    esp.write_file(&format!("{SYSTEMS}/{system}"), uki)
}

/// Adds Secure Boot keys to an ESP, and makes the boot loader enroll them in setup mode. Each file is a name and its
/// content.
pub(super) fn enroll<'a>(
    esp: &Esp,
    files: impl Iterator<Item = (&'a str, &'a [u8])>,
) -> Result<()> {
    esp.make_folder(KEYS)?;
    for (name, content) in files {
        esp.write_file(&format!("{KEYS}/{name}"), content)?;
    }
    let mut settings = esp.read_file(SETTINGS)?;
    settings.extend(ENROLL.as_bytes());
    esp.write_file(SETTINGS, &settings)
}

/// Whether a file on an ESP is a UEFI program. FAT ignores the case of names.
fn is_program(path: &str) -> bool {
    Path::new(path).extension().is_some_and(|it| it.eq_ignore_ascii_case("efi"))
}
