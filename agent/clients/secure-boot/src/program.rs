//! Reads and writes the parts of a PE file that belong to its signatures (Microsoft's "PE Format", "The Attribute
//! Certificate Table").

use std::io::{self, Read, Seek, SeekFrom};

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::digest::{Context, SHA256};

/// The number of bytes to read at a time.
const STEP: usize = 1 << 20;
/// The table of signatures, and each of its entries, begins at a multiple of this number of bytes.
const ALIGNMENT: usize = 8;
/// The bytes between the length of an entry (`WIN_CERTIFICATE`) and its signature: revision 2.0, type PKCS #7.
const PKCS7: [u8; 4] = [0, 2, 2, 0];

/// A program's digest and signatures.
#[derive(Debug)]
pub(crate) struct Program {
    pub(crate) digest: [u8; 32],
    pub(crate) signatures: Vec<Vec<u8>>,
}

impl Program {
    pub(crate) fn read(mut file: impl Read + Seek) -> Result<Self> {
        let head = Head::read(&mut file)?;
        Ok(Self { digest: head.digest(&mut file)?, signatures: head.signatures(&mut file)? })
    }
}

/// Pads a program to the position of its next signature. The digest covers the padding in front of the first one.
pub(crate) fn pad(program: &mut Vec<u8>) {
    program.resize(program.len().next_multiple_of(ALIGNMENT), 0);
}

/// Appends signatures (PKCS #7, DER) to a padded program, behind those that it has, and updates its checksum.
pub(crate) fn append(program: &mut Vec<u8>, signatures: &[Vec<u8>]) -> Result<()> {
    let head = Head::read(&mut io::Cursor::new(program.as_slice()))?;
    let (start, length) = head.table;
    ensure!(length == 0 || start + length == head.size, "its signatures are not at its end");
    let start = u32::try_from(head.size - length)?;
    for signature in signatures {
        program.extend(u32::try_from(8 + signature.len())?.to_le_bytes());
        program.extend(PKCS7);
        program.extend(signature);
        pad(program);
    }
    let size = u32::try_from(program.len()).context("it is larger than 4 GiB")?;
    put(program, head.entry, start)?;
    put(program, head.entry + 4, size - start)?;
    put(program, head.checksum, 0)?;
    let checksum = sum_of_words(program)?.wrapping_add(size);
    put(program, head.checksum, checksum)
}

/// Overwrites a number in the headers.
fn put(program: &mut [u8], at: u64, number: u32) -> Result<()> {
    program[usize::try_from(at)?..][..4].copy_from_slice(&number.to_le_bytes());
    Ok(())
}

/// Adds the 16-bit words of a padded program, with each carry added to the result. Wider words give the same sum in
/// fewer steps (RFC 1071, 2).
fn sum_of_words(program: &[u8]) -> Result<u32> {
    let words = program.as_chunks::<ALIGNMENT>().0.iter();
    let mut sum: u128 = words.map(|word| u128::from(u64::from_le_bytes(*word))).sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    Ok(u32::try_from(sum)?)
}

fn read_at(file: &mut (impl Read + Seek), bytes: &mut [u8], at: u64) -> io::Result<()> {
    file.seek(SeekFrom::Start(at))?;
    file.read_exact(bytes)
}

/// The positions in a PE file that its digest depends on.
#[derive(Debug)]
struct Head {
    /// The size of the file.
    size: u64,
    /// The position of the checksum: four bytes.
    checksum: u64,
    /// The position of the directory entry for the signatures: eight bytes.
    entry: u64,
    /// The end of the headers.
    end: u64,
    /// The position and size of each section, in the order of their positions.
    sections: Vec<(u64, u64)>,
    /// The position and size of the signatures.
    table: (u64, u64),
}

impl Head {
    fn read(file: &mut (impl Read + Seek)) -> Result<Self> {
        const SHORT: u64 = 0xffff;
        let size = file.seek(SeekFrom::End(0))?;
        let mut number = |at: u64| -> Result<u64> {
            let mut bytes = [0; 4];
            read_at(file, &mut bytes, at).context("it ends within its headers")?;
            Ok(u32::from_le_bytes(bytes).into())
        };
        ensure!(number(0)? & SHORT == 0x5a4d, "it is not a PE file");
        let head = number(0x3c)?;
        let optional = head + 24;
        let is_pe32_plus = number(head)? == 0x4550 && number(optional)? & SHORT == 0x20b;
        ensure!(is_pe32_plus, "it is not a PE32+ file");
        // PE32+: the checksum is at 64. The data directories begin at 112, and the fifth refers to the signatures.
        let entry = optional + 112 + 4 * 8;
        ensure!(number(optional + 108)? > 4, "its headers have no entry for signatures");
        let table = (number(entry)?, number(entry + 4)?);
        let (count, length) = (number(head + 6)? & SHORT, number(head + 20)? & SHORT);
        let mut sections = Vec::new();
        for section in 0..count {
            let at = optional + length + section * 40;
            sections.push((number(at + 20)?, number(at + 16)?));
        }
        sections.retain(|(_, length)| *length > 0);
        sections.sort_unstable();
        let end = number(optional + 60)?;
        let signatures_fit = table.0.checked_add(table.1).is_some_and(|end| end <= size);
        ensure!(
            signatures_fit && end <= size && entry + 8 <= end,
            "its headers do not fit its size"
        );
        Ok(Self { size, checksum: optional + 64, entry, end, sections, table })
    }

    /// Calculates the digest that is signed.
    fn digest(&self, file: &mut (impl Read + Seek)) -> Result<[u8; 32]> {
        let mut context = Context::new(&SHA256);
        let mut step = vec![0; STEP];
        let mut add = |from: u64, to: u64| -> Result<()> {
            let mut at = from;
            while at < to {
                let length = usize::try_from((to - at).min(STEP as u64))?;
                read_at(file, &mut step[..length], at).context("it is incomplete")?;
                context.update(&step[..length]);
                at += length as u64;
            }
            Ok(())
        };
        add(0, self.checksum)?;
        add(self.checksum + 4, self.entry)?;
        add(self.entry + 8, self.end)?;
        let mut hashed = self.end;
        for (from, length) in &self.sections {
            add(*from, from + length)?;
            hashed += length;
        }
        // The data behind the sections, except the signatures, which come last.
        add(hashed, self.size - self.table.1)?;
        context.finish().as_ref().try_into().context("the digest has the wrong length")
    }

    /// Returns every signature (PKCS #7, DER).
    fn signatures(&self, file: &mut (impl Read + Seek)) -> Result<Vec<Vec<u8>>> {
        let mut table = vec![0; usize::try_from(self.table.1)?];
        read_at(file, &mut table, self.table.0).context("its signatures are incomplete")?;
        let (mut rest, mut all) = (table.as_slice(), Vec::new());
        while let Some((head, _)) = rest.split_first_chunk::<8>() {
            let length = usize::try_from(u32::from_le_bytes([head[0], head[1], head[2], head[3]]))?;
            if length < 8 || length > rest.len() {
                break;
            }
            if head[4..] == PKCS7 {
                all.push(rest[8..length].to_vec());
            }
            rest = rest.get(length.next_multiple_of(ALIGNMENT)..).unwrap_or_default();
        }
        Ok(all)
    }
}
