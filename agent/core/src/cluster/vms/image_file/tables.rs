//! Finds out whether a qcow2 file is cut short, while it passes by (QEMU's docs/interop/qcow2.txt).
//!
//! `qemu-img check` accepts a file that ends within its last cluster, and QEMU reads zeros in place of the rest. Tables that
//! lie before the first-level table are left to that check.

use std::collections::BTreeMap;

use super::{SECTOR, number};

/// The bits of an entry that are a position in the file.
const POSITION: u64 = 0x00ff_ffff_ffff_fe00;
/// The most bytes that are read of the first-level table: enough for 128 TiB with the usual clusters.
const LONGEST: u64 = 2 << 20;

/// The tables of a qcow2 file. Positions and sizes are in bytes.
#[derive(Debug)]
pub struct Tables {
    /// The logarithm of the size of a cluster.
    bits: u8,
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
    /// Reads the header; `None`: it is no valid one of qcow2.
    pub fn of(head: &[u8]) -> Option<Self> {
        let bits = *head.get(23).filter(|it| (9..=21).contains(*it))?;
        let first = (((big(head, 36) >> 32) * 8).min(LONGEST), None);
        let has_subclusters = head[7] > 2 && big(head, 72) & 0x10 != 0;
        head.starts_with(b"QFI\xfb").then(|| Self {
            bits,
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
                Some(guest) => self.second(&table, guest),
                None => self.first(&table, end),
            }
        }
    }

    /// Whether the bytes so far have all tables, and all data that these name.
    pub fn is_whole(&self) -> bool {
        self.awaited.is_empty() && self.needed <= self.passed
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

    #[test]
    fn mutated_tables_never_panic() {
        for at in (0..80).chain(1024..1032).chain(2048..2064) {
            for value in [0, 9, 21, 255] {
                let mut bytes = file(3072);
                bytes[at] = value;
                is_whole(&bytes);
            }
        }
    }
}
