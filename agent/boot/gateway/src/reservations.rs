//! Persistent reservations of SCSI. LIO writes them to a file before it acknowledges a change, but does not read that file.
//!
//! It empties the file first. XFS nearly always commits both steps together; a copy covers a power cut between them.

use std::fs::{self, File};
use std::io::ErrorKind;

use anyhow::{Context as _, Result};

use crate::disks::STATE;
use crate::system::write;

/// The paths of LIO's file and of its copy.
pub(crate) struct Reservations {
    file: String,
    copy: String,
}

impl Reservations {
    /// Gives the stored reservations to a disk in configfs, which must not be a LUN yet.
    pub(crate) fn restore(serial: &str, disk: &str) -> Result<Self> {
        let file = format!("{STATE}/pr/aptpl_{serial}");
        let this = Self { copy: format!("{file}.copy"), file };
        this.copy()?;
        for registration in registrations(&read(&this.copy)?) {
            write(format!("{disk}/pr/res_aptpl_metadata"), &registration)?;
        }
        Ok(this)
    }

    /// Copies LIO's file if it is complete and has changed.
    pub(crate) fn copy(&self) -> Result<()> {
        let text = read(&self.file)?;
        if is_complete(&text) && text != read(&self.copy)? {
            let new = format!("{}.new", self.copy);
            write(&new, &text)?;
            fs::rename(new, &self.copy)?;
            File::open(format!("{STATE}/pr"))?.sync_all()?;
        }
        Ok(())
    }
}

fn read(path: &str) -> Result<String> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        result => result.with_context(|| format!("cannot read {path}")),
    }
}

/// LIO ends its text with a zero.
fn is_complete(text: &str) -> bool {
    text.strip_suffix('\0').is_some_and(|it| !it.contains('\0'))
}

/// The registrations in the file, in the form that configfs accepts.
fn registrations(text: &str) -> impl Iterator<Item = String> {
    text.split("PR_REG_START").skip(1).map(|block| {
        let lines = block.lines().skip(1).take_while(|line| !line.starts_with("PR_REG_END"));
        lines.collect::<Vec<_>>().join(",")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_write_differs_from_the_end_of_all_reservations() {
        let none = "No Registrations or Reservations\0";
        assert!(is_complete(none) && registrations(none).next().is_none());
        assert!(!["", "\0\0", "PR_REG_START: 0\n"].into_iter().any(is_complete));
    }
}
