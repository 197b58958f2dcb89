//! Applies the output of `rbd export-diff` or of `rbd export --export-format 2` to a volume.
//!
//! The second form has the changes up to each snapshot of a volume, and then those up to the moment of the export, even if the
//! command has named one snapshot. So everything after the wanted snapshot is skipped.

use std::io::{self, BufRead, ErrorKind, Read as _};

use trilith_node::ceph::space::Writer;
use trilith_protocol::volumes::{SECTOR, is_disk_size};

use super::pool::{Mode, ORDER, Pool};

/// The longest write in bytes: an object of the volume.
const PIECE: u64 = 1 << ORDER;
/// The longest name of a snapshot in bytes.
const LONGEST_NAME: u32 = 4096;

/// A change of the volume. Sizes and positions are in bytes.
#[derive(Debug)]
enum Edit<'a> {
    Resize(u64),
    Write(u64, &'a [u8]),
    Zeros(u64, usize),
}

/// Brings a volume from the snapshot `base`, or from no data, to another snapshot.
pub(crate) fn run(pool: &Pool, name: &str, snapshot: &str, base: Option<&str>) -> io::Result<()> {
    let volume = pool
        .volume(name, Mode::Write)?
        .ok_or_else(|| io::Error::other("the volume does not exist"))?;
    // From now on, several writes run at the same time: see `copy::import`.
    volume.flush()?;
    let zeros = vec![0; 1 << ORDER];
    // The VM may be off for a later round.
    let writer = if base.is_some() { Writer::Restore } else { Writer::Import };
    let apply = |edit: Edit<'_>| match edit {
        Edit::Resize(size) => volume.flush().and_then(|()| volume.resize(size)),
        Edit::Write(at, data) if zeros.starts_with(data) => volume.write_zeros(at, data.len()),
        Edit::Write(at, data) => volume.write_bulk(writer, at, data),
        Edit::Zeros(at, length) => volume.write_zeros(at, length),
    };
    read(io::stdin().lock(), snapshot, base, apply)?;
    volume.flush()
}

/// Reads an export to its end, and passes the changes up to a snapshot to `apply`.
fn read(
    input: impl BufRead,
    snapshot: &str,
    base: Option<&str>,
    apply: impl FnMut(Edit<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let mut export = Export { input, apply, size: 0, piece: Vec::new() };
    export.up_to(snapshot, base.map(str::to_owned)).map_err(|error| match error.kind() {
        ErrorKind::UnexpectedEof => wrong("ends too early"),
        _ => error,
    })?;
    export.skip(u64::MAX)
}

fn wrong(why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("the data {why}"))
}

/// An export while it is read.
struct Export<R, F> {
    input: R,
    apply: F,
    /// The last size that it has named.
    size: u64,
    piece: Vec<u8>,
}

impl<R: BufRead, F: FnMut(Edit<'_>) -> io::Result<()>> Export<R, F> {
    fn up_to(&mut self, snapshot: &str, mut present: Option<String>) -> io::Result<()> {
        let (mut banner, mut count) = (self.banner()?, 1);
        if banner == b"rbd image v2\n" {
            // The layout and the features of the former volume.
            while self.bytes()? != *b"E" {
                let length = self.number()?;
                self.skip(length)?;
            }
            self.banner()?;
            (count, banner) = (self.number()?, self.banner()?);
        }
        for _ in 0..count {
            present = match &banner[..] {
                b"rbd diff v1\n" => self.changes(false, present.as_deref())?,
                b"rbd diff v2\n" => self.changes(true, present.as_deref())?,
                _ => return Err(wrong("is no export of Ceph")),
            };
            if present.as_deref() == Some(snapshot) {
                return Ok(());
            }
            banner = self.banner()?;
        }
        Err(wrong(&format!("has no snapshot {snapshot:?}")))
    }

    /// Applies the changes between two snapshots, and returns the name of the second one.
    fn changes(&mut self, has_lengths: bool, present: Option<&str>) -> io::Result<Option<String>> {
        let (mut from, mut to) = (None, None);
        loop {
            let [tag] = self.bytes()?;
            if b"swze".contains(&tag) && from.as_deref() != present {
                return Err(wrong("continues another snapshot than the disk has"));
            }
            if tag == b'e' {
                return Ok(to);
            }
            // Each tag implies its length, and some releases of Ceph write a wrong one for `p`.
            if has_lengths {
                self.number()?;
            }
            match tag {
                b'f' => from = Some(self.name()?),
                b't' => to = Some(self.name()?),
                b'p' => self.skip(1)?,
                b's' => self.resize()?,
                b'w' | b'z' => self.range(tag == b'w')?,
                _ => return Err(wrong("is damaged")),
            }
        }
    }

    fn resize(&mut self) -> io::Result<()> {
        self.size = self.number()?;
        let size = self.size.checked_next_multiple_of(SECTOR).filter(|size| is_disk_size(*size));
        (self.apply)(Edit::Resize(size.ok_or_else(|| wrong("has a size that no disk can have"))?))
    }

    fn range(&mut self, has_data: bool) -> io::Result<()> {
        let mut at = self.number()?;
        let end = at.checked_add(self.number()?).filter(|end| *end <= self.size);
        let end = end.ok_or_else(|| wrong("has a block beyond the end of the disk"))?;
        while at < end {
            let next = (at + 1).next_multiple_of(PIECE).min(end);
            let length = usize::try_from(next - at).map_err(io::Error::other)?;
            if has_data {
                self.piece.resize(length.max(self.piece.len()), 0);
                self.input.read_exact(&mut self.piece[..length])?;
                (self.apply)(Edit::Write(at, &self.piece[..length]))?;
            } else {
                (self.apply)(Edit::Zeros(at, length))?;
            }
            at = next;
        }
        Ok(())
    }

    fn banner(&mut self) -> io::Result<Vec<u8>> {
        let mut line = Vec::new();
        self.input.by_ref().take(32).read_until(b'\n', &mut line).map(|_| line)
    }

    fn name(&mut self) -> io::Result<String> {
        let length = Some(u32::from_le_bytes(self.bytes()?)).filter(|it| *it <= LONGEST_NAME);
        let mut name = vec![0; length.ok_or_else(|| wrong("is damaged"))? as usize];
        self.input.read_exact(&mut name)?;
        Ok(String::from_utf8_lossy_owned(name))
    }

    fn number(&mut self) -> io::Result<u64> {
        self.bytes().map(u64::from_le_bytes)
    }

    fn bytes<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.input.read_exact(&mut bytes).map(|()| bytes)
    }

    fn skip(&mut self, length: u64) -> io::Result<()> {
        io::copy(&mut self.input.by_ref().take(length), &mut io::sink()).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn diff(at: u64) -> Vec<u8> {
        let [size, at, two] = [1000, at, 2].map(u64::to_le_bytes);
        let head = b"rbd diff v1\nf\x01\0\0\0at\x01\0\0\0bs";
        [&head[..], &size, b"w", &at, &two, b"hiz", &two, &two, b"e"].concat()
    }

    fn edits(data: &[u8], snapshot: &str, base: Option<&str>) -> io::Result<String> {
        let mut all = Vec::new();
        read(data, snapshot, base, |edit| {
            all.push(format!("{edit:?}"));
            Ok(())
        })?;
        Ok(all.join(" "))
    }

    #[test]
    fn only_a_whole_export_between_the_expected_snapshots_is_accepted() {
        let data = diff(998);
        assert_eq!(
            edits(&data, "b", Some("a")).unwrap(),
            "Resize(1024) Write(998, [104, 105]) Zeros(2, 2)"
        );
        assert!((0..data.len()).all(|end| edits(&data[..end], "b", Some("a")).is_err()));
        for (snapshot, base) in [("c", Some("a")), ("b", Some("c")), ("b", None)] {
            assert!(edits(&data, snapshot, base).is_err());
        }
        assert!([999, u64::MAX].into_iter().all(|at| edits(&diff(at), "b", Some("a")).is_err()));
    }
}
