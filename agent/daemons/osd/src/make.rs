//! Creates an OSD on a disk.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context as _, Result};
use nix::unistd::{User, chown};
use trilith_disks::block::Device;
use trilith_disks::exec;
use trilith_node::ceph::osds::activation::Making;

use crate::activate::Place;
use crate::encryption::{Keys, Role};
use crate::{ceph, partitions};

/// Ceph's user and group.
pub(crate) const CEPH: &str = "ceph";

/// Erases a disk or a partition. Fails before the first write if any part of it is mounted, mapped or in an array.
pub(crate) fn erase(device: &str) -> Result<()> {
    trilith_disks::erase::all(&Device::at(Path::new(device))?)
}

/// A random UUID.
pub(crate) fn random_uuid() -> Result<String> {
    Ok(fs::read_to_string("/proc/sys/kernel/random/uuid")?.trim().to_owned())
}

/// Creates an OSD on an erased disk or partition.
pub(crate) fn make(Place { request, device, here, .. }: &Place, making: &Making) -> Result<()> {
    ceph::join(None)?;
    for number in &making.forget {
        ceph::forget(*number)?;
    }
    let uuid = making.uuid.clone().map_or_else(random_uuid, Ok)?;
    let mut db = request.db_size.map(|_| partitions::add_metadata(request, &uuid)).transpose()?;
    let (key, keys) = (ceph::new_key()?, request.encrypted.then(Keys::new).transpose()?);
    let class = request.class.map(|class| class.to_string());
    let number = ceph::register(&uuid, &key, class.as_deref(), keys.as_ref())?.to_string();
    eprintln!("creating OSD {number} on {device}");
    let mut block = device.clone();
    if let Some(keys) = &keys {
        block = keys.format(device, &uuid, Role::Data)?;
        db = db.map(|db| keys.format(&db, &uuid, Role::Metadata)).transpose()?;
    }
    let folder = here.join("new");
    remove(&folder)?;
    fs::create_dir(&folder).context("cannot create a folder for the new OSD")?;
    give_to_ceph(&folder)?;
    for (device, file) in db.iter().map(|db| (db, "block.db")).chain([(&block, "block")]) {
        symlink(device, folder.join(file))?;
        give_to_ceph(Path::new(device))?;
    }
    let data = folder.to_str().context("the folder's path is not UTF-8")?;
    let what = ["--mkfs", "--id", &number, "--osd-uuid", &uuid, "--osd-objectstore", "bluestore"];
    let how = ["--osd-data", data, "--keyfile", "-", "--no-mon-config"];
    let user = ["--setuser", CEPH, "--setgroup", CEPH];
    exec::tell("ceph-osd", &[&what[..], &how, &user].concat(), &key)?;
    remove(&folder)?;
    if db.is_some() {
        mark(&block, "trilith_db")?;
    }
    mark(&block, MADE)?;
    keys.map_or(Ok(()), |keys| keys.store(device))
}

/// The key in the label of an OSD that is completely created.
pub(crate) const MADE: &str = "trilith_made";

/// Sets a key in the label of an OSD.
pub(crate) fn mark(device: &str, key: &str) -> Result<()> {
    let mark = ["set-label-key", "--dev", device, "--key", key, "--value", "yes"];
    exec::run("ceph-bluestore-tool", &mark)
}

/// Makes Ceph's user the owner of a device or a folder.
pub(crate) fn give_to_ceph(path: &Path) -> Result<()> {
    let user = ceph_user()?;
    chown(path, Some(user.uid), Some(user.gid))
        .with_context(|| format!("cannot change the owner of {}", path.display()))
}

/// Ceph's user.
pub(crate) fn ceph_user() -> Result<User> {
    User::from_name(CEPH).context("cannot look up users")?.context("there is no user ceph")
}

fn remove(folder: &Path) -> Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot remove {}", folder.display()))
        }
        _ => Ok(()),
    }
}
