//! Checks whether the firmware would start a program, by the signatures in the program's file and the firmware's lists.

use std::path::Path;

use anyhow::{Context as _, Result};
use trilith_disks::efi::Variables;
use trilith_disks::esp;
use trilith_lifecycle::efi::GLOBAL;
use trilith_lifecycle::efi::signatures::{Database, VENDOR};

/// The firmware's lists of accepted (`db`) and refused (`dbx`) keys and programs.
#[derive(Debug)]
pub(crate) struct Lists {
    db: Database,
    dbx: Database,
}

impl Lists {
    /// Reads the lists. `None`: Secure Boot is off, and the firmware starts every program.
    pub(crate) fn read(variables: &Variables) -> Result<Option<Self>> {
        let on = variables.read("SecureBoot", GLOBAL)?.is_some_and(|value| value == [1]);
        if !on {
            return Ok(None);
        }
        let database = |name: &str| -> Result<Database> {
            let value = variables.read(name, VENDOR)?.unwrap_or_default();
            Database::read(&value).with_context(|| format!("cannot read the firmware's {name}"))
        };
        Ok(Some(Self { db: database("db")?, dbx: database("dbx")? }))
    }

    /// Checks a program against the lists.
    ///
    /// # Errors
    /// The reason why the firmware would refuse the program.
    pub(crate) fn check(&self, program: &Path) -> Result<()> {
        trilith_secure_boot::check(program, &self.db, &self.dbx)
    }
}

/// Removes from the ESP the Secure Boot keys that the boot loader enrolls in firmware in setup mode, if such firmware
/// would then refuse this boot loader. Without these keys, a node whose firmware has lost its own boots without Secure
/// Boot. With them it would not boot at all.
pub(crate) fn drop_outdated_keys(esp: &Path, loader: &Path) -> Result<()> {
    let Some(update) = esp::db_update(esp)? else { return Ok(()) };
    let db = Database::read_update(&update).context("cannot read the ESP's keys for firmware")?;
    if let Err(error) = trilith_secure_boot::check(loader, &db, &Database::default()) {
        eprintln!(
            "removing the Secure Boot keys from the ESP, because firmware with them would refuse the boot loader: \
             {error:#}"
        );
        esp::remove_keys(esp)?;
    }
    Ok(())
}

/// Checks a program of the next release, if Secure Boot is on. `what` is the name of the program in the error.
///
/// # Errors
/// The reason why the firmware would refuse the program.
pub(crate) fn check(variables: &Variables, program: &Path, what: &str) -> Result<()> {
    let Some(lists) = Lists::read(variables)? else { return Ok(()) };
    let refused =
        || format!("Secure Boot is on, and the firmware would not start the release's {what}");
    lists.check(program).with_context(refused)
}
