//! Creates and grows partitions by definitions for systemd-repart.

use std::fs;

use anyhow::{Context as _, Result};
use trilith_lifecycle::slots::OSD;

use crate::block::Device;
use crate::{erase, exec};

/// Erases a disk, and partitions it by the definitions in this folder. systemd-repart creates the file systems first, and
/// then writes the partition table.
pub fn divide(disk: &Device, definitions: &str) -> Result<()> {
    erase::all(disk)?;
    repart(disk, definitions, &["--empty=force", "--seed=random"])
}

/// Like [`divide`], with `var` bytes for `/var`, and the rest as a blank partition for an OSD of this cluster.
pub fn divide_with_osd(disk: &Device, definitions: &str, var: u64, cluster: &str) -> Result<()> {
    let folder = tempfile::tempdir().context("cannot create a temporary folder")?;
    let at = |name: &str| folder.path().join(name);
    for file in fs::read_dir(definitions)? {
        let file = file?;
        fs::copy(file.path(), folder.path().join(file.file_name()))?;
    }
    let rest = fs::read_to_string(at("60-var.conf"))?;
    fs::write(at("60-var.conf"), format!("{rest}SizeMinBytes={var}\nSizeMaxBytes={var}\n"))?;
    fs::write(at("zeros"), vec![0; 1 << 20])?;
    let osd =
        format!("[Partition]\nType={OSD}\nLabel={cluster}\nCopyBlocks={}\n", at("zeros").display());
    fs::write(at("70-osd.conf"), osd)?;
    divide(disk, &folder.path().to_string_lossy())
}

/// Grows the partitions as far as the definitions allow, because the disk may have grown.
pub fn grow(disk: &Device, definitions: &str) -> Result<()> {
    repart(disk, definitions, &[])
}

fn repart(disk: &Device, definitions: &str, how: &[&str]) -> Result<()> {
    let path = disk.path();
    let path = path.to_str().context("a disk without a name")?;
    let definitions = format!("--definitions={definitions}");
    let common = ["--dry-run=no", "--no-pager", "--no-legend", &definitions, path];
    // The program prints a drawing of the disk over several lines, which is dropped.
    exec::output("systemd-repart", &[how, &common].concat()).map(drop)
}
