//! A disk for test VMs whose boot sector writes to it all the time, and the check that only one VM has done so.
//!
//! Each record is a sector with the number of the boot, a count that continues over all boots, and a hash of both. The VM
//! appends it behind sector 2, copies it to sector 1, the head, and then prints it on its serial console. Before each record
//! it reads the head. If another VM has changed that, it writes what it has found to sector 2.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::command::run;

const SECTOR: usize = 512;
const HEAD: usize = 1;
const STRANGER: usize = 2;

/// One write of the VM.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Record {
    /// The number of the VM's boot, from 1.
    pub boot: u32,
    /// The number of the record, from 1.
    pub count: u32,
}

impl Record {
    /// Reads a line of the console; `None`: it is no whole record.
    pub fn parse(line: &str) -> Option<Self> {
        let (boot, count) = line.split_at_checked(8).filter(|_| line.len() == 16)?;
        let number = |digits| u32::from_str_radix(digits, 16).ok();
        Some(Self { boot: number(boot)?, count: number(count)? })
    }

    fn hash(self) -> u32 {
        self.boot.wrapping_mul(0x2545_f491) ^ self.count
    }

    fn read(disk: &[u8], sector: usize) -> Result<Self> {
        let number = |at: usize| {
            let bytes = disk.get(sector * SECTOR + at..).and_then(<[u8]>::first_chunk);
            bytes.map(|bytes| u32::from_le_bytes(*bytes)).context("the disk is too short")
        };
        let record = Self { boot: number(0)?, count: number(4)? };
        ensure!(number(SECTOR - 4)? == record.hash(), "sector {sector} is damaged: {record:?}");
        Ok(record)
    }
}

/// Assembles a disk image of 1 MiB with the boot sector. An hour of records takes 9 MiB.
pub fn disk() -> Result<Vec<u8>> {
    assemble(include_str!("journal.s"))
}

/// Assembles a disk image of 1 MiB with any boot sector.
pub fn assemble(source: &str) -> Result<Vec<u8>> {
    let folder = tempfile::tempdir()?;
    fs::write(folder.path().join("sector.s"), source)?;
    let line = "as --32 -o object sector.s && ld -m elf_i386 -Ttext 0x7c00 --oformat binary -o sector object";
    run(Command::new("sh").args(["-c", line]).current_dir(folder.path()))?;
    let mut disk = fs::read(folder.path().join("sector"))?;
    disk.resize(1 << 20, 0);
    Ok(disk)
}

/// Checks that the boots have written one after the other, and that no record is lost. `printed`: records from the console.
/// Returns the last record.
pub fn check(disk: &[u8], printed: &[Record]) -> Result<Record> {
    let stranger = Record::read(disk, STRANGER)?;
    ensure!(stranger == Record::default(), "two VMs have written: one has found {stranger:?}");
    let at = |count: u32| Record::read(disk, STRANGER + usize::try_from(count)?);
    let (head, mut boot) = (Record::read(disk, HEAD)?, 1);
    for count in 1..=head.count {
        let record = at(count)?;
        ensure!(record.count == count, "record {count} is lost");
        ensure!(record.boot >= boot, "{record:?} was written after a record of boot {boot}");
        boot = record.boot;
    }
    for record in printed {
        let is_kept = record.count <= head.count && at(record.count)? == *record;
        ensure!(is_kept, "{record:?} was confirmed to the VM, and is lost");
    }
    Ok(head)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The result for a disk with these boots and counts, from sector 1 on.
    fn checked(sectors: &[(u32, u32)], (boot, count): (u32, u32)) -> String {
        let mut disk = vec![0; SECTOR];
        for &(boot, count) in sectors {
            let hash = Record { boot, count }.hash().to_le_bytes();
            disk.extend([&boot.to_le_bytes()[..], &count.to_le_bytes(), &[0; 500], &hash].concat());
        }
        check(&disk, &[Record { boot, count }]).map_or_else(|it| it.to_string(), |_| "good".into())
    }

    #[test]
    fn two_writers_and_lost_writes_are_found() {
        let good = [(2, 3), (0, 0), (1, 1), (2, 2), (2, 3)];
        assert_eq!(checked(&good, (2, 2)), "good");
        assert!(checked(&good, (1, 2)).contains("was confirmed"));
        for (sector, record, fault) in [
            (0, (1, 1), "was confirmed"),
            (1, (1, 2), "two VMs"),
            (3, (0, 0), "record 2 is lost"),
            (4, (1, 3), "after a record of boot 2"),
        ] {
            let mut bad = good;
            bad[sector] = record;
            assert!(checked(&bad, (2, 2)).contains(fault), "{fault}");
        }
    }

    #[test]
    fn only_whole_lines_are_records() {
        assert_eq!(Record::parse("00000002000000ff"), Some(Record { boot: 2, count: 255 }));
        assert_eq!(["0002000000ff", "Booting from Har"].map(Record::parse), [None, None]);
        assert_eq!(disk().unwrap()[510..512], [0x55, 0xaa]);
    }
}
