//! Finds a disk in an OVA: a tar archive with the description of a VM and its disks (DMTF DSP0243, 5.3).

use std::io::{Read, Seek};

use anyhow::{Context as _, Result, bail, ensure};
use tar::Archive;

/// The extensions of the files in an OVA that can be disks.
const DISKS: [&str; 5] = ["vmdk", "qcow2", "vhdx", "img", "raw"];
/// The position and the bytes by which a tar archive is recognised.
const MAGIC: (usize, &[u8]) = (257, b"ustar");

/// Returns the position and the size of a disk in bytes; `None`: the file is no archive. `wanted`: the name of the disk.
///
/// # Errors
/// There is no such disk, or there are several and none is named.
pub(super) fn find(
    file: &mut (impl Read + Seek),
    wanted: Option<&str>,
) -> Result<Option<(u64, u64)>> {
    let mut head = Vec::new();
    file.rewind()?;
    file.by_ref().take(512).read_to_end(&mut head)?;
    if !head.get(MAGIC.0..).is_some_and(|rest| rest.starts_with(MAGIC.1)) {
        ensure!(wanted.is_none(), "the file is no OVA: leave out --disk");
        return Ok(None);
    }
    file.rewind()?;
    let disks = disks(file).context("cannot read the OVA")?;
    ensure!(!disks.is_empty(), "the archive has no uncompressed disk: extract the disk from it");
    let chosen = disks.iter().filter(|(name, _)| wanted.is_none_or(|wanted| name == wanted));
    if let [(_, place)] = chosen.collect::<Vec<_>>()[..] {
        return Ok(Some(*place));
    }
    let names: Vec<String> = disks.iter().map(|(name, _)| format!("{name:?}")).collect();
    bail!("choose one of its disks with --disk: {}", names.join(", "))
}

/// The names of all disks, with their positions and sizes.
fn disks(file: impl Read + Seek) -> Result<Vec<(String, (u64, u64))>> {
    let (mut archive, mut disks) = (Archive::new(file), Vec::new());
    for entry in archive.entries_with_seek()? {
        let entry = entry?;
        let path = entry.path()?;
        let is_named =
            |kind: &&str| path.extension().is_some_and(|it| it.eq_ignore_ascii_case(kind));
        // macOS adds a hidden file with attributes for each file.
        let is_hidden =
            path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
        if entry.header().entry_type().is_file() && DISKS.iter().any(is_named) && !is_hidden {
            disks.push((path.display().to_string(), (entry.raw_file_position(), entry.size())));
        }
    }
    Ok(disks)
}

#[cfg(test)]
pub(super) mod tests {
    use std::io::Cursor;

    use super::*;

    pub(in super::super) fn archive(files: &[(&str, &[u8])]) -> Vec<u8> {
        let mut archive = tar::Builder::new(Vec::new());
        for (name, content) in files {
            let mut header = tar::Header::new_ustar();
            header.set_size(content.len() as u64);
            archive.append_data(&mut header, name, *content).unwrap();
        }
        archive.into_inner().unwrap()
    }

    #[test]
    fn one_of_several_disks_is_chosen_by_its_name() {
        let ova = archive(&[("._a.vmdk", b"x"), ("a.vmdk", b"one"), ("b.VMDK", b"three")]);
        let find =
            |file: &[u8], wanted| find(&mut Cursor::new(file), wanted).map_err(|it| it.to_string());
        assert_eq!(find(&ova, Some("b.VMDK")), Ok(Some((2560, 5))));
        let choose = r#"choose one of its disks with --disk: "a.vmdk", "b.VMDK""#;
        assert_eq!(
            [find(&ova, None), find(&ova, Some("c"))],
            [Err(choose.into()), Err(choose.into())]
        );
        assert!(
            find(&archive(&[("a.vmdk.gz", b"x")]), None)
                .unwrap_err()
                .contains("no uncompressed disk")
        );
        assert_eq!(find(&[0; 512], None), Ok(None));
        assert!(find(&[0; 512], Some("a.vmdk")).is_err());
    }
}
