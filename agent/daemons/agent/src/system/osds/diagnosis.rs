//! The disk report for operators: contents and SMART health of all disks.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::timeout;
use trilith_core::lifecycle::disks::{Block, is_virtual};
use trilith_core::node::diagnosis::disks::{Disk, Health, Partition, has_smart, health};

use super::{Disks, FileError, Places, Udev, files, text};

/// The socket of the service that reads SMART data (`trilith-smart.socket`). The agent lacks the rights for it.
const SMART: &str = "/run/trilith-smart.sock";

/// Timeout for all SMART data: a disk takes a fraction of a second, a sleeping or broken one longer, and there may be
/// dozens.
const LIMIT: Duration = Duration::from_secs(30);

/// Reads all disks of the node.
pub(crate) async fn diagnose() -> Result<Vec<Disk>, FileError> {
    let Disks { places, .. } = Disks::new();
    let mut health = ask(Path::new(SMART)).await;
    let observed = places.overview()?;
    // Loop devices, RAM disks and devices on top of other disks are listed only if they have an OSD.
    let real = observed.disks.clone().into_iter().filter(|(name, block)| {
        observed.usage(name).is_some() || (block.size > 0 && !is_virtual(name))
    });
    let disk = |(name, block): (String, _)| Disk {
        signature: places.signature(&name),
        partitions: places.partitions(&name),
        osd: observed.usage(&name),
        health: health.remove(&name).or_else(|| is_expected(&name, &block).then(Health::default)),
        name,
        block,
    };
    Ok(real.map(disk).collect())
}

/// Whether missing SMART data is a fault. A container sees the disks of its host in `/sys`, but has no devices for them.
fn is_expected(name: &str, block: &Block) -> bool {
    has_smart(block) && Path::new("/dev").join(name).exists()
}

impl Places {
    fn signature(&self, name: &str) -> Option<String> {
        let udev = self.udev(&self.block.join(name));
        udev.property("ID_FS_TYPE").or_else(|| udev.property("ID_PART_TABLE_TYPE"))
    }

    fn partitions(&self, disk: &str) -> Vec<Partition> {
        let folder = self.block.join(disk);
        let inside = files::list(&folder).unwrap_or_default();
        let parts = inside.into_iter().map(|(name, _)| name);
        let parts = parts.filter(|name| folder.join(name).join("partition").exists());
        let part = |name: String| {
            let (folder, udev) = (folder.join(&name), self.udev(&folder.join(&name)));
            let size = text(&folder.join("size")).and_then(|size| size.parse().ok());
            Partition {
                size: size.map_or(0, |size: u64| size * 512),
                label: udev.property("ID_PART_ENTRY_NAME"),
                signature: udev.property("ID_FS_TYPE"),
                name,
            }
        };
        parts.map(part).collect()
    }

    /// udev's entry of a device, by its folder below `/sys`.
    pub(super) fn udev(&self, device: &Path) -> Udev {
        let number = text(&device.join("dev"));
        Udev(number.and_then(|number| text(&self.udev.join(format!("b{number}")))))
    }
}

/// The SMART health of the disks; empty if the service does not run or does not answer in time.
async fn ask(socket: &Path) -> BTreeMap<String, Health> {
    let text = talk(socket, "").await.unwrap_or_default();
    text.lines().filter_map(health).filter_map(|(name, health)| Some((name, health?))).collect()
}

/// Sends a text to a service, and returns its answer; `None` if it does not run or does not answer in time.
pub(super) async fn talk(socket: &Path, question: &str) -> Option<String> {
    let talk = async {
        let (mut stream, mut text) = (UnixStream::connect(socket).await?, String::new());
        stream.write_all(question.as_bytes()).await?;
        stream.read_to_string(&mut text).await?;
        std::io::Result::Ok(text)
    };
    timeout(LIMIT, talk).await.ok()?.ok()
}
