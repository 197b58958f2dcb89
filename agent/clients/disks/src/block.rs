//! Disks and partitions, as the kernel and udev describe them, and events about them.

use std::collections::BTreeMap;
use std::fs;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};
use trilith_lifecycle::boot::Partition;
use trilith_lifecycle::disks::{Block, Facts};

use crate::exec;

/// How long udev may be silent while a device is missing.
pub const PATIENCE: Duration = Duration::from_mins(2);

/// Access to the block devices of a machine.
#[derive(Debug, Clone)]
pub struct Devices {
    /// Folder with a link for every block device of the kernel.
    block: PathBuf,
    /// Folder with udev's data about each device.
    udev: PathBuf,
}

/// A block device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Device {
    /// Kernel name.
    pub name: String,
    /// Folder in sysfs that describes the device.
    folder: PathBuf,
    /// Properties from udev.
    properties: BTreeMap<String, String>,
    /// Links from udev to the device, below `/dev`.
    links: Vec<String>,
}

impl Device {
    /// The device with this path, without the data of udev.
    pub fn at(path: &Path) -> Result<Self> {
        let real =
            fs::canonicalize(path).with_context(|| format!("cannot find {}", path.display()))?;
        let name = real.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let folder = Devices::here().block.join(&name);
        Ok(Self { name, folder, properties: BTreeMap::new(), links: Vec::new() })
    }

    /// Reads a udev property.
    pub fn property(&self, name: &str) -> Option<&str> {
        self.properties.get(name).map(String::as_str)
    }

    /// Reads a file in the device's sysfs folder, without surrounding blanks.
    pub fn file(&self, name: &str) -> Option<String> {
        word(&self.folder.join(name)).filter(|text| !text.is_empty())
    }

    /// Whether the device is a whole physical disk: neither a partition nor a virtual device of the kernel.
    pub fn is_disk(&self) -> bool {
        // Excludes loop, memory, mapped and striped devices, but not multipath NVMe, which is below /virtual as well.
        let made_up = self.folder.components().any(|it| it.as_os_str() == "virtual")
            && self.folder.parent().is_some_and(|folder| folder.ends_with("block"));
        self.disk().is_none() && !made_up
    }

    /// The kernel modules that drive the disk and the buses on the way to it.
    pub fn modules(&self) -> Vec<String> {
        crate::drivers::on_the_way(&self.folder)
    }

    /// The properties of the disk.
    pub fn about(&self) -> Block {
        let names = |folder: &str| {
            let links = self.links.iter().filter_map(|link| link.strip_prefix(folder));
            links.map(str::to_owned).collect()
        };
        let (file, property) =
            (|name: &str| self.file(name), |name: &str| self.property(name).map(str::to_owned));
        let folder = self.folder.to_string_lossy();
        let facts = Facts { name: &self.name, folder: &folder, file: &file, property: &property };
        Block { ids: names("disk/by-id/"), paths: names("disk/by-path/"), ..Block::about(&facts) }
    }

    /// The device of the partition with this number, once it exists.
    pub fn partition(&self, number: u32) -> Option<PathBuf> {
        let mut all = self.partitions().into_iter();
        all.find(|(found, _)| *found == number).map(|(_, device)| device)
    }

    /// The partitions that the kernel has, by number and device.
    pub fn partitions(&self) -> Vec<(u32, PathBuf)> {
        let inside = fs::read_dir(&self.folder).into_iter().flatten().filter_map(Result::ok);
        let part = |entry: fs::DirEntry| {
            let number = word(&entry.path().join("partition"))?.parse().ok()?;
            Some((number, Path::new("/dev").join(entry.file_name())))
        };
        let mut parts: Vec<_> = inside.filter_map(part).collect();
        parts.sort();
        parts
    }

    /// Path of the device.
    pub fn path(&self) -> PathBuf {
        Path::new("/dev").join(&self.name)
    }

    /// The sysfs folder of the disk, if this device is a partition.
    fn disk(&self) -> Option<&Path> {
        self.folder.join("partition").exists().then(|| self.folder.parent()).flatten()
    }
}

impl Devices {
    /// The devices of this machine.
    pub fn here() -> Self {
        Self { block: "/sys/class/block".into(), udev: "/run/udev/data".into() }
    }

    /// The devices of a test: the folders `block` and `udev` in `top`.
    #[cfg(test)]
    pub(crate) fn at(top: &Path) -> Self {
        Self { block: top.join("block"), udev: top.join("udev") }
    }

    /// All block devices that udev has processed.
    pub fn all(&self) -> Result<Vec<Device>> {
        let failed = || format!("cannot read {}", self.block.display());
        let mut all = Vec::new();
        for entry in fs::read_dir(&self.block).with_context(failed)? {
            let entry = entry.with_context(failed)?;
            // A device that was just removed is skipped.
            let Ok(folder) = fs::canonicalize(entry.path()) else { continue };
            let Some(number) = word(&folder.join("dev")) else { continue };
            let Some(known) = word(&self.udev.join(format!("b{number}"))) else { continue };
            let name = entry.file_name().to_string_lossy().into_owned();
            let links = known.lines().filter_map(|line| line.strip_prefix("S:"));
            let links = links.map(str::to_owned).collect();
            all.push(Device { name, folder, properties: properties(&known), links });
        }
        Ok(all)
    }

    /// The device with this kernel name.
    pub fn named(&self, name: &str) -> Result<Device> {
        let mut all = self.all()?.into_iter();
        all.find(|device| device.name == name).with_context(|| format!("there is no disk {name}"))
    }

    /// Calls `look` until it succeeds, which depends on udev: after the switch from the initrd to the root, udev has no
    /// data about devices, and on a slow machine it takes some time to process them again.
    ///
    /// # Errors
    /// The last error of `look`, once udev has added no device for [`PATIENCE`].
    pub fn once_seen<T>(&self, look: impl Fn(&Self) -> Result<T>) -> Result<T> {
        self.seen_with(PATIENCE, look)
    }

    fn seen_with<T>(&self, patience: Duration, look: impl Fn(&Self) -> Result<T>) -> Result<T> {
        let news = News::listen(self)?;
        let (mut most, mut end) = (0, Instant::now() + patience);
        loop {
            // A device that changes or returns all the time is no progress.
            let known = fs::read_dir(&self.udev).map_or(0, Iterator::count);
            if known > most {
                (most, end) = (known, Instant::now() + patience);
            }
            match look(self) {
                Err(_) if Instant::now() < end && news.wait_until(end)? => {}
                found => return found,
            }
        }
    }

    /// All GPT partitions.
    pub fn partitions(&self) -> Result<Vec<Partition>> {
        Ok(self.all()?.iter().filter_map(partition).collect())
    }

    /// The position on the disk of the partition with this UUID (in lower case).
    pub fn extent(&self, disk: &str, uuid: &str) -> Result<Extent> {
        let mut all = self.all()?.into_iter();
        let is_it = |device: &Device| {
            partition(device).is_some_and(|it| it.disk == disk && it.uuid == uuid)
        };
        let found = all.find(is_it).with_context(|| format!("no partition {uuid} on {disk}"))?;
        extent(&found).with_context(|| format!("the kernel shows no position of partition {uuid}"))
    }
}

/// The position of a partition on its disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    /// Number, from 1.
    pub number: u32,
    /// First block, in logical blocks of the disk.
    pub start: u64,
    /// Length in logical blocks.
    pub size: u64,
}

fn partition(device: &Device) -> Option<Partition> {
    let disk = device.disk()?;
    let backing = word(&disk.join("loop/backing_file")).unwrap_or_default();
    let property = |name| device.property(name).map(str::to_lowercase);
    Some(Partition {
        name: device.name.clone(),
        disk: disk.file_name()?.to_str()?.to_owned(),
        uuid: property("ID_PART_ENTRY_UUID")?,
        kind: property("ID_PART_ENTRY_TYPE")?,
        optical: backing.starts_with("/dev/sr"),
    })
}

/// Converts from the kernel's units of 512 bytes to logical blocks of the disk.
fn extent(device: &Device) -> Option<Extent> {
    let number = |path: &Path| word(path)?.parse::<u64>().ok();
    let block = number(&device.disk()?.join("queue/logical_block_size"))?;
    let blocks = |name: &str| (number(&device.folder.join(name))? * 512).checked_div(block);
    Some(Extent {
        number: number(&device.folder.join("partition"))?.try_into().ok()?,
        start: blocks("start")?,
        size: blocks("size")?,
    })
}

fn properties(known: &str) -> BTreeMap<String, String> {
    let lines = known.lines().filter_map(|line| line.strip_prefix("E:")?.split_once('='));
    lines.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn word(path: &Path) -> Option<String> {
    Some(fs::read_to_string(path).ok()?.trim().to_owned())
}

/// Waits until udev has processed all events: after a partition table was written, all partitions are away for a
/// moment.
///
/// # Errors
/// udev takes longer than a minute.
pub fn settle() -> Result<()> {
    exec::run("udevadm", &["settle", "--timeout=60"])
}

/// Events about block devices: the changes to udev's data.
pub struct News(Inotify);

impl News {
    /// Starts to listen.
    pub fn listen(devices: &Devices) -> Result<Self> {
        // udev creates the folder with the first device that it has processed.
        let made = fs::create_dir_all(&devices.udev);
        made.with_context(|| format!("cannot make {}", devices.udev.display()))?;
        let inotify = Inotify::init(InitFlags::IN_CLOEXEC).context("cannot listen for devices")?;
        let any = AddWatchFlags::IN_MOVED_TO | AddWatchFlags::IN_CLOSE_WRITE;
        let watched = inotify.add_watch(&devices.udev, any | AddWatchFlags::IN_DELETE);
        watched.with_context(|| format!("cannot watch {}", devices.udev.display()))?;
        Ok(Self(inotify))
    }

    /// Listens for changes to the files of this folder as well, which is created if necessary.
    pub fn and(self, folder: &Path) -> Result<Self> {
        let failed = || format!("cannot watch {}", folder.display());
        fs::create_dir_all(folder).with_context(failed)?;
        let any = AddWatchFlags::IN_MOVED_TO | AddWatchFlags::IN_CLOSE_WRITE;
        self.0.add_watch(folder, any | AddWatchFlags::IN_DELETE).with_context(failed)?;
        Ok(self)
    }

    /// Waits for the next event, at most until `end`. Returns `false` if there was none.
    pub fn wait_until(&self, end: Instant) -> Result<bool> {
        let rest = end.saturating_duration_since(Instant::now());
        let timeout = PollTimeout::try_from(rest).context("a wait that is too long")?;
        let mut here = [PollFd::new(self.0.as_fd(), PollFlags::POLLIN)];
        if poll(&mut here, timeout).context("cannot wait for devices")? == 0 {
            return Ok(false);
        }
        self.wait().map(|()| true)
    }

    /// Waits for the next event without a time limit: the timeout of the unit ends the wait.
    pub fn wait(&self) -> Result<()> {
        self.0.read_events().context("cannot wait for devices")?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn partitions_are_read_as_the_kernel_and_udev_have_them() {
        let top = tempfile::tempdir().unwrap();
        let at = |path: &str| top.path().join(path);
        let put = |path: &str, text: &str| {
            fs::create_dir_all(at(path).parent().unwrap()).unwrap();
            fs::write(at(path), text).unwrap();
        };
        put("devices/sr/loop0/dev", "7:0\n");
        put("devices/sr/loop0/loop/backing_file", "/dev/sr0\n");
        put("devices/sr/loop0/loop0p2/dev", "259:1\n");
        put("devices/sr/loop0/loop0p2/partition", "2\n");
        put("devices/sr/loop0/loop0p2/start", "2048\n");
        put("devices/sr/loop0/loop0p2/size", "4096\n");
        put("devices/sr/loop0/queue/logical_block_size", "4096\n");
        put("devices/sr/loop0/loop0p3/dev", "259:2\n");
        put("devices/sr/loop0/loop0p3/partition", "3\n");
        put("udev/b7:0", "E:ID_PART_TABLE_TYPE=gpt\n");
        put("udev/b259:1", "S:disk/x\nE:ID_PART_ENTRY_UUID=AB-1\nE:ID_PART_ENTRY_TYPE=cd\n");
        fs::create_dir(at("block")).unwrap();
        for (name, target) in
            [("loop0", "loop0"), ("loop0p2", "loop0/loop0p2"), ("loop0p3", "loop0/loop0p3")]
        {
            symlink(at("devices/sr").join(target), at("block").join(name)).unwrap();
        }
        let devices = Devices { block: at("block"), udev: at("udev") };
        let expected = Partition {
            name: "loop0p2".into(),
            disk: "loop0".into(),
            uuid: "ab-1".into(),
            kind: "cd".into(),
            optical: true,
        };
        // udev has not processed the third device.
        assert_eq!(devices.partitions().unwrap(), [expected]);
        assert_eq!(devices.all().unwrap().len(), 2);
        let extent = Extent { number: 2, start: 256, size: 512 };
        assert_eq!(devices.extent("loop0", "ab-1").unwrap(), extent);
        assert!(devices.extent("sda", "ab-1").is_err());

        let late = at("udev/b259:2");
        let udev = std::thread::spawn(move || {
            fs::write(late, "E:ID_PART_ENTRY_UUID=ab-2\nE:ID_PART_ENTRY_TYPE=cd\n")
        });
        let seen = devices.once_seen(|devices| {
            let found = devices.partitions()?.into_iter().find(|it| it.uuid == "ab-2");
            found.context("not yet")
        });
        assert_eq!(seen.unwrap().name, "loop0p3");
        udev.join().unwrap().unwrap();
    }

    #[test]
    fn a_device_is_waited_for_as_long_as_udev_processes_others() {
        let top = tempfile::tempdir().unwrap();
        let (devices, patience) = (Devices::at(top.path()), Duration::from_secs(3));
        fs::create_dir(&devices.udev).unwrap();
        let last = |it: &Devices| word(&it.udev.join("b40")).context("not yet");
        let process = |number: u32| {
            // All devices together take longer than the patience.
            #[expect(clippy::disallowed_methods, reason = "this is a slow udev")]
            std::thread::sleep(patience / 30);
            fs::write(devices.udev.join(format!("b{number}")), "").unwrap();
        };
        std::thread::scope(|scope| {
            scope.spawn(|| (1..=40).for_each(process));
            devices.seen_with(patience, last).unwrap();
        });
        let never = |it: &Devices| word(&it.udev.join("b41")).context("never");
        assert!(devices.seen_with(patience / 30, never).is_err());

        // A device that changes all the time is no progress.
        let changes = std::cell::Cell::new(0);
        let flapping = |it: &Devices| {
            process(1);
            changes.set(changes.get() + 1);
            if changes.get() < 40 { never(it) } else { last(it) }
        };
        assert!(devices.seen_with(patience / 10, flapping).is_err());
    }
}
