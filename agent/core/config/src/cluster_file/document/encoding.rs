//! Decodes the text files that people give. No encoding is guessed: a wrong one would change names and passwords.

use encoding_rs::{Encoding, UTF_8};

use crate::cluster_file::tidy::is_secret_key;

/// Longest displayed part of a line, in characters.
const LONGEST: usize = 80;

/// Why the bytes of a file are not a text. The message contains the line, unless that may have a
/// secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not {encoding}: save the file as {encoding}{shown}")]
pub struct NotText {
    line: usize,
    encoding: &'static str,
    /// The line below the message, with `�` for each wrong character.
    shown: String,
}

/// Decodes a file that declares no encoding: UTF-8, unless it begins with a byte order mark.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    decode_as(bytes, UTF_8)
}

/// Decodes a file that declares this encoding. A byte order mark takes precedence, and is removed.
pub fn decode_as(bytes: &[u8], declared: &'static Encoding) -> Result<String, NotText> {
    let (text, used, has_errors) = declared.decode(bytes);
    // UTF-16 without a byte order mark is valid UTF-8, with a zero in each ASCII character.
    let wrong = text.find('\0').filter(|at| *at < 2);
    match wrong.or_else(|| text.find('\u{fffd}').filter(|_| has_errors)) {
        Some(at) => Err(not_text(&text, at, used)),
        None => Ok(text.into_owned()),
    }
}

fn not_text(text: &str, wrong: usize, encoding: &'static Encoding) -> NotText {
    let line = text[..wrong].split('\n').count();
    let source = text.split('\n').nth(line - 1).unwrap_or_default();
    let may_be_secret =
        source.split([':', ',', '{', ' ', '"', '\'']).any(|word| is_secret_key(word.trim()));
    let visible = source.chars().filter(|c| !c.is_control()).take(LONGEST);
    let shown = if may_be_secret {
        String::new()
    } else {
        format!("\n{line} | {}", visible.collect::<String>())
    };
    NotText { line, encoding: encoding.name(), shown }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_takes_precedence_over_the_declared_encoding() {
        let text = "version: 1\nname: Küche\n";
        let marked = format!("\u{feff}{text}");
        let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [&little, &big, marked.as_bytes()] {
            assert_eq!(decode_as(bytes, encoding_rs::GBK).as_deref(), Ok(text));
        }
        assert_eq!(decode(text.as_bytes()).as_deref(), Ok(text));
        assert_eq!(decode(b"").as_deref(), Ok(""));
        assert!(decode(&little[2..]).is_err() && decode(b"a\0b\0").is_err());
        let error = decode_as(b"\n\xff", encoding_rs::GBK).unwrap_err();
        assert!(error.to_string().starts_with("line 2 is not GBK"), "{error}");
    }

    #[test]
    fn a_line_in_another_code_page_is_named_and_shown() {
        let message = |text: &[u8]| decode(text).unwrap_err().to_string();
        assert_eq!(
            message(b"version: 1\nname: K\xfcche\r\n"),
            "line 2 is not UTF-8: save the file as UTF-8\n2 | name: K\u{fffd}che"
        );
        assert_eq!(
            message(b"- {password: M\xfcller}"),
            "line 1 is not UTF-8: save the file as UTF-8"
        );
    }
}
