//! Creates, finds and frees the partitions of OSDs and their metadata, as [`layout`] decides.

use std::fmt;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, ensure};
use nix::sys::stat::{Mode, SFlag, makedev, mknod};
use trilith_disks::block::Device;
use trilith_disks::exec;
use trilith_disks::table::areas;
use trilith_lifecycle::boot::VAR_TYPE;
use trilith_lifecycle::slots::OSD;
use trilith_node::ceph::osds::activation::Known;
use trilith_node::ceph::osds::layout::{self, Area, FREE, Fast, Room};
use trilith_node::ceph::osds::{FOLDER, Request};

use crate::{ceph, delete, disk, encryption, make};

/// No disk can take the metadata of a new OSD, with the reason for each.
#[derive(Debug)]
pub(crate) struct NoRoom(Vec<String>);

impl fmt::Display for NoRoom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no disk that matches `db` has space for its metadata")?;
        self.0.iter().try_for_each(|reason| write!(f, "; {reason}"))
    }
}

impl std::error::Error for NoRoom {}

/// The partitions of a disk for OSDs of this cluster.
pub(crate) fn of_osds(disk: &Device, cluster: &str) -> Result<Vec<Area>> {
    Ok(areas::read(disk)?.into_iter().filter(|it| it.is_data_of(cluster)).collect())
}

/// Divides the blank disk of a request, or returns why it is unfit.
pub(crate) fn divide(request: &Request) -> Result<Result<(), String>> {
    let disk = Device::at(Path::new(&request.device))?;
    let uuids = (0..request.per_disk).map(|_| make::random_uuid()).collect::<Result<Vec<_>>>()?;
    match layout::divide(&request.cluster, disk.about().size, &uuids) {
        Ok(areas) => write(&disk, &areas).map(Ok),
        Err(reason) => Ok(Err(reason)),
    }
}

/// Keeps the other units from changing the disks for metadata, until the file is closed.
fn lock() -> Result<File> {
    let file = File::create(Path::new(FOLDER).join("lock"))?;
    file.lock()?;
    Ok(file)
}

/// Creates the partition for the metadata of a new OSD, and returns its path.
pub(crate) fn add_metadata(request: &Request, uuid: &str) -> Result<String> {
    let (_lock, map) = (lock()?, ceph::map()?);
    let (mut rooms, mut reasons) = (Vec::new(), Vec::new());
    for (path, overwrite) in &request.db_disks {
        let room = Device::at(Path::new(path)).and_then(|disk| {
            let (areas, content) =
                (areas::read(&disk)?, disk::content(&disk.path().to_string_lossy())?);
            let fast = Fast { size: disk.about().size, areas, content, overwrite: *overwrite };
            Ok((fast.room(request, uuid, &map).map_err(|reason| anyhow!(reason))?, disk))
        });
        match room {
            Ok(room) => rooms.push(room),
            Err(error) => reasons.push(format!("{path}: {error:#}")),
        }
    }
    let (Room { erase, areas, .. }, disk) =
        rooms.into_iter().min_by_key(|(room, _)| room.rank).ok_or(NoRoom(reasons))?;
    if erase {
        make::erase(&disk.path().to_string_lossy())?;
    }
    write(&disk, &areas)?;
    let area =
        areas.iter().find(|it| it.is_metadata_of(uuid)).context("the new partition is missing")?;
    let device = device(&disk, area)?;
    make::erase(&device).map(|()| device)
}

/// Finds the metadata of an OSD. The rule may have changed since, so all other disks are searched after its own.
pub(crate) fn metadata_of(request: &Request, uuid: &str) -> Option<(Device, Area)> {
    let all = fs::read_dir("/sys/block").into_iter().flatten().flatten();
    let all = all.map(|entry| Path::new("/dev").join(entry.file_name()));
    request.db_disks.keys().map(Into::into).chain(all).find_map(|path| {
        let disk = Device::at(&path).ok()?;
        let area = areas::read(&disk).ok()?.into_iter().find(|it| it.is_metadata_of(uuid))?;
        Some((disk, area))
    })
}

/// Frees the space of a purged OSD's metadata on a disk.
pub(crate) fn free(disk: &Device, uuid: &str) -> Result<()> {
    let _lock = lock()?;
    let mut areas = areas::read(disk)?;
    let Some(Area { part, .. }) = areas.iter_mut().find(|it| it.is_metadata_of(uuid)) else {
        return Ok(());
    };
    (part.kind, part.uuid) = (FREE.into(), make::random_uuid()?);
    write(disk, &areas)
}

/// Erases a disk that has no OSD of this map; of a system disk, only the partition for the OSD.
pub(crate) fn erase(disk: &Device, map: &[Known]) -> Result<()> {
    let (areas, whole) = (areas::read(disk)?, disk.path().display().to_string());
    let parts = areas.iter().filter(|it| it.part.kind == OSD).map(|it| device(disk, it));
    let mut devices = parts.collect::<Result<Vec<_>>>()?;
    devices.extend(areas.iter().all(|it| it.part.kind != VAR_TYPE).then_some(whole));
    let mut uuids: Vec<_> = areas.into_iter().map(|it| it.part.uuid).collect();
    for device in &devices {
        uuids.extend(disk::of_partition(device)?.uuids);
    }
    for Known { number, uuid, .. } in map {
        ensure!(
            !uuids.contains(uuid),
            "it is not erased, because it has OSD {number}: `ceph osd purge {number}` gives up its data"
        );
    }
    uuids.iter().try_for_each(|uuid| encryption::close(uuid))?;
    devices.iter().try_for_each(|device| make::erase(device))?;
    drop_stale(disk)
}

fn write(disk: &Device, areas: &[Area]) -> Result<()> {
    areas::write(disk, areas)?;
    drop_stale(disk)
}

/// Waits for udev, which reads a disk again after each write. A container has no udev.
fn settle() -> Result<()> {
    exec::answer("udevadm", &["settle", "--timeout=60"]).map(drop)
}

/// Reads a file about one of the kernel's partitions.
fn about(disk: &Device, partition: &Path, file: &str) -> Option<String> {
    disk.file(&format!("{}/{file}", partition.file_name()?.display()))
}

/// Removes the kernel's partitions that the table does not have. The kernel reads no table of a disk that is in use.
fn drop_stale(disk: &Device) -> Result<()> {
    settle()?;
    let areas = areas::read(disk)?;
    for (number, path) in disk.partitions() {
        let bytes = |file| Some(about(disk, &path, file)?.parse::<u64>().ok()? * 512);
        let (start, size) =
            bytes("start").zip(bytes("size")).context("the partitions are changing")?;
        if !areas.iter().any(|it| it.part.number == number && it.bytes == (start..start + size)) {
            partx("--delete", disk, number)?;
        }
    }
    Ok(())
}

fn partx(verb: &str, disk: &Device, number: u32) -> Result<()> {
    exec::run("partx", &[verb, "--nr", &number.to_string(), &disk.path().to_string_lossy()])?;
    settle()
}

/// Makes a partition available, and returns its path: a persistent one, if udev has created it.
pub(crate) fn device(disk: &Device, Area { part, .. }: &Area) -> Result<String> {
    drop_stale(disk)?;
    if disk.partition(part.number).is_none() {
        partx("--add", disk, part.number)?;
    }
    let missing = || format!("the kernel does not show partition {} of {}", part.number, disk.name);
    let path = disk.partition(part.number).with_context(missing)?;
    let numbers = about(disk, &path, "dev").with_context(missing)?;
    let (major, minor) = numbers.split_once(':').with_context(missing)?;
    let number = makedev(major.parse()?, minor.parse()?);
    // In a container, the kernel creates no device files.
    if !fs::metadata(&path).is_ok_and(|file| file.rdev() == number) {
        delete(&path)?;
        mknod(&path, SFlag::S_IFBLK, Mode::S_IRUSR | Mode::S_IWUSR, number)?;
    }
    let link = format!("/dev/disk/by-partuuid/{}", part.uuid);
    Ok(if fs::canonicalize(&link).is_ok_and(|it| it == path) {
        link
    } else {
        path.display().to_string()
    })
}
