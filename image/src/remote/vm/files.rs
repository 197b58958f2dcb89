//! Reads small text files as editors and other tools write them.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use trilith_core::config::cluster_file::decode;

use crate::remote::packed::decompressed;

/// The largest text file in bytes.
pub(super) const LARGEST: u64 = 4 << 20;

/// The characters of Windows-1252 from 0x80 to 0x9f. All others have their numbers in Unicode.
const WINDOWS: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";

/// Reads a file, which may be compressed.
pub(super) fn read(path: &Path) -> Result<Vec<u8>> {
    let bytes = File::open(path).map_err(anyhow::Error::from).and_then(decompressed).and_then(all);
    bytes.with_context(|| format!("cannot read {}", path.display()))
}

/// Reads an input of at most [`LARGEST`] bytes.
pub(super) fn all(input: impl Read) -> Result<Vec<u8>> {
    let (mut input, mut bytes) = (input.take(LARGEST + 1), Vec::new());
    input.read_to_end(&mut bytes)?;
    ensure!(input.limit() > 0, "a text file may have at most {} MiB", LARGEST >> 20);
    Ok(bytes)
}

/// Decodes UTF-8 or UTF-16, and removes the byte order mark.
pub(super) fn unicode(bytes: &[u8]) -> Result<String> {
    Ok(decode(bytes.to_vec())?.trim_start_matches('\u{feff}').to_owned())
}

/// Decodes UTF-8, UTF-16 or else Windows-1252, and ends each line with LF. Joined files have several byte order marks.
pub(super) fn text(bytes: &[u8]) -> String {
    let letter = |byte: &u8| match byte {
        0x80..=0x9f => WINDOWS.chars().nth(usize::from(*byte - 0x80)),
        _ => Some(char::from(*byte)),
    };
    let text = unicode(bytes).unwrap_or_else(|_| bytes.iter().filter_map(letter).collect());
    unix_lines(&text).replace('\u{feff}', "")
}

/// Replaces the line ends CR LF and CR with LF.
pub(super) fn unix_lines(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_encodings_give_the_same_text() {
        let marked = "\u{feff}ü €Ÿ\r\n";
        let little = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        let files: [Vec<u8>; 4] = [marked.into(), little, big, b"\xfc \x80\x9f\r".to_vec()];
        for bytes in files {
            assert_eq!(text(&bytes), "ü €Ÿ\n");
        }
    }

    #[test]
    fn an_endless_input_is_refused() {
        assert!(all(std::io::repeat(b'a')).is_err());
    }
}
