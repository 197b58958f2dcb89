//! Stage `root`: finds the disk that was booted, records it for the later stages and the agent, copies the bundles of a
//! medium into memory, and opens the root with its root hash.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use trilith_disks::block::{Device, Devices, News};
use trilith_disks::{booted, efi, exec};
use trilith_lifecycle::boot::{self, Boot, FOLDER, Loader, MIRROR_TYPE, Partition};
use trilith_types::names::RootHash;
use trilith_types::yaml;

use crate::bundles;

/// Label of the ISO 9660 file system on an optical boot medium.
const DISC: &str = "TRILITH";

/// Runs the stage.
pub fn run() -> Result<()> {
    // An external command line replaces that of the UKI when Secure Boot is off. Without a root hash the boot fails.
    let hash = booted::root()?;
    let boot = match fs::read_to_string(Path::new(FOLDER).join(boot::FETCHED)) {
        Ok(disk) => find(|partitions, _| Ok(boot::find_fetched(&hash, &disk, partitions)))?,
        Err(_) => find_booted(&hash)?,
    };
    tell(&boot)?;
    let device = |name: &str| format!("/dev/{name}");
    let (data, tree) = (device(&boot.data), device(&boot.hash));
    let options = "panic-on-corruption";
    let arguments = ["attach", "root", &data, &tree, &hash.to_string(), options];
    exec::run("/usr/lib/systemd/systemd-veritysetup", &arguments)
}

/// Finds the disk that the boot loader was started from.
fn find_booted(hash: &RootHash) -> Result<Boot> {
    let loader = efi::loader();
    let mut discs = BTreeSet::new();
    eprintln!("the loader was started from {loader}");
    find(|partitions, devices| {
        if !matches!(loader, Loader::Partition(_)) {
            open_discs(&devices.all()?, &mut discs)?;
        }
        let found = boot::find(hash, &loader, partitions);
        // A lost /var must not be replaced with an empty one: the timeout of the unit ends the boot.
        let lacks_var = |boot: &Boot| boot::lacks_var(&boot.disk, partitions);
        if let Some(boot) = found.as_ref().filter(|boot| lacks_var(boot)) {
            eprintln!("waiting for the /var partition of {}", boot.disk);
            return Ok(None);
        }
        Ok(found)
    })
}

/// Waits until `look` finds the disk that was booted.
fn find(mut look: impl FnMut(&[Partition], &Devices) -> Result<Option<Boot>>) -> Result<Boot> {
    let devices = Devices::here();
    let news = News::listen(&devices)?;
    loop {
        if let Some(boot) = look(&devices.partitions()?, &devices)? {
            eprintln!("the root is on {}", boot.disk);
            return Ok(boot);
        }
        news.wait()?;
    }
}

/// Attaches a loop device to each boot medium in an optical drive. The kernel looks for no partitions on such a drive,
/// whose sectors are four times as large as those that the partition table counts in.
fn open_discs(devices: &[Device], opened: &mut BTreeSet<String>) -> Result<()> {
    let is_ours = |device: &&Device| {
        device.name.starts_with("sr") && device.property("ID_FS_LABEL") == Some(DISC)
    };
    for disc in devices.iter().filter(is_ours) {
        if opened.insert(disc.name.clone()) {
            let device = format!("/dev/{}", disc.name);
            let arguments =
                ["--find", "--partscan", "--read-only", "--sector-size", "512", &device];
            exec::run("losetup", &arguments)?;
        }
    }
    Ok(())
}

/// Records the boot for the later stages and the agent.
fn tell(boot: &Boot) -> Result<()> {
    let folder = Path::new(FOLDER);
    let failed = || format!("cannot write into {FOLDER}");
    fs::DirBuilder::new().mode(0o700).recursive(true).create(folder).with_context(failed)?;
    if let Some(name) = &boot.config {
        let device = format!("/dev/{name}");
        let device = File::open(&device).with_context(|| format!("cannot open {device}"))?;
        let count = bundles::unpack(device, &folder.join(boot::MEDIUM))?;
        eprintln!("booted from a medium with {count} bundles");
    }
    if boot.leaves_no_trace() {
        fs::write(folder.join(boot::LIVE), "").with_context(failed)?;
    }
    let partitions = Devices::here().partitions()?;
    if partitions.iter().any(|it| it.disk == boot.disk && it.kind == MIRROR_TYPE) {
        fs::write(folder.join(boot::MIRRORED), "").with_context(failed)?;
    }
    fs::write(folder.join(boot::FILE), yaml::to_string(boot)?).with_context(failed)
}
