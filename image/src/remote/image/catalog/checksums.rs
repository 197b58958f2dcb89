//! Finds the digest of a file in a publisher's list.
//!
//! A line is `DIGEST  NAME` or `DIGEST *NAME` (GNU), `SHA256 (NAME) = DIGEST` (BSD), or a digest alone. Other lines, such
//! as comments and the signature of a clear-signed list, are skipped. The list is trusted because of HTTPS.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use crate::remote::image::source::Checksum;

/// The number of hexadecimal digits of a SHA-256.
const SHA256: usize = 64;
/// The number of hexadecimal digits of a SHA-512.
const SHA512: usize = 128;

struct Line<'a> {
    /// Empty for a digest alone.
    name: &'a str,
    digest: &'a str,
}

/// Returns the digests of the file with this name. `is_own`: the list is named after the file, such as `NAME.sha256`. It may
/// then have no name (Alpine), or that of the dated build to which the file is a link (openSUSE).
///
/// # Errors
/// The list has no digest of the file, or different ones of one algorithm.
pub(super) fn find(list: &str, name: &str, is_own: bool) -> Result<Checksum> {
    let mut lines: Vec<Line<'_>> = list.lines().filter_map(parse).collect();
    if !is_own || lines.iter().any(|it| it.name == name) {
        lines.retain(|it| it.name == name);
    }
    ensure!(!lines.is_empty(), "the list has no SHA-256 or SHA-512 of {name}");
    let only = |digits: usize| -> Result<Option<String>> {
        let digests = lines.iter().map(|it| it.digest).filter(|it| it.len() == digits);
        let mut digests: BTreeSet<String> = digests.map(str::to_ascii_lowercase).collect();
        ensure!(digests.len() <= 1, "the list has different digests of {name}");
        Ok(digests.pop_first())
    };
    Ok(Checksum { sha256: only(SHA256)?, sha512: only(SHA512)? })
}

fn parse(line: &str) -> Option<Line<'_>> {
    let line = line.trim();
    let (first, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    let rest = rest.trim_start();
    let (name, digest) = match first {
        "SHA256" | "SHA512" => rest.strip_prefix('(')?.rsplit_once(") = ")?,
        _ => (rest.strip_prefix('*').unwrap_or(rest), first),
    };
    let is_digest =
        [SHA256, SHA512].contains(&digest.len()) && digest.bytes().all(|it| it.is_ascii_hexdigit());
    is_digest.then_some(Line { name: name.trim_start_matches("./"), digest })
}
