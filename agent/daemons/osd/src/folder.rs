//! Prepares the data folder of an OSD. It is a tmpfs, so that nothing remains from an earlier boot.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, AtFlags, OFlag, OpenHow, ResolveFlag, openat2};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::stat::{Mode, mkdirat};
use nix::unistd::{UnlinkatFlags, User, fchownat, symlinkat, unlinkat};
use trilith_disks::exec;
use trilith_node::ceph::osds::ACTIVE;

use crate::make::{CEPH, ceph_user, give_to_ceph};

/// Fills the data folder of an OSD from its disk. `name` is a path that can lead only to this disk. The file `ready` is
/// written last, and the agent starts the OSD once it exists.
pub(crate) fn fill(number: u32, name: &str, db: Option<&str>) -> Result<()> {
    let path = format!("{ACTIVE}/ceph-{number}");
    let user = ceph_user()?;
    let folder = folder(Path::new(ACTIVE), &format!("ceph-{number}"), &user)
        .with_context(|| format!("cannot prepare {path}"))?;
    for (file, device) in [("block", Some(name)), ("block.db", db)] {
        link(&folder, file, device, &user).with_context(|| format!("cannot make {path}/{file}"))?;
        device.map(Path::new).map(give_to_ceph).transpose()?;
    }
    let (uid, gid) = (format!("--reuid={CEPH}"), format!("--regid={CEPH}"));
    let as_user = [uid.as_str(), &gid, "--clear-groups"];
    let prime = ["ceph-bluestore-tool", "prime-osd-dir", "--dev", name, "--path", &path];
    exec::run("setpriv", &[&as_user[..], &prime, &["--no-mon-config"]].concat())
}

/// The numbers of the OSDs that have a data folder.
pub(crate) fn numbers() -> BTreeSet<u32> {
    let folders = fs::read_dir(ACTIVE).into_iter().flatten().flatten();
    folders.filter_map(|it| it.file_name().to_str()?.strip_prefix("ceph-")?.parse().ok()).collect()
}

/// The UUID of the OSD whose data folder has this number.
pub(crate) fn uuid(number: u32) -> Option<String> {
    Some(fs::read_to_string(format!("{ACTIVE}/ceph-{number}/fsid")).ok()?.trim().to_owned())
}

/// Stops an OSD, and removes its data folder. The agent does not start an OSD without the file `ready`.
pub(crate) fn remove(number: u32) -> Result<()> {
    let (name, unit) = (format!("ceph-{number}"), format!("ceph-osd@{number}.service"));
    match unlinkat(
        folder(Path::new(ACTIVE), &name, &ceph_user()?)?,
        "ready",
        UnlinkatFlags::NoRemoveDir,
    ) {
        Ok(()) | Err(Errno::ENOENT) => {}
        Err(error) => return Err(error.into()),
    }
    exec::run("systemctl", &["stop", &unit])?;
    exec::answer("systemctl", &["reset-failed", &unit])?;
    let path = Path::new(ACTIVE).join(name);
    umount2(&path, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW)?;
    fs::remove_dir(&path).with_context(|| format!("cannot remove {}", path.display()))
}

/// Creates, mounts and opens a folder. The user `ceph` owns the parent folder and could replace the folder by a
/// symbolic link, so no links are followed.
fn folder(above: &Path, name: &str, user: &User) -> Result<OwnedFd> {
    let how = OpenHow::new()
        .flags(OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_NO_SYMLINKS);
    let above = openat2(AT_FDCWD, above, how)?;
    match mkdirat(&above, name, Mode::from_bits_truncate(0o755)) {
        Ok(()) | Err(Errno::EEXIST) => {}
        Err(error) => return Err(error.into()),
    }
    let folder = openat2(&above, name, how)?;
    if file_system(&folder)? != file_system(&above)? {
        return Ok(folder);
    }
    let options = format!("mode=0750,uid={},gid={}", user.uid, user.gid);
    let flags = MsFlags::MS_NODEV | MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC;
    let place = format!("/proc/self/fd/{}", folder.as_raw_fd());
    mount(Some("osd"), &*place, Some("tmpfs"), flags, Some(&*options)).context("cannot mount")?;
    Ok(openat2(&above, name, how)?)
}

/// Returns the device number of a folder's file system.
fn file_system(folder: &OwnedFd) -> io::Result<u64> {
    Ok(File::from(folder.try_clone()?).metadata()?.dev())
}

/// Replaces or removes the link to a device of the OSD.
fn link(folder: &OwnedFd, file: &str, device: Option<&str>, user: &User) -> nix::Result<()> {
    match unlinkat(folder.as_fd(), file, UnlinkatFlags::NoRemoveDir) {
        Ok(()) | Err(Errno::ENOENT) => {}
        Err(error) => return Err(error),
    }
    let Some(device) = device else { return Ok(()) };
    symlinkat(device, folder.as_fd(), file)?;
    let flags = AtFlags::AT_SYMLINK_NOFOLLOW;
    fchownat(folder.as_fd(), file, Some(user.uid), Some(user.gid), flags)
}
