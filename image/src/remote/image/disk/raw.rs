//! A raw disk has no header. Its partition table or file system shows what it is, and how long it must be.

use anyhow::{Result, ensure};

use super::{Disk, little};
use crate::exit;
use crate::remote::image::part::{DAMAGED, Part};

/// Content whose size is not checked: boot sectors, LUKS, LVM, XFS, Btrfs, squashfs, swap, CDs and UDF.
const MAGIC: [(usize, &[u8]); 9] = [
    (510, b"\x55\xaa"),
    (0, b"LUKS\xba\xbe"),
    (512, b"LABELONE"),
    (0, b"XFSB"),
    (0x1_0040, b"_BHRfS_M"),
    (0, b"hsqs"),
    (4086, b"SWAPSPACE2"),
    (0x8801, b"CD001"),
    (0x8001, b"BEA01"),
];
const ADVICE: &str = "--raw takes an unpacked file as it is";

/// Checks a file that has no other format.
pub(super) fn disk(part: Part) -> Result<Disk> {
    let (needs, size) = (needs(&part)?, part.size);
    let least = needs.unwrap_or_default();
    ensure!(
        least <= size,
        "{DAMAGED}: it has {size} bytes, but its partitions or its file system need {least}; {ADVICE}"
    );
    ensure!(
        least > 0 || size.is_multiple_of(512),
        "the file has an unknown format or is incomplete: a raw disk has a multiple of 512 bytes; {ADVICE}"
    );
    if needs.is_none() {
        // No refusal: a data disk can have any content, and scripts import such disks.
        exit::note(
            "warning: the file has no known format, partition table or file system, and is taken as a raw disk; --raw confirms that",
        );
    }
    Ok(Disk { part, is_raw: true })
}

/// The least size of the disk in bytes; `None`: its content is unknown.
pub(crate) fn needs(part: &Part) -> Result<Option<u64>> {
    Ok(least(&part.read(0, 68 << 10)?))
}

pub(super) fn least(head: &[u8]) -> Option<u64> {
    let known = MAGIC.iter().any(|(at, magic)| has(head, *at, magic)).then_some(0);
    // The partitions of a hybrid CD may include padding that copies lack.
    iso(head).or_else(|| gpt(head)).or_else(|| mbr(head)).or_else(|| ext(head)).or(known)
}

fn has(head: &[u8], at: usize, magic: &[u8]) -> bool {
    head.get(at..).is_some_and(|rest| rest.starts_with(magic))
}

/// The size of an ISO 9660 file system.
pub(super) fn iso(head: &[u8]) -> Option<u64> {
    has(head, 0x8000, b"\x01CD001").then(|| little(head, 0x8050, 4) * little(head, 0x8080, 2))
}

/// The end of the last partition. Images often lack the second table.
fn gpt(head: &[u8]) -> Option<u64> {
    let sector = [512, 4096].into_iter().find(|at| has(head, *at, b"EFI PART"))?;
    let field = |at: usize, length| usize::try_from(little(head, sector + at, length)).ok();
    let table = head.get(field(72, 8)?.checked_mul(sector)?..)?;
    let entries = table.chunks_exact(field(84, 4)?.max(128)).take(field(80, 4)?);
    let last = entries.filter(|it| little(it, 0, 8) != 0).map(|it| little(it, 40, 8)).max()?;
    Some(last.saturating_add(1).saturating_mul(sector as u64))
}

fn mbr(head: &[u8]) -> Option<u64> {
    let entries = head.get(446..510)?.chunks(16);
    // Other boot sectors have code or text there.
    let is_table =
        has(head, 510, b"\x55\xaa") && entries.clone().all(|it| matches!(it[0], 0 | 0x80));
    let used = entries.filter(|it| is_table && !matches!(it[4], 0 | 0xee));
    used.map(|it| (little(it, 8, 4) + little(it, 12, 4)) * 512).max()
}

fn ext(head: &[u8]) -> Option<u64> {
    let shift = little(head, 1048, 4);
    (has(head, 1080, b"\x53\xef") && shift <= 6).then(|| little(head, 1028, 4) << (10 + shift))
}
