//! Observes every disk, and an existing installation on it. Changes nothing.

use anyhow::{Context as _, Result};
use trilith_config::edition::Edition;
use trilith_disks::block::{Device, Devices};
use trilith_disks::mounted::{Mounted, Way};
use trilith_disks::{candidate, esp, state, table};
use trilith_lifecycle::disks::erasure::UNREADABLE;
use trilith_lifecycle::disks::{Candidate, System};
use trilith_lifecycle::install::Observed;

use super::request::Request;
use super::told;
use crate::boot_entries;

/// Observes all disks.
pub(super) fn observe(devices: &Devices, request: &Request) -> Result<Observed> {
    let all = devices.all()?.into_iter();
    let disks = all.filter(|device| device.is_disk() || device.name == request.booted);
    let disks = disks.map(|device| Ok((device.name.clone(), look(devices, &device, request)?)));
    Ok(Observed { disks: disks.collect::<Result<_>>()? })
}

/// Observes a disk. A broken disk does not prevent the installation on another one.
fn look(devices: &Devices, device: &Device, request: &Request) -> Result<Candidate> {
    let mut disk = candidate::about(device, device.name == request.booted);
    if !candidate::can_be_read(&disk) {
        return Ok(disk);
    }
    match read(devices, device, request, &mut disk) {
        Ok(()) => {}
        Err(error) if request.desired.asks_what_is_on(&disk) => return Err(error),
        Err(error) => {
            eprintln!("{error:#}");
            disk.signatures.insert(UNREADABLE.into());
        }
    }
    Ok(disk)
}

/// Reads the contents of a disk, and an existing installation.
fn read(devices: &Devices, device: &Device, request: &Request, disk: &mut Candidate) -> Result<()> {
    disk.signatures = candidate::signatures(device)?;
    disk.traces = candidate::traces(device, &request.bundle.secrets.ceph.fsid)?;
    let Some(layout) = table::layout(device)? else { return Ok(()) };
    let part = |number: u32| {
        let path = device.partition(number);
        let path =
            path.with_context(|| format!("partition {number} of {} is not there", device.name))?;
        Ok::<_, anyhow::Error>(path.display().to_string())
    };
    let entries = boot_entries::are_kept(devices, &device.name, &layout.esp.uuid);
    let device = part(layout.var.number)?;
    let (var, of_var) = state::read(&device, &request.bundle);
    // An unreadable ESP counts as empty: the step that writes to it reports the error.
    let found = on_esp(&part(layout.esp.number)?, &device).unwrap_or_default();
    let OnEsp { installed_from, edition, told } = found;
    disk.edition = edition.max(of_var);
    disk.system = Some(System { layout, installed_from, var, told, entries });
    Ok(())
}

/// The records of the installation on an ESP.
#[derive(Default)]
pub(super) struct OnEsp {
    /// The medium that the node was installed from.
    pub(super) installed_from: Option<String>,
    /// The newest edition of the bundles of such media.
    pub(super) edition: Edition,
    /// How often the firmware was told to boot the disk since it booted last.
    pub(super) told: u32,
}

/// Reads the records, given the devices of ESP and `/var`.
pub(super) fn on_esp(device: &str, var: &str) -> Result<OnEsp> {
    let esp = Mounted::esp(device, Way::Read)?;
    let found = OnEsp {
        installed_from: esp::installed_from(esp.path())?,
        edition: esp::edition(esp.path())?,
        told: told::times(esp.path(), var)?,
    };
    esp.close()?;
    Ok(found)
}
