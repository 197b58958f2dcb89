//! The agent's request for an installation, and the release on the medium that was booted.

use std::fs;
use std::path::Path;
use std::time::UNIX_EPOCH;

use anyhow::{Context as _, Result};
use trilith_config::bundle::Bundle;
use trilith_lifecycle::boot::Boot;
use trilith_lifecycle::install::{Desired, FOLDER, REQUEST};
use trilith_lifecycle::slots::{ESP, Release};
use trilith_types::names::RootHash;

use trilith_disks::block::{Device, Devices};
use trilith_disks::booted;
use trilith_disks::table::{self, Table};

/// A request, with everything that the installation needs.
pub(super) struct Request {
    /// The installation that is requested.
    pub(super) desired: Desired,
    /// The node's bundle.
    pub(super) bundle: Bundle,
    /// The bundle as text.
    pub(super) text: String,
    /// Kernel name of the disk that was booted.
    pub(super) booted: String,
    /// Root hash of the release.
    pub(super) hash: RootHash,
    /// Device of the release's root.
    pub(super) root: String,
    /// Device of the root's hash tree.
    pub(super) tree: String,
    /// Device of the medium's ESP.
    pub(super) esp: String,
}

impl Request {
    /// The text of the present request. The agent removes it if a later bundle has no system disk.
    pub(super) fn present() -> Option<String> {
        let path = Path::new(FOLDER).join(REQUEST);
        // `read` reports why a file is unreadable.
        path.exists().then(|| fs::read_to_string(&path).unwrap_or_default())
    }

    /// Whether the agent has neither replaced nor removed this request.
    pub(super) fn is_current(&self) -> bool {
        fs::read_to_string(Path::new(FOLDER).join(REQUEST)).is_ok_and(|text| text == self.text)
    }

    /// Reads the request.
    pub(super) fn read(devices: &Devices) -> Result<Self> {
        let path = Path::new(FOLDER).join(REQUEST);
        let text = fs::read_to_string(&path).with_context(|| {
            format!("cannot read the installation request in {}", path.display())
        })?;
        let bundle =
            Bundle::parse(&text).context("the installation request is not a node bundle")?;
        let hash = booted::root()?;
        let Medium { boot, disk, table } = Medium::read(devices)?;
        let label = table.parts.iter().find(|part| part.uuid == hash.data());
        let label =
            label.context("the medium has no partition with the running root")?.label.clone();
        let release = Release { label, data: hash.data(), tree: hash.tree() };
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let desired = Desired::of(&bundle, release, table.uuid.clone(), now);
        let esp = table.parts.iter().find(|part| part.kind == ESP);
        let esp = esp.context("the medium has no EFI system partition")?.number;
        Ok(Self {
            desired: desired.context("the node is diskless")?,
            bundle,
            text,
            hash,
            root: format!("/dev/{}", boot.data),
            tree: format!("/dev/{}", boot.hash),
            esp: device(&disk, esp)?,
            booted: boot.disk,
        })
    }
}

/// The medium that was booted.
pub(super) struct Medium {
    /// The initrd's record of this boot.
    pub(super) boot: Boot,
    /// Its disk.
    pub(super) disk: Device,
    /// The partition table.
    pub(super) table: Table,
}

impl Medium {
    /// Finds the medium.
    pub(super) fn read(devices: &Devices) -> Result<Self> {
        let boot = booted::record()?;
        let disk = devices.named(&boot.disk)?;
        let table =
            table::read(&disk)?.with_context(|| format!("{} has no partition table", boot.disk))?;
        Ok(Self { boot, disk, table })
    }
}

/// The path of the partition with this number.
pub(crate) fn device(disk: &Device, number: u32) -> Result<String> {
    let device = disk.partition(number);
    let device =
        device.with_context(|| format!("partition {number} of {} is not there", disk.name))?;
    Ok(device.display().to_string())
}
