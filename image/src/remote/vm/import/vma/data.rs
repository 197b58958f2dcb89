//! Reads the disks in a backup, in one pass.
//!
//! Each extent has up to 59 clusters of any devices, in any order. A backup lists each cluster once, also an empty one, and
//! has no mark at its end.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, ErrorKind, Read};

use anyhow::{Context as _, Error, Result, anyhow, ensure};
use md5::{Digest as _, Md5};

use super::{ENTRIES, describe, device, header};
use crate::remote::vm::import::model::Vm;

/// The bytes of a cluster.
const CLUSTER: usize = 64 << 10;
/// The bytes of a block. Each bit in the mask of a cluster stands for one.
const BLOCK: usize = 4 << 10;
const CUT: &str = "the backup is cut short";

/// An error after which the data before it may be wrong too: a compression has its checksum at the end.
#[derive(Debug, thiserror::Error)]
#[error("the backup is damaged or cut short: {0}")]
pub(in crate::remote::vm::import) struct Damaged(String);

/// A backup whose header was read.
pub(in crate::remote::vm::import) struct Backup {
    header: Vec<u8>,
    input: BufReader<Box<dyn Read + Send>>,
}

/// A device, and the clusters of it that were read.
struct Device {
    name: String,
    size: u64,
    /// A bit for each cluster.
    seen: BTreeMap<u32, u128>,
}

fn damaged(reason: &str) -> Damaged {
    Damaged(reason.to_owned())
}

fn checked<T>(result: io::Result<T>) -> Result<T> {
    result.map_err(|error| match error.kind() {
        ErrorKind::UnexpectedEof => anyhow!(CUT),
        _ => Error::new(Damaged(error.to_string())),
    })
}

impl Backup {
    pub(in crate::remote::vm::import) fn open(mut input: Box<dyn Read + Send>) -> Result<Self> {
        Ok(Self { header: header(&mut input)?, input: BufReader::with_capacity(CLUSTER, input) })
    }

    pub(in crate::remote::vm::import) fn vm(&self) -> Result<Vm> {
        describe(&self.header)
    }

    /// A text that identifies the backup. The header has a random UUID.
    pub(in crate::remote::vm::import) fn version(&self) -> String {
        blake3::hash(&self.header).to_string()
    }

    /// Passes the device, the position and the content of each cluster that has data. Fails unless the backup is complete.
    pub(in crate::remote::vm::import) fn clusters(
        mut self,
        mut take: impl FnMut(&str, u64, &[u8]) -> Result<()>,
    ) -> Result<()> {
        let mut devices = BTreeMap::new();
        for index in 1..ENTRIES {
            if let Some((name, size)) = device(&self.header, index) {
                devices
                    .insert(index, Device { name: name.to_owned(), size, seen: BTreeMap::new() });
            }
        }
        let mut data = vec![0; CLUSTER];
        while !checked(self.input.fill_buf())?.is_empty() {
            let mut filled = Vec::new();
            for (mask, index, number) in self.extent()? {
                let found =
                    devices.get_mut(&index).with_context(|| damaged("a device is unknown"))?;
                filled.push((mask, index, found.mark(number)?));
            }
            for (mask, index, (at, length)) in filled.into_iter().filter(|it| it.0 != 0) {
                self.fill(mask, &mut data)?;
                take(&devices[&index].name, at, &data[..length])?;
            }
        }
        for Device { name, size, seen } in devices.values().filter(|it| !it.is_memory()) {
            let found: u64 = seen.values().map(|it| u64::from(it.count_ones())).sum();
            let all = size.div_ceil(CLUSTER as u64);
            ensure!(found == all, "{CUT}: {name} has {found} of its {all} clusters");
        }
        Ok(())
    }

    /// Reads the header of an extent. Returns the mask, the device and the number of each cluster.
    fn extent(&mut self) -> Result<Vec<(u16, usize, u32)>> {
        let (mut head, mut checksum) = ([0_u8; 512], [0_u8; 16]);
        checked(self.input.read_exact(&mut head))?;
        checksum.swap_with_slice(&mut head[24..40]);
        let is_own = head.starts_with(b"VMAE") && head[8..24] == self.header[8..24];
        let is_sound = is_own && Md5::digest(head).as_slice() == checksum;
        ensure!(is_sound, damaged("an extent has a wrong header"));
        let entry = |it: &[u8; 8]| {
            let [high, low, _, index, number @ ..] = *it;
            (u16::from_be_bytes([high, low]), usize::from(index), u32::from_be_bytes(number))
        };
        let all: Vec<_> =
            head[40..].as_chunks::<8>().0.iter().map(entry).filter(|it| it.1 > 0).collect();
        let blocks: u32 = all.iter().map(|it| it.0.count_ones()).sum();
        let is_counted = blocks == u32::from(u16::from_be_bytes([head[6], head[7]]));
        ensure!(is_counted, damaged("an extent has a wrong length"));
        Ok(all)
    }

    fn fill(&mut self, mask: u16, cluster: &mut [u8]) -> Result<()> {
        for (bit, block) in cluster.chunks_mut(BLOCK).enumerate() {
            if mask & (1 << bit) == 0 {
                block.fill(0);
            } else {
                checked(self.input.read_exact(block))?;
            }
        }
        Ok(())
    }
}

impl Device {
    /// Whether it is the memory of the VM, whose size is not known in advance.
    fn is_memory(&self) -> bool {
        self.name == "vmstate"
    }

    /// Records a cluster, and returns its position and its length.
    fn mark(&mut self, number: u32) -> Result<(u64, usize)> {
        let at = u64::from(number) * CLUSTER as u64;
        let is_inside = at < self.size || self.is_memory();
        let (word, bit) = (self.seen.entry(number / 128).or_default(), 1_u128 << (number % 128));
        let is_new = *word & bit == 0;
        ensure!(is_inside && is_new, damaged("a cluster is there twice, or beyond its disk"));
        *word |= bit;
        Ok((at, usize::try_from(self.size.saturating_sub(at).min(CLUSTER as u64))?))
    }
}
