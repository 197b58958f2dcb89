//! Boots the disk that was installed from a medium without node bundles (`trilith usb --discover`).
//! If that medium stays in the machine and the firmware boots it again, the machine would otherwise
//! wait to be found, although it is a node.

use anyhow::Result;
use trilith_disks::block::{self, Device, Devices};
use trilith_disks::{candidate, exec, table};
use trilith_lifecycle::install::ignored;

use super::look::{OnEsp, on_esp};
use super::request::{Medium, device};
use super::told;
use crate::boot_entries;

/// An installation from the booted medium.
struct Installed {
    /// Kernel name of the disk.
    disk: String,
    /// UUID of its ESP.
    uuid: String,
    /// Device of its ESP.
    esp: String,
    /// Device of its `/var`.
    var: String,
    /// How often the firmware was told to boot the disk.
    told: u32,
}

/// Boots the disk that was installed from the booted medium. Does nothing if there is none.
///
/// # Errors
/// The medium cannot be found, or the machine does not reboot.
pub fn boot_installed() -> Result<()> {
    block::settle()?;
    let devices = Devices::here();
    let Medium { boot, table, .. } = Medium::read(&devices)?;
    for disk in devices.all()?.iter().filter(|disk| disk.is_disk()) {
        if !candidate::can_be_read(&candidate::about(disk, disk.name == boot.disk)) {
            continue;
        }
        match Installed::find(disk, &table.uuid) {
            Ok(Some(installed)) => return installed.boot(&devices),
            Ok(None) => {}
            Err(error) => eprintln!("{}: {error:#}", disk.name),
        }
    }
    Ok(())
}

impl Installed {
    /// The installation on a disk, if it is from this medium.
    fn find(disk: &Device, medium: &str) -> Result<Option<Self>> {
        let Some(layout) = table::layout(disk)? else { return Ok(None) };
        let [esp, var] = [&layout.esp, &layout.var].map(|part| device(disk, part.number));
        let (esp, var) = (esp?, var?);
        let OnEsp { installed_from, told, .. } = on_esp(&esp, &var)?;
        let (disk, uuid) = (disk.name.clone(), layout.esp.uuid);
        let is_it = installed_from.as_deref() == Some(medium);
        Ok(is_it.then_some(Self { disk, uuid, esp, var, told }))
    }

    /// Reboots the machine from the disk, unless the firmware ignores the disk.
    fn boot(&self, devices: &Devices) -> Result<()> {
        let Self { disk, uuid, esp, var, told } = self;
        if let Some(why) = ignored(*told, boot_entries::are_kept(devices, disk, uuid)) {
            eprintln!("{disk}: {why}");
            return Ok(());
        }
        eprintln!("this node is installed on {disk}: the machine boots from it now");
        // Without a bundle, `network_boot_first` is unknown. The node corrects the order when it has booted.
        refused(boot_entries::ensure(disk, uuid, true));
        told::count(esp, var)?;
        refused(boot_entries::next(disk, uuid, true));
        exec::run("systemctl", &["reboot"])
    }
}

/// Reports that the firmware refuses boot entries. It may boot the disk nevertheless.
fn refused(entries: Result<()>) {
    if let Err(error) = entries {
        eprintln!("{error:#}");
    }
}
