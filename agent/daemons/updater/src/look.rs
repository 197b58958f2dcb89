//! Reads the state of the machine: the boot disk, its slots, and the content of its ESP. Nothing is changed.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use trilith_disks::block::{Device, Devices};
use trilith_disks::efi::Variables;
use trilith_disks::mounted::{self, Mounted, Way};
use trilith_disks::{booted, esp, slot, table};
use trilith_lifecycle::slots::Layout;
use trilith_lifecycle::update::{Disk, DiskFormat, Esp, Observed};
use trilith_lifecycle::{boot, health_check};
use trilith_node::services::owned::ceph::NODE_KEY;
use trilith_node::var_space::FREE;
use trilith_types::status::trial::FailedList;

use crate::firmware::Lists;
use crate::memory::{FOLDER, Memory};

/// The unit of `st_blocks` on every file system (stat(3type)).
const BLOCK: u64 = 512;

/// This machine.
pub(crate) struct Machine {
    devices: Devices,
    /// The mount point of the ESP, if it is already mounted.
    esp: Option<PathBuf>,
}

impl Machine {
    pub(crate) fn new(esp: Option<PathBuf>) -> Self {
        Self { devices: Devices::here(), esp }
    }

    /// Reads everything except the source's offer and the progress of the request.
    pub(crate) fn observe(&self) -> Result<Observed> {
        let disk = match self.disk()? {
            Some(disk) => self.installed(&disk)?,
            None => None,
        };
        let begun = Memory::read(Path::new(FOLDER))?.map(|memory| memory.root_hash);
        let (running, failed, proven) = (booted::root().ok(), failed()?, booted::is_proven());
        let room = Some(room(Path::new(FOLDER))?);
        let disk_formats = disk_formats(Path::new("/"));
        Ok(Observed {
            disk,
            running,
            room,
            begun,
            failed,
            proven,
            disk_formats,
            ..Observed::default()
        })
    }

    /// Returns the boot disk. `None`: the machine was booted from removable media or the network.
    pub(crate) fn disk(&self) -> Result<Option<Device>> {
        let boot = booted::record()?;
        if boot.leaves_no_trace() { Ok(None) } else { self.devices.named(&boot.disk).map(Some) }
    }

    fn installed(&self, disk: &Device) -> Result<Option<Disk>> {
        let Some(layout) = table::layout(disk)? else { return Ok(None) };
        let size = |number: u32| slot::size(&device(disk, number)?.display().to_string());
        let room = |at: usize| {
            let (root, tree) = &layout.slots[at];
            Ok::<_, anyhow::Error>((size(root.number)?, size(tree.number)?))
        };
        let room = [room(0)?, room(1)?];
        // If the firmware's lists cannot be read, assume that it accepts the boot loaders: it has started one of them.
        let lists = Lists::read(&Variables::here()).unwrap_or_default();
        let refused =
            |program: &Path| lists.as_ref().is_some_and(|lists| lists.check(program).is_err());
        let esp = self.on_esp(disk, &layout, Way::Read, |esp| {
            let (free, systems) = (mounted::free(esp)?, esp::systems(esp)?);
            Ok(Esp { free, systems, loaders: esp::loaders(esp, refused)? })
        })?;
        Ok(Some(Disk { layout, room, esp }))
    }

    /// Runs a function on the mounted ESP.
    pub(crate) fn on_esp<T>(
        &self,
        disk: &Device,
        layout: &Layout,
        way: Way,
        work: impl FnOnce(&Path) -> Result<T>,
    ) -> Result<T> {
        if let Some(folder) = &self.esp {
            return work(folder);
        }
        let device = device(disk, layout.esp.number)?;
        let esp = Mounted::esp(device.to_str().context("the device's path is not UTF-8")?, way)?;
        let done = work(esp.path())?;
        esp.close()?;
        Ok(done)
    }
}

/// Returns the device of a partition.
pub(crate) fn device(disk: &Device, number: u32) -> Result<PathBuf> {
    let device = disk.partition(number);
    device.with_context(|| format!("partition {number} of {} does not exist", disk.name))
}

/// Returns the number of bytes that a download into a folder may use: the free space and the present files, which are
/// overwritten, but not the reserve for the services of the node.
fn room(folder: &Path) -> Result<u64> {
    let kept = FREE.of(mounted::size(folder)?);
    Ok(mounted::free(folder)?.saturating_sub(kept) + taken(folder)?)
}

/// Returns the number of bytes that the files of a folder occupy. Holes do not count.
fn taken(folder: &Path) -> Result<u64> {
    let mut taken = 0;
    let entries = fs::read_dir(folder);
    for entry in entries.with_context(|| format!("cannot list {}", folder.display()))? {
        taken += entry.and_then(|entry| entry.metadata())?.blocks() * BLOCK;
    }
    Ok(taken)
}

/// Finds the formats of the disks that earlier releases cannot open, in the system below `root`. An OSD counts as soon as the
/// node has its key, because it gets that key within minutes.
fn disk_formats(root: &Path) -> Vec<DiskFormat> {
    let at = |path: &str| root.join(path.trim_start_matches('/'));
    let devices = fs::read_dir(at("/dev/mapper")).into_iter().flatten().flatten();
    let names: Vec<String> = devices.map(|it| it.file_name().display().to_string()).collect();
    let has_encrypted_osds = names.iter().any(|it| it.starts_with("trilith-osd-"));
    let all = [
        (DiskFormat::EncryptedVar, names.iter().any(|it| it == "trilith-var")),
        (DiskFormat::MirroredVar, at(boot::FOLDER).join(boot::MIRRORED).exists()),
        (DiskFormat::OsdKeys, has_encrypted_osds && at(NODE_KEY).exists()),
    ];
    all.into_iter().filter_map(|(format, is_used)| is_used.then_some(format)).collect()
}

/// Reads the releases that have failed their health check.
fn failed() -> Result<FailedList> {
    let path = Path::new(health_check::FOLDER).join(health_check::FAILED);
    match fs::read_to_string(&path) {
        Ok(text) => {
            FailedList::parse(&text).with_context(|| format!("cannot parse {}", path.display()))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(FailedList::default()),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt as _;

    use super::*;

    #[test]
    fn encrypted_osds_need_a_newer_release_once_the_node_has_its_key() {
        let root = tempfile::tempdir().unwrap();
        let with = |path: &str| {
            let path = root.path().join(path.trim_start_matches('/'));
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
            disk_formats(root.path())
        };
        assert_eq!(with("/dev/mapper/trilith-osd-1"), []);
        assert_eq!(with(NODE_KEY), [DiskFormat::OsdKeys]);
    }

    #[test]
    fn partial_downloads_count_as_free_space_without_their_holes() {
        const MIB: usize = 1 << 20;
        let folder = tempfile::tempdir().unwrap();
        let file = fs::File::create(folder.path().join("uki")).unwrap();
        file.set_len(1 << 40).unwrap();
        assert!(taken(folder.path()).unwrap() < MIB as u64);
        file.write_all_at(&vec![1; MIB], 1 << 30).unwrap();
        file.sync_all().unwrap();
        let taken = taken(folder.path()).unwrap();
        assert!((MIB..2 * MIB).contains(&usize::try_from(taken).unwrap()), "{taken}");
        assert!(room(folder.path()).unwrap() >= taken);
    }
}
