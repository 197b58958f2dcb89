//! Finds out whether a qcow2 file (QEMU's docs/interop/qcow2.txt) or a sparse VMDK is cut short, while it passes by.
//!
//! `qemu-img check` accepts a file that ends within its last cluster, and QEMU reads zeros in place of the rest. Tables that
//! lie before the first-level table are left to that check.

use std::collections::BTreeMap;

use super::{SECTOR, little, number};

/// The bits of an entry that are a position in the file.
const POSITION: u64 = 0x00ff_ffff_ffff_fe00;
/// The most bytes that are read of the first-level table: enough for 128 TiB with the usual clusters of qcow2.
const LONGEST: u64 = 2 << 20;
/// The number of entries in a grain table of a VMDK.
const GRAINS: u64 = 512;
/// The flag of a VMDK with compressed grains. QEMU notices an incomplete one by its checksum.
const COMPRESSED: u64 = 1 << 16;

/// The tables of a file. Positions and sizes are in bytes.
#[derive(Debug)]
pub struct Tables {
    /// The logarithm of the size of a cluster, which VMware calls a grain.
    bits: u8,
    is_vmdk: bool,
    has_subclusters: bool,
    capacity: u64,
    /// The length of each table that is still to come, and for the second level the position of its data in the disk.
    awaited: BTreeMap<u64, (u64, Option<u64>)>,
    /// The part of the next table that has passed.
    partial: Vec<u8>,
    passed: u64,
    needed: u64,
}

fn big(data: &[u8], at: usize) -> u64 {
    number(data, at).map_or(0, u64::from_be_bytes)
}

impl Tables {
    /// Reads the header; `None`: it is no valid one of these formats.
    pub fn of(head: &[u8]) -> Option<Self> {
        if head.starts_with(b"KDMV") { Self::of_vmdk(head) } else { Self::of_qcow2(head) }
    }

    fn of_vmdk(head: &[u8]) -> Option<Self> {
        let bits =
            u8::try_from(little(head, 20, 8).checked_ilog2()? + 9).ok().filter(|it| *it < 31)?;
        let capacity = little(head, 12, 8).checked_mul(SECTOR)?;
        let directory = little(head, 56, 8).checked_mul(SECTOR)?;
        let length = (capacity.div_ceil(GRAINS << bits) * 4).min(LONGEST);
        let is_plain = little(head, 8, 4) & COMPRESSED == 0 && little(head, 44, 4) == GRAINS;
        is_plain.then(|| Self {
            bits,
            is_vmdk: true,
            has_subclusters: false,
            capacity,
            awaited: [(directory, (length, None))].into(),
            partial: Vec::new(),
            passed: 0,
            needed: 0,
        })
    }

    fn of_qcow2(head: &[u8]) -> Option<Self> {
        let bits = *head.get(23).filter(|it| (9..=21).contains(*it))?;
        let first = (((big(head, 36) >> 32) * 8).min(LONGEST), None);
        let has_subclusters = head[7] > 2 && big(head, 72) & 0x10 != 0;
        head.starts_with(b"QFI\xfb").then(|| Self {
            bits,
            is_vmdk: false,
            has_subclusters,
            capacity: big(head, 24),
            awaited: [(big(head, 40), first)].into(),
            partial: Vec::new(),
            passed: 0,
            needed: 0,
        })
    }

    /// Takes the next bytes, from the beginning of the file on.
    pub fn pass(&mut self, data: &[u8]) {
        let begin = self.passed;
        self.passed += data.len() as u64;
        let index = |at: u64| {
            usize::try_from(at.saturating_sub(begin)).map_or(data.len(), |it| it.min(data.len()))
        };
        while let Some((&at, &(length, guest))) = self.awaited.first_key_value() {
            let end = at.saturating_add(length);
            self.partial.extend_from_slice(&data[index(at)..index(end)]);
            if end > self.passed {
                return;
            }
            self.awaited.remove(&at);
            let table = std::mem::take(&mut self.partial);
            match guest {
                Some(guest) if self.is_vmdk => self.grains(&table, guest),
                None if self.is_vmdk => self.directory(&table, end),
                Some(guest) => self.second(&table, guest),
                None => self.first(&table, end),
            }
        }
    }

    /// Whether the bytes so far have all tables, and all data that these name.
    pub fn is_whole(&self) -> bool {
        self.awaited.is_empty() && self.needed <= self.passed
    }

    fn directory(&mut self, table: &[u8], end: u64) {
        for (index, entry) in (0_u64..).zip(table.chunks(4)) {
            let at = little(entry, 0, 4) * SECTOR;
            if at >= end {
                self.awaited.insert(at, (GRAINS * 4, Some((index * GRAINS) << self.bits)));
            }
        }
    }

    fn grains(&mut self, table: &[u8], guest: u64) {
        for (index, entry) in (0_u64..).zip(table.chunks(4)) {
            let rest = self.capacity.saturating_sub(guest + (index << self.bits));
            // The sectors 0 and 1 stand for a grain without data.
            if let sector @ 2.. = little(entry, 0, 4) {
                self.needed = self.needed.max(sector * SECTOR + rest.min(1 << self.bits));
            }
        }
    }

    fn first(&mut self, table: &[u8], end: u64) {
        let shift = 2 * self.bits - 3 - u8::from(self.has_subclusters);
        for (index, entry) in (0_u64..).zip(table.chunks(8)) {
            let at = big(entry, 0) & POSITION;
            if at >= end {
                self.awaited.insert(at, (1 << self.bits, Some(index << shift)));
            }
        }
    }

    fn second(&mut self, table: &[u8], guest: u64) {
        let (shift, step) = (70 - self.bits, if self.has_subclusters { 16 } else { 8 });
        for (index, bytes) in (0_u64..).zip(table.chunks(step)) {
            let entry = big(bytes, 0);
            // A cluster has 32 subclusters. The lowest bit marks a cluster of zeros.
            let used = if self.has_subclusters {
                u64::from(32_u32.saturating_sub((big(bytes, 8) << 32).leading_zeros()))
            } else {
                32 * (!entry & 1)
            };
            let rest = self.capacity.saturating_sub(guest + (index << self.bits));
            let (at, length) = (entry & POSITION, (used << (self.bits - 5)).min(rest));
            if entry & (1 << 62) != 0 {
                // Compressed data may end anywhere in its last sector.
                let last = entry % (1_u64 << shift) / SECTOR + ((entry << 2) >> (shift + 2));
                self.needed = self.needed.max(last * SECTOR);
            } else if at > 0 && length > 0 {
                self.needed = self.needed.max(at + length);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Four clusters of 1 KiB: the header, two tables, and the data of this entry.
    fn file(entry: u64) -> Vec<u8> {
        let mut bytes = b"QFI\xfb\0\0\0\x03".to_vec();
        bytes.resize(4096, 0);
        for (at, value) in [(16, 10), (24, 8192), (32, 1), (40, 1024), (1024, 2048), (2048, entry)]
        {
            bytes[at..at + 8].copy_from_slice(&u64::to_be_bytes(value));
        }
        bytes
    }

    fn is_whole(bytes: &[u8]) -> Option<bool> {
        let mut tables = Tables::of(bytes)?;
        bytes.chunks(700).for_each(|it| tables.pass(it));
        Some(tables.is_whole())
    }

    #[test]
    fn a_file_that_ends_within_a_table_or_its_last_cluster_is_not_whole() {
        for (entry, least) in [(3072, 4096), (3073, 3072), ((5 << 60) + 3072, 3584)] {
            assert_eq!(is_whole(&file(entry)[..least]), Some(true));
            assert_eq!(is_whole(&file(entry)[..least - 1]), Some(false));
        }
    }

    /// A VMDK with one grain of 8 KiB, which follows its tables.
    fn vmdk() -> Vec<u8> {
        let mut bytes = b"KDMV".to_vec();
        bytes.resize(3072 + 8192, 0);
        for (at, value) in [(12, 64), (20, 16), (45, 2), (56, 1), (512, 2), (1028, 6)] {
            bytes[at] = value;
        }
        bytes
    }

    #[test]
    fn a_vmdk_that_ends_within_its_last_grain_is_not_whole() {
        assert_eq!(is_whole(&vmdk()), Some(true));
        for length in [3072 + 4096, 2048] {
            assert_eq!(is_whole(&vmdk()[..length]), Some(false));
        }
    }

    #[test]
    fn mutated_tables_never_panic() {
        for at in (0..80).chain(1024..1032).chain(2048..2064) {
            let files = [0, 9, 21, 255].into_iter().flat_map(|it| [(it, file(3072)), (it, vmdk())]);
            for (value, mut bytes) in files {
                bytes[at] = value;
                is_whole(&bytes);
            }
        }
    }
}
