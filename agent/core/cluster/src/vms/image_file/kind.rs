//! Recognises a file by its first bytes.

use super::has;

/// The type of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Compressed data, with the program that reads it.
    Compressed(&'static str),
    /// An archive, with its format.
    Archive(&'static str),
    /// A disk, with QEMU's driver for it.
    Disk(&'static str),
    /// The text that lists the files of a VMDK.
    Descriptor,
    /// No disk, with words that complete "the file is".
    Other(&'static str),
    /// Anything else, such as a raw disk.
    Unknown,
}

/// The number of bytes at the beginning of a file that show whether it is a text.
const TEXT: usize = 4096;

/// The position and the bytes by which each kind is recognised. The first match counts.
const MAGIC: &[(usize, &[u8], Kind)] = &[
    (0, b"\x1f\x8b", Kind::Compressed("gzip")),
    (0, b"\x1f\x9d\x90", Kind::Compressed("gzip")),
    (0, b"\xfd7zXZ\0", Kind::Compressed("xz")),
    (0, b"\x5d\0\0", Kind::Compressed("xz")),
    (0, b"LZIP", Kind::Compressed("xz")),
    (0, b"BZh", Kind::Compressed("bzip2")),
    (0, b"\x28\xb5\x2f\xfd", Kind::Compressed("zstd")),
    (0, b"\x50\x2a\x4d\x18", Kind::Compressed("zstd")),
    (0, b"\x04\x22\x4d\x18", Kind::Compressed("lz4")),
    (0, b"\x02\x21\x4c\x18", Kind::Compressed("lz4")),
    (0, b"\x89LZO\0", Kind::Compressed("lzop")),
    (0, b"PK\x03\x04", Kind::Archive("zip")),
    (0, b"7z\xbc\xaf\x27\x1c", Kind::Archive("7z")),
    (257, b"ustar", Kind::Archive("tar")),
    (0, b"QFI\xfb\0\0\0\x01", Kind::Disk("qcow")),
    (0, b"QFI\xfb", Kind::Disk("qcow2")),
    (0, b"QED\0", Kind::Disk("qed")),
    (0, b"KDMV", Kind::Disk("vmdk")),
    (0, b"COWD", Kind::Disk("vmdk")),
    (0, b"\xbe\xba\xfe\xca\0\0\0\0", Kind::Disk("vmdk")),
    (0, b"vhdxfile", Kind::Disk("vhdx")),
    (0, b"conectix", Kind::Disk("vpc")),
    (64, b"\x7f\x10\xda\xbe", Kind::Disk("vdi")),
    (0, b"WithoutFreeSpace", Kind::Disk("parallels")),
    (0, b"WithouFreSpacExt", Kind::Disk("parallels")),
    (0, b"Bochs Virtual HD Image", Kind::Disk("bochs")),
    (0, b"#!/bin/sh\n#V2.0 Format", Kind::Disk("cloop")),
    (0, b"VMA\0", Kind::Other("a Proxmox backup (VMA)")),
    (0, b"Rar!\x1a\x07", Kind::Other("a RAR archive")),
    (0, b"MSCF\0", Kind::Other("a cabinet archive")),
    (0, b"07070", Kind::Other("a cpio archive")),
    (0, b"!<arch>\n", Kind::Other("an ar archive")),
    (0, b"LRZI", Kind::Other("compressed with lrzip")),
    (0, b"BZ3v1", Kind::Other("compressed with bzip3")),
    (4, b"sNaPpY", Kind::Other("compressed with Snappy")),
    (0, b"MSWIM\0", Kind::Other("a Windows archive (WIM)")),
    (0, b"EVF\t\r\n", Kind::Other("a forensic container (EWF)")),
    (0, b"\x3a\xff\x26\xed", Kind::Other("a sparse file of Android")),
    (0, b"partclone-image", Kind::Other("a backup of Partclone")),
    (0, b"rbd diff v", Kind::Other("an export of Ceph")),
    (0, b"rbd image v", Kind::Other("an export of Ceph")),
    (0, b"btrfs-stream\0", Kind::Other("a stream of Btrfs")),
    (8, b"\xac\xcb\xba\xf5\x02\0", Kind::Other("a stream of ZFS")),
    (0, b"QEVM", Kind::Other("the saved memory of a VM")),
    (0, b"LibvirtQemud", Kind::Other("the saved memory of a VM")),
    (0, b"MRVN", Kind::Other("the NVRAM of a VM")),
    (0, b"age-encryption.org", Kind::Other("encrypted with age")),
    (0, b"Salted__", Kind::Other("encrypted with OpenSSL")),
    (0, b"d8:announce", Kind::Other("a torrent")),
    (0, b"\x7fELF", Kind::Other("a program")),
    (78, b"This program cannot", Kind::Other("a program")),
    (0, b"%PDF-", Kind::Other("a PDF document")),
    (0, b"\x89PNG", Kind::Other("a picture")),
    (0, b"\xff\xd8\xff", Kind::Other("a picture")),
];

impl Kind {
    /// Recognises a file from its first [`super::HEAD`] bytes, or more; a shorter file has fewer.
    pub fn of(head: &[u8]) -> Self {
        if let Some((_, _, kind)) = MAGIC.iter().find(|(at, magic, _)| has(head, *at, magic)) {
            return *kind;
        }
        let head = &head[..head.len().min(TEXT)];
        let is_text = |byte: &&u8| !byte.is_ascii_control() || byte.is_ascii_whitespace();
        let length = head.iter().take_while(is_text).count();
        let text = String::from_utf8_lossy(&head[..length]).to_ascii_lowercase();
        if head.is_empty() {
            Self::Other("empty")
        } else if text.contains("# disk descriptor") || text.contains("\ncreatetype") {
            Self::Descriptor
        } else if length < head.len() || head.starts_with(&head[1..]) {
            // A disk may be filled with one byte.
            Self::Unknown
        } else if text.contains("<html") || text.contains("<!doctype html") {
            Self::Other("a web page (HTML)")
        } else if text.split_whitespace().any(is_digest) {
            Self::Other("a text with checksums")
        } else {
            Self::Other("a text")
        }
    }
}

fn is_digest(word: &str) -> bool {
    word.len() >= 32 && word.bytes().all(|byte| byte.is_ascii_hexdigit())
}
