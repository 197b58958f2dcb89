//! Sizes and times as people type them on the command line, in the files of VMs and on the web page.
//!
//! `tests/spellings.tsv` has the cases for all three. The cluster file is stricter, because nodes of older releases read it.

use std::str::FromStr;

use super::{BadValue, ByteSize, Period};

/// The size of a sector in bytes.
const SECTOR: u64 = 512;

/// The meaning of a number that people write with a unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    /// Bytes of memory.
    Bytes,
    /// Bytes of a disk, which are rounded up to whole sectors.
    Disk,
    /// Bytes per second, with or without `/s`; 0 is no limit.
    Rate,
    /// Seconds.
    Seconds,
}

impl Unit {
    /// The number that a text means.
    pub fn parse(self, text: &str) -> Result<u64, BadValue> {
        let bytes = |text: &str| text.parse().map(ByteSize::bytes);
        match self {
            Self::Bytes => bytes(text),
            Self::Disk => Ok(bytes(text)?.div_ceil(SECTOR).saturating_mul(SECTOR)),
            Self::Rate if text.trim() == "0" => Ok(0),
            Self::Rate => bytes(text.trim().trim_end_matches("/s")),
            Self::Seconds => Ok(text.parse::<Period>()?.as_duration().as_secs()),
        }
    }
}

impl FromStr for ByteSize {
    type Err = BadValue;

    /// A letter alone is a power of 1024, as in QEMU and systemd.
    fn from_str(text: &str) -> Result<Self, BadValue> {
        let mut text = tidy(text);
        if text.ends_with(['K', 'M', 'G', 'T', 'k', 'm', 'g', 't']) {
            text.push_str("iB");
        }
        strictly(text)
    }
}

impl FromStr for Period {
    type Err = BadValue;

    /// Units are read in any case, except `M`, which can mean months.
    fn from_str(text: &str) -> Result<Self, BadValue> {
        let text = tidy(text);
        strictly(if text.ends_with('M') { text } else { text.to_ascii_lowercase() })
    }
}

/// Replaces special spaces and a decimal comma.
fn tidy(text: &str) -> String {
    text.trim().replace(char::is_whitespace, " ").replace(',', ".")
}

fn strictly<T: serde::de::DeserializeOwned>(text: String) -> Result<T, BadValue> {
    serde_json::from_value(text.into()).map_err(|error| BadValue(error.to_string()))
}
