//! Recognises the format of the file of a disk image, and refuses files that QEMU could not read alone.
//!
//! A disk image can name other files, such as a backing file. QEMU would read them on the node, so such an image is
//! refused before QEMU opens it: the reference is in the first bytes of the file.

use serde::Deserialize;
use serde_json::Value;

pub use kind::Kind;
pub use tables::Tables;

mod kind; // what a file is
pub mod raw; // whether a raw disk is whole, and how it boots
mod tables; // whether a qcow2 or VMDK file is whole

/// The number of bytes at the beginning of a file from which its format is recognised.
pub const HEAD: usize = 68 << 10;
/// The HTTP header with which an upload is taken as a raw disk, whatever it contains.
pub const RAW: &str = "trilith-raw";
/// The size of a raw image is a multiple of this number of bytes.
const SECTOR: u64 = 512;

/// The format of a disk image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// The content of the disk, byte for byte.
    Raw,
    /// QEMU's own format.
    Qcow2,
    /// VMware's format.
    Vmdk,
    /// Hyper-V's format.
    Vhdx,
}

impl Format {
    /// The name of QEMU's driver for the format.
    pub fn driver(self) -> &'static str {
        match self {
            Self::Raw => "raw",
            Self::Qcow2 => "qcow2",
            Self::Vmdk => "vmdk",
            Self::Vhdx => "vhdx",
        }
    }

    /// Like [`Self::of`], for a file that a person has confirmed as a raw disk.
    pub fn confirmed(size: u64) -> Result<Self, String> {
        Self::of(&[0], size)
    }

    /// Recognises the format from the first [`HEAD`] bytes of a file; a shorter file has fewer.
    ///
    /// # Errors
    /// The reason why the file is no usable image, with advice.
    pub fn of(head: &[u8], size: u64) -> Result<Self, String> {
        let other = |what: &str| {
            Err(format!("the file {what}: use `trilith image add` or `trilith volume import`"))
        };
        match Kind::of(head) {
            Kind::Disk("qcow2") => return qcow2(head),
            Kind::Disk("vmdk") if has(head, 0, b"KDMV") => {
                // Without a capacity, the file describes a disk whose data is in other files.
                let inside = number(head, 12).is_some_and(|capacity| capacity != [0; 8]);
                return if inside { Ok(Self::Vmdk) } else { Err(SEVERAL_FILES.to_owned()) };
            }
            Kind::Disk("vhdx") => return Ok(Self::Vhdx),
            Kind::Disk(driver) => return other(&format!("has the format {driver}")),
            Kind::Compressed(program) => return other(&format!("is compressed with {program}")),
            Kind::Archive(format) => return other(&format!("is a {format} archive")),
            Kind::Descriptor => return Err(SEVERAL_FILES.to_owned()),
            Kind::Other(what) if raw::least(head).is_none() => {
                return Err(format!("the file is {what}, not a disk"));
            }
            Kind::Other(_) | Kind::Unknown => {}
        }
        raw::check(head, size).map_err(|doubt| {
            format!("{doubt}. Copy it again, or confirm it as a raw disk: with --raw, or the header `Trilith-Raw: yes`")
        })?;
        if size == 0 || !size.is_multiple_of(SECTOR) {
            let rule = format!("and a raw image has a multiple of {SECTOR} bytes");
            return Err(format!("the file is not a qcow2, VMDK or VHDX image, {rule}"));
        }
        Ok(Self::Raw)
    }
}

/// The advice for an image that consists of several files.
const SEVERAL_FILES: &str =
    "the image refers to other files: convert it to a single one with `qemu-img convert -O qcow2`";

fn has(head: &[u8], at: usize, magic: &[u8]) -> bool {
    head.get(at..).is_some_and(|rest| rest.starts_with(magic))
}

/// A little-endian number of at most eight bytes; 0 beyond the end.
pub fn little(data: &[u8], at: usize, length: usize) -> u64 {
    let bytes = data.get(at..at + length).unwrap_or_default();
    bytes.iter().rev().fold(0, |sum, byte| (sum << 8) | u64::from(*byte))
}

/// Eight bytes at this position.
fn number(head: &[u8], at: usize) -> Option<[u8; 8]> {
    head.get(at..at + 8)?.try_into().ok()
}

/// Checks the header of a qcow2 file (QEMU's docs/interop/qcow2.txt).
fn qcow2(head: &[u8]) -> Result<Format, String> {
    /// Bit of the incompatible features: the data is in another file.
    const EXTERNAL_DATA: u64 = 1 << 2;
    let version = head.get(4..8).and_then(|bytes| bytes.try_into().ok()).map(u32::from_be_bytes);
    let backing = number(head, 8).map(u64::from_be_bytes);
    let features = number(head, 72).map(u64::from_be_bytes);
    match (version, backing, features) {
        (Some(2), Some(0), _) => Ok(Format::Qcow2),
        (Some(3), Some(0), Some(features)) if features & EXTERNAL_DATA == 0 => Ok(Format::Qcow2),
        (Some(2 | 3), Some(_), Some(_)) => Err(SEVERAL_FILES.to_owned()),
        _ => Err("the file has a qcow2 header that is incomplete, or of an unknown version".into()),
    }
}

/// The fields of `qemu-img info --output=json` that are used.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Info {
    virtual_size: u64,
    backing_filename: Option<Value>,
    #[serde(default)]
    encrypted: bool,
    format_specific: Option<Specific>,
}

#[derive(Deserialize)]
struct Specific {
    #[serde(default)]
    data: Value,
}

/// The size of the disk in an image in bytes, from the answer of `qemu-img info --output=json`.
///
/// # Errors
/// The reason why the image is not usable, with advice.
pub fn size(info: &str) -> Result<u64, String> {
    let info: Info = serde_json::from_str(info)
        .map_err(|error| format!("cannot parse the answer of qemu-img: {error}"))?;
    let data_file = info.format_specific.is_some_and(|it| it.data.get("data-file").is_some());
    if info.backing_filename.is_some() || data_file {
        return Err(SEVERAL_FILES.to_owned());
    }
    if info.encrypted {
        return Err("the image is encrypted: convert it to one without encryption".to_owned());
    }
    if info.virtual_size == 0 {
        return Err("the disk in the image is empty".to_owned());
    }
    Ok(info.virtual_size)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A qcow2 header with these values.
    fn qcow2_file(version: u32, backing: u64, features: u64) -> Vec<u8> {
        let mut head = vec![0; HEAD];
        head[..4].copy_from_slice(b"QFI\xfb");
        head[4..8].copy_from_slice(&version.to_be_bytes());
        head[8..16].copy_from_slice(&backing.to_be_bytes());
        head[72..80].copy_from_slice(&features.to_be_bytes());
        head
    }

    fn vmdk(capacity: u64) -> Vec<u8> {
        let mut head = b"KDMV\x01\0\0\0\x03\0\0\0".to_vec();
        head.extend(capacity.to_le_bytes());
        head
    }

    #[test]
    fn the_format_is_recognised_from_the_first_bytes() {
        for (head, format) in [
            (qcow2_file(2, 0, 0), Format::Qcow2),
            // Dirty, with compression by zstd.
            (qcow2_file(3, 0, 0b1001), Format::Qcow2),
            (vmdk(8), Format::Vmdk),
            (b"vhdxfile".to_vec(), Format::Vhdx),
            (vec![0; HEAD], Format::Raw),
        ] {
            assert_eq!(Format::of(&head, 4096), Ok(format));
        }
    }

    #[test]
    fn an_image_that_refers_to_other_files_is_refused() {
        for head in [
            qcow2_file(2, 512, 0),
            qcow2_file(3, 512, 0),
            qcow2_file(3, 0, 1 << 2),
            vmdk(0),
            b"# Disk DescriptorFile\nversion=1\n".to_vec(),
        ] {
            assert_eq!(Format::of(&head, 4096), Err(SEVERAL_FILES.to_owned()));
        }
    }

    #[test]
    fn a_file_that_is_no_image_is_refused() {
        let mut tar = vec![0; HEAD];
        tar[257..262].copy_from_slice(b"ustar");
        for head in [b"\x1f\x8b\x08".to_vec(), tar, qcow2_file(1, 0, 0), b"QFI\xfb".to_vec()] {
            assert!(Format::of(&head, 4096).is_err(), "{head:?}");
        }
        assert!(Format::of(b"VMA\0", 4096).unwrap_err().contains("Proxmox"));
        assert!(Format::of(&[9; 512], 4096).unwrap_err().contains("Trilith-Raw"));
        assert!(Format::of(b"hello", 5).is_err() && Format::of(b"", 0).is_err());
    }

    #[test]
    fn size_is_read_from_the_answer_of_qemu_img() {
        let answer =
            |more: &str| size(&format!("{{\"virtual-size\": 1024, \"format\": \"qcow2\"{more}}}"));
        assert_eq!(answer(""), Ok(1024));
        let plain = r#", "format-specific": {"type": "qcow2", "data": {"compat": "1.1"}}"#;
        assert_eq!(answer(plain), Ok(1024));
        for more in [
            r#", "backing-filename": "/etc/shadow""#,
            r#", "format-specific": {"type": "qcow2", "data": {"data-file": "/etc/shadow"}}"#,
            r#", "encrypted": true"#,
        ] {
            assert!(answer(more).is_err(), "{more}");
        }
        assert!(size("").is_err());
    }
}
