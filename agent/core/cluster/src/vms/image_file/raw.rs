//! A raw disk has no header. Its partition table or file system shows what it is, how long it must be, and how it boots.

use trilith_types::vms::Firmware;

use super::{SECTOR, has, little, number};

/// Content that is known even without a size: boot sectors, LUKS, LVM, XFS, Btrfs, squashfs, swap, CDs and UDF.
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
/// The first field of the GUID of an EFI system partition.
const EFI_SYSTEM: u64 = 0xc12a_7328;
/// The same for the partition that Windows reserves. Windows boots from a GPT only with UEFI.
const WINDOWS_RESERVED: u64 = 0xe3c9_e316;
/// The length of the boot code in the first sector.
const BOOT_CODE: usize = 440;

/// Why a file is not taken as a raw disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Doubt {
    /// The file ends before its content does.
    #[error(
        "the file is damaged or incomplete: it has {size} bytes, but its partitions or its file system need {least}"
    )]
    Short {
        /// The size of the file in bytes.
        size: u64,
        /// The size that its content needs.
        least: u64,
    },
    /// The file ends within a sector.
    #[error(
        "the file has an unknown format or is incomplete: a raw disk has a multiple of {SECTOR} bytes"
    )]
    Odd,
    /// The file may be encrypted, a part of another one, or in a format that this release does not know.
    #[error("the file has an unknown format, and neither a partition table nor a file system")]
    Unknown,
}

/// Checks a file of this size that has no other format. A disk that begins with zeros is taken as a blank one.
pub fn check(head: &[u8], size: u64) -> Result<(), Doubt> {
    match least(head) {
        Some(least) if least > size => Err(Doubt::Short { size, least }),
        None | Some(0) if !size.is_multiple_of(SECTOR) => Err(Doubt::Odd),
        None if head.iter().any(|byte| *byte != 0) => Err(Doubt::Unknown),
        _ => Ok(()),
    }
}

/// Whether this firmware finds a boot loader on a disk that begins with these bytes.
pub fn boots_with(head: &[u8], firmware: Firmware) -> bool {
    let entries = partitions(head).map_or_default(|it| it.0);
    let has_type = |kind: u64| entries.iter().any(|it| little(it, 0, 4) == kind);
    let has_mark = has(head, 510, b"\x55\xaa");
    match firmware {
        Firmware::Uefi => {
            has_type(EFI_SYSTEM) || (has_mark && (450..510).step_by(16).any(|at| head[at] == 0xef))
        }
        Firmware::Bios => {
            has_mark && !has_type(WINDOWS_RESERVED) && head[..BOOT_CODE].iter().any(|it| *it != 0)
        }
    }
}

/// The least size in bytes of a disk that begins with these bytes; `None`: its content is unknown.
pub fn least(head: &[u8]) -> Option<u64> {
    let known = MAGIC.iter().any(|(at, magic)| has(head, *at, magic)).then_some(0);
    // The partitions of a hybrid CD may include padding that copies lack.
    let size = iso(head).or_else(|| gpt(head)).or_else(|| mbr(head)).or_else(|| ext(head));
    // The signature of an earlier content can remain, so the smallest size counts.
    let others = [xfs(head), btrfs(head), lvm(head), squashfs(head), boot_sector(head)];
    size.or(others.into_iter().flatten().min()).or(known)
}

/// The size of an ISO 9660 file system.
pub fn iso(head: &[u8]) -> Option<u64> {
    has(head, 0x8000, b"\x01CD001").then(|| little(head, 0x8050, 4) * little(head, 0x8080, 2))
}

/// The entries of a GPT that are in use, and the size of its sectors.
fn partitions(head: &[u8]) -> Option<(Vec<&[u8]>, u64)> {
    let sector = [512, 4096].into_iter().find(|at| has(head, *at, b"EFI PART"))?;
    let field = |at: usize, length| usize::try_from(little(head, sector + at, length)).ok();
    let table = head.get(field(72, 8)?.checked_mul(sector)?..)?;
    let entries = table.chunks_exact(field(84, 4)?.max(128)).take(field(80, 4)?);
    Some((entries.filter(|it| little(it, 0, 8) != 0).collect(), sector as u64))
}

/// The end of the last partition. Images often lack the second table.
fn gpt(head: &[u8]) -> Option<u64> {
    let (entries, sector) = partitions(head)?;
    let last = entries.iter().map(|it| little(it, 40, 8)).max().unwrap_or_default();
    Some(last.saturating_add(1).saturating_mul(sector))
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

/// The product of `sb_blocksize` and `sb_dblocks`, which are big-endian.
fn xfs(head: &[u8]) -> Option<u64> {
    let big = |at: usize| number(head, at).map_or(0, u64::from_be_bytes);
    has(head, 0, b"XFSB").then(|| (big(4) >> 32).saturating_mul(big(8)))
}

/// The field `dev_item.total_bytes`. The file system can have further devices.
fn btrfs(head: &[u8]) -> Option<u64> {
    has(head, 0x1_0040, b"_BHRfS_M").then(|| little(head, 0x1_00d1, 8))
}

/// The size in the header of a physical volume, where it follows a UUID of 32 characters.
fn lvm(head: &[u8]) -> Option<u64> {
    let header = 512 + usize::try_from(little(head, 532, 2)).ok()?;
    let is_volume = has(head, 512, b"LABELONE") && has(head, 536, b"LVM2 001");
    is_volume.then(|| little(head, header + 32, 8))
}

/// The field `bytes_used` of version 4. Earlier versions have another layout.
fn squashfs(head: &[u8]) -> Option<u64> {
    (has(head, 0, b"hsqs") && little(head, 28, 2) == 4).then(|| little(head, 40, 8))
}

/// The size in the boot sector of NTFS, `exFAT` or FAT.
fn boot_sector(head: &[u8]) -> Option<u64> {
    let sector = little(head, 11, 2);
    let (sector, count) = if has(head, 3, b"NTFS    ") {
        (sector, little(head, 40, 8))
    } else if has(head, 3, b"EXFAT   ") {
        (1_u64 << little(head, 108, 1).min(13), little(head, 72, 8))
    } else if has(head, 54, b"FAT") || has(head, 82, b"FAT32") {
        // The short field is 0 if the number does not fit into it.
        let short = little(head, 19, 2);
        (sector, if short == 0 { little(head, 32, 4) } else { short })
    } else {
        return None;
    };
    let is_valid = has(head, 510, b"\x55\xaa") && matches!(sector, 512 | 1024 | 2048 | 4096);
    is_valid.then_some(sector.saturating_mul(count))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(fields: &[(usize, &[u8])]) -> Vec<u8> {
        let mut head = vec![0; super::super::HEAD];
        for (at, bytes) in fields {
            head[*at..at + bytes.len()].copy_from_slice(bytes);
        }
        head
    }

    /// A GPT with one partition that ends at 1 MiB.
    fn table(code: u8, kind: u32) -> Vec<u8> {
        let mut head =
            head(&[(510, b"\x55\xaaEFI PART"), (584, &[2]), (592, &[1]), (1064, &[255, 7])]);
        head[0] = code;
        head[1024..1028].copy_from_slice(&kind.to_le_bytes());
        head
    }

    #[test]
    fn a_disk_that_ends_before_its_content_is_refused() {
        for head in [
            table(0, 1),
            head(&[(450, &[0x83]), (459, &[8]), (510, &[0x55, 0xaa])]),
            head(&[(1029, &[4]), (1080, &[0x53, 0xef])]),
            head(&[(0x8000, b"\x01CD001"), (0x8051, &[2]), (0x8081, &[8])]),
            head(&[(0, b"XFSB"), (6, &[16]), (14, &[1])]),
            head(&[(0x1_0040, b"_BHRfS_M"), (0x1_0073, &[1]), (0x1_00d3, &[16])]),
            head(&[(512, b"LABELONE"), (532, &[32]), (536, b"LVM2 001"), (578, &[16])]),
            head(&[(0, b"hsqs"), (28, &[4]), (42, &[16])]),
            head(&[(3, b"NTFS    "), (12, &[2]), (41, &[8]), (510, &[0x55, 0xaa])]),
            head(&[(3, b"EXFAT   "), (73, &[8]), (108, &[9]), (510, &[0x55, 0xaa])]),
            head(&[(12, &[2]), (20, &[8]), (54, b"FAT12"), (510, &[0x55, 0xaa])]),
            head(&[(12, &[2]), (33, &[8]), (82, b"FAT32"), (510, &[0x55, 0xaa])]),
        ] {
            let size = (1 << 20) - SECTOR;
            assert_eq!(check(&head, 1 << 20), Ok(()));
            assert_eq!(check(&head, size), Err(Doubt::Short { size, least: 1 << 20 }));
        }
        assert_eq!([[0; 512], [9; 512]].map(|it| check(&it, 512)), [Ok(()), Err(Doubt::Unknown)]);
    }

    #[test]
    fn a_disk_shows_the_firmware_that_boots_it() {
        let firmwares =
            |head: &[u8]| [Firmware::Bios, Firmware::Uefi].map(|it| boots_with(head, it));
        assert_eq!(firmwares(&table(0, 0xc12a_7328)), [false, true]);
        assert_eq!(firmwares(&table(0xeb, 0xc12a_7328)), [true, true]);
        assert_eq!(firmwares(&table(0xeb, 0xe3c9_e316)), [false, false]);
        assert_eq!(firmwares(&head(&[(0, &[0xeb]), (510, &[0x55, 0xaa])])), [true, false]);
        assert_eq!(firmwares(&[]), [false, false]);
    }
}
