//! Answers the questions of `ceph-mon-prepare`, one name on each line. [`survivors`] decides.

use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

use anyhow::{Context as _, Result};
use trilith_node::ceph::survivors;

/// Prints the monitors that continue alone, or nothing if the file does not count yet.
pub(crate) fn confirmed(file: &Path, monitors: &str) -> Result<()> {
    let text = read(file)?;
    print(&survivors::confirmed(&String::from_utf8_lossy(&text), monitors).unwrap_or_default())
}

/// Prints the monitors to remove from a map.
pub(crate) fn lost(map: &Path, fsid: &str, remaining: &[String]) -> Result<()> {
    print(&survivors::lost(&read(map)?, fsid, remaining)?)
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

fn print(names: &[&str]) -> Result<()> {
    Ok(names.iter().try_for_each(|name| writeln!(io::stdout(), "{name}"))?)
}
