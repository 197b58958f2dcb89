//! Observes every disk, and an existing `/var` on it. Changes nothing.

use anyhow::Result;
use trilith_lifecycle::disks::erasure::UNREADABLE;
use trilith_lifecycle::disks::{Candidate, Kept};
use trilith_lifecycle::var_disk::{Desired, Observed};

use super::Given;
use trilith_disks::block::{Device, Devices};
use trilith_disks::{candidate, state, table};

/// The context for the observation.
pub(super) struct Looking<'a> {
    /// Kernel name of the disk that the machine was booted from.
    pub(super) booted: Option<&'a str>,
    /// The disk that `/var` should be on.
    pub(super) desired: &'a Desired,
    /// The node's bundle, which is compared with the enrollment in a `/var`.
    pub(super) given: Option<&'a Given>,
}

impl Looking<'_> {
    /// Observes all disks.
    pub(super) fn observe(&self, devices: &Devices) -> Result<Observed> {
        let all = devices.all()?.into_iter();
        let disks = all.filter(|device| device.is_disk() || self.is_booted(device));
        Ok(Observed { disks: disks.map(|it| (it.name.clone(), self.disk(&it))).collect() })
    }

    fn is_booted(&self, device: &Device) -> bool {
        self.booted == Some(&device.name)
    }

    /// Observes a disk. If it cannot be read, it does not count as blank, and other disks can still be used.
    fn disk(&self, device: &Device) -> Candidate {
        let mut disk = candidate::about(device, self.is_booted(device));
        if let Err(error) = self.read(device, &mut disk) {
            eprintln!("{error:#}");
            disk.signatures.insert(UNREADABLE.into());
        }
        disk
    }

    fn read(&self, device: &Device, disk: &mut Candidate) -> Result<()> {
        if !candidate::can_be_read(disk) {
            return Ok(());
        }
        if let Some(given) = self.given.filter(|_| self.desired.asks_what_is_on(disk)) {
            disk.signatures = candidate::signatures(device)?;
            disk.traces = candidate::traces(device, &given.bundle.secrets.ceph.fsid)?;
        }
        // A disk for `/var` has a single partition.
        if device.partitions().len() != 1 {
            return Ok(());
        }
        let kept = table::read(device)?.and_then(|table| Kept::of(&table.parts));
        if let Some(mut kept) = kept {
            let device = super::device(device)?;
            let (var, edition) = self.given.map(|it| state::read(&device, &it.bundle)).unzip();
            kept.var = var;
            disk.edition = edition.unwrap_or_default();
            disk.kept = Some(kept);
        }
        Ok(())
    }
}
