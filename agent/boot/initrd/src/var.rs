//! Stage `var`: mounts `/var`, the only file system that is written to. On an installed disk it is a partition of that
//! disk. After a boot from a medium or the network it is on the disk that the node's bundle names for it, if any, and
//! otherwise in memory, so that the boot changes no existing data.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use nix::mount::{MsFlags, mount};
use trilith_disks::block::{Devices, News};
use trilith_disks::encrypted::{self, Content};
use trilith_disks::{booted, exec, raid};
use trilith_lifecycle::boot::{self, Boot, FOLDER, MIRROR_TYPE, Partition, VAR_TYPE};
use trilith_lifecycle::mirror::WANTED;

use crate::{mirror, var_disk};

/// Mount point of `/var` before the root becomes `/`.
const HERE: &str = "/sysroot/var";

/// Drop-in for the root's own mount unit, with the `/var` of this boot.
const UNIT: &str = "/run/systemd/system/var.mount.d/50-trilith.conf";

/// The sealed key of `/var`, which the boot loader has read from the ESP (systemd-stub(7)).
const SEALED: &str = "/.extra/global_credentials/trilith-var.cred";

/// How long the partition of an installed disk may take to appear. The disk itself is there already.
const PATIENCE: Duration = Duration::from_secs(90);

/// Mount flags of every `/var`.
const FLAGS: MsFlags = MsFlags::MS_NOATIME.union(MsFlags::MS_NODEV).union(MsFlags::MS_NOSUID);

/// Runs the stage.
pub fn run() -> Result<()> {
    let folder = Path::new(FOLDER);
    let boot = booted::record()?;
    if folder.join(boot::LIVE).exists() {
        return live(&boot, folder);
    }
    let var = find(&boot)?;
    let partition = format!("/dev/{}", var.name);
    let here = Path::new(HERE);
    let mut inner = if var.kind == MIRROR_TYPE {
        mirror::assemble(&var)?;
        open(raid::ARRAY)?
    } else {
        open(&partition)?
    };
    if var.kind != MIRROR_TYPE && here.join(WANTED).exists() {
        inner = if mirror::convert(&var, inner, here)? {
            fs::write(folder.join(boot::MIRRORED), "").context("cannot record the mirror")?;
            open(raid::ARRAY)?
        } else {
            open(&partition)?
        };
    }
    tell(&if inner == partition { on_disk(&var.uuid) } else { format!("What={inner}\n") })
}

/// Mounts the `/var` on a partition or an array. Returns the device with the file system.
fn open(device: &str) -> Result<&str> {
    let inner = if decrypt(device)? { encrypted::OPEN } else { device };
    mount_disk(inner, Path::new(HERE)).map(|()| inner)
}

/// Opens a `/var` that is or should be encrypted. Returns `false` if it has stayed plain: the node boots then.
fn decrypt(device: &str) -> Result<bool> {
    if Path::new(SEALED).exists() {
        match exec::run("unshare", &["--mount", "/usr/lib/trilith/open-var", device, SEALED]) {
            Ok(()) => return Ok(true),
            Err(error) => eprintln!("{error:#}"),
        }
    }
    if encrypted::content(device)? != Content::Plain {
        bail!(
            "the TPM does not open the encrypted /var: boot this node from a new medium of `trilith usb`, which has its recovery key"
        );
    }
    Ok(false)
}

/// Provides `/var` after a boot from a medium or the network, which leaves the boot disk unchanged.
fn live(boot: &Boot, folder: &Path) -> Result<()> {
    let (outcome, uuid) = var_disk::run(boot, Path::new(HERE));
    // The unit's standard error is the console.
    eprintln!("{}", outcome.text(boot.fetched));
    let put = |name: &str, text: &str| {
        let path = folder.join(name);
        fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
    };
    put(boot::KEEP, &outcome.yaml()?)?;
    leave_the_esp_alone()?;
    if let Some(uuid) = uuid {
        return tell(&on_disk(&uuid));
    }
    put(boot::RAM, "")?;
    mount(Some("var"), HERE, Some("tmpfs"), FLAGS, Some("mode=0755,size=50%"))
        .context("cannot mount /var in memory")?;
    tell("What=var\nType=tmpfs\n")
}

/// Checks the file system on a partition and mounts it as `/var`.
pub(crate) fn mount_disk(device: &str, here: &Path) -> Result<()> {
    exec::run("/usr/lib/systemd/systemd-fsck", &[device])?;
    mount(Some(device), here, Some("ext4"), FLAGS, None::<&str>)
        .with_context(|| format!("cannot mount {device} as /var"))
}

fn on_disk(uuid: &str) -> String {
    format!("What=/dev/disk/by-partuuid/{uuid}\n")
}

/// Masks the units of the root that would check, mount or write to the ESP of a medium.
fn leave_the_esp_alone() -> Result<()> {
    let units = Path::new("/run/systemd/system");
    let failed = || format!("cannot write into {}", units.display());
    fs::create_dir_all(units).with_context(failed)?;
    for unit in ["boot.automount", "boot.mount", "efi.automount", "efi.mount"] {
        symlink("/dev/null", units.join(unit)).with_context(failed)?;
    }
    Ok(())
}

/// Waits until the `/var` partition is there: it may just have been created.
///
/// # Errors
/// The partition does not appear in time.
fn find(boot: &Boot) -> Result<Partition> {
    let devices = Devices::here();
    let news = News::listen(&devices)?;
    let end = Instant::now() + PATIENCE;
    loop {
        let mut all = devices.partitions()?.into_iter();
        if let Some(var) = all
            .find(|it| it.disk == boot.disk && [VAR_TYPE, MIRROR_TYPE].contains(&it.kind.as_str()))
        {
            return Ok(var);
        }
        if !news.wait_until(end)? {
            bail!("no /var partition appeared on {}", boot.disk);
        }
    }
}

/// Writes the drop-in for the root's mount unit. It names the device, because two disks may have a partition with the
/// same label.
fn tell(what: &str) -> Result<()> {
    let failed = || format!("cannot write {UNIT}");
    if let Some(folder) = Path::new(UNIT).parent() {
        fs::create_dir_all(folder).with_context(failed)?;
    }
    fs::write(UNIT, format!("[Mount]\n{what}")).with_context(failed)
}
