//! The version of a release, and the order of two versions.
//!
//! The order is the one by which systemd-boot chooses the newest system on the ESP (UAPI group, UAPI.10 Version Format
//! Specification; `strverscmp_improved` in systemd), so that the agent and the boot loader agree.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::names::BadValue;

/// The prefix of the names of all files and partitions of a release.
const PREFIX: &str = "trilith_";
/// A GPT partition label has 36 characters (UEFI 2.10, 5.3.3).
const LONGEST: usize = 36 - PREFIX.len();

/// The version of a release, as in file names and partition labels. The convention is `YYYY.MM.DD-N`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Version(String);

impl Version {
    /// The version as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Makes a version from a number.
    pub fn number(number: u64) -> Self {
        Self(number.to_string())
    }

    /// The name of this release's files and partitions.
    pub fn label(&self) -> String {
        format!("{PREFIX}{self}")
    }

    /// Reads the version from such a name. `None`: the name belongs to no release.
    pub fn of_label(label: &str) -> Option<Self> {
        label.strip_prefix(PREFIX)?.parse().ok()
    }
}

impl TryFrom<String> for Version {
    type Error = BadValue;

    fn try_from(text: String) -> Result<Self, BadValue> {
        let allowed = |c: char| c.is_ascii_alphanumeric() || ".-~^".contains(c);
        if !text.starts_with(|c: char| c.is_ascii_alphanumeric()) || !text.chars().all(allowed) {
            let rule = "a version consists of letters, digits, '.', '-', '~' and '^', such as 2026.11.21-1";
            return Err(BadValue(rule.into()));
        }
        if text.len() > LONGEST {
            let rule = format!(
                "a version has at most {LONGEST} characters, because partition labels contain it"
            );
            return Err(BadValue(rule));
        }
        Ok(Self(text))
    }
}

impl FromStr for Version {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, BadValue> {
        Self::try_from(text.to_owned())
    }
}

impl From<Version> for String {
    fn from(version: Version) -> Self {
        version.0
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Ord for Version {
    /// Versions with different texts are never equal in this order, although the boot loader treats `1.01` and `1.1` as
    /// equal.
    fn cmp(&self, other: &Self) -> Ordering {
        compare(self.as_str(), other.as_str()).then_with(|| self.as_str().cmp(other.as_str()))
    }
}

impl PartialOrd for Version {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Compares two texts that contain versions, by the rules of the boot loader. Characters that cannot be in a version
/// only separate its parts.
pub fn compare(left: &str, right: &str) -> Ordering {
    let (mut left, mut right) = (skip(left), skip(right));
    loop {
        // A part after `~` is older than everything else, even than the end of the text: `1~rc1` is older than `1`.
        if let Some(order) = mark('~', &mut left, &mut right) {
            return order;
        }
        if left.is_empty() || right.is_empty() {
            return (!left.is_empty()).cmp(&!right.is_empty());
        }
        // In this order: `1-1` is older than `1^1`, which is older than `1.1`.
        for separator in ['-', '^', '.'] {
            if let Some(order) = mark(separator, &mut left, &mut right) {
                return order;
            }
        }
        let order = if left.starts_with(digit) || right.starts_with(digit) {
            numbers(take(&mut left, digit), take(&mut right, digit))
        } else {
            take(&mut left, letter).cmp(take(&mut right, letter))
        };
        if order.is_ne() {
            return order;
        }
        (left, right) = (skip(left), skip(right));
    }
}

/// Compares two texts by their first character: the one that begins with `mark` is older. If both begin with it, it is
/// removed. `None` if both or neither begin with it.
fn mark(mark: char, left: &mut &str, right: &mut &str) -> Option<Ordering> {
    let (bare_left, bare_right) = (left.strip_prefix(mark), right.strip_prefix(mark));
    if let (Some(bare_left), Some(bare_right)) = (bare_left, bare_right) {
        (*left, *right) = (skip(bare_left), skip(bare_right));
        return None;
    }
    Some(bare_left.is_none().cmp(&bare_right.is_none())).filter(|order| order.is_ne())
}

/// Compares two numbers of any length by value. An empty text is older than any number.
fn numbers(left: &str, right: &str) -> Ordering {
    let value = |digits: &str| digits.trim_start_matches('0').to_owned();
    let (short, long) = (value(left), value(right));
    (!left.is_empty())
        .cmp(&!right.is_empty())
        .then_with(|| short.len().cmp(&long.len()))
        .then_with(|| short.cmp(&long))
}

fn skip(text: &str) -> &str {
    text.trim_start_matches(|c: char| !c.is_ascii_alphanumeric() && !".-~^".contains(c))
}

fn take<'a>(text: &mut &'a str, of: fn(char) -> bool) -> &'a str {
    let end = text.find(|c| !of(c)).unwrap_or(text.len());
    let (taken, rest) = text.split_at(end);
    *text = rest;
    taken
}

fn digit(c: char) -> bool {
    c.is_ascii_digit()
}

fn letter(c: char) -> bool {
    c.is_ascii_alphabetic()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_accepts_only_its_characters_and_length() {
        for good in ["2026.11.21-1", "1", "2.0~rc1", &"1".repeat(28)] {
            assert_eq!(good.parse::<Version>().unwrap().to_string(), good);
        }
        for bad in ["", "-1", "1_2", "1/2", "ä", "1 2", &"1".repeat(29)] {
            assert!(bad.parse::<Version>().is_err(), "{bad}");
        }
    }

    #[test]
    fn label_contains_the_version() {
        let version: Version = "1.0-1".parse().unwrap();
        assert_eq!(version.label(), "trilith_1.0-1");
        assert_eq!(Version::of_label("trilith_1.0-1"), Some(version));
        assert_eq!(Version::of_label("_empty"), None);
        assert_eq!(Version::of_label("trilith_"), None);
    }

    /// Each version is older than the next one. `systemd-analyze compare-versions` of systemd 257 gives the same result
    /// for every pair.
    const RISING: &[&str] = &[
        "~1",
        "",
        "a",
        "b",
        "0~rc1",
        "0",
        "1~rc1",
        "1~rc2",
        "1",
        "1-1",
        "1-1.1",
        "1-2",
        "1-10",
        "1^1",
        "1^2",
        "1.a",
        "1.1",
        "1.1.1",
        "1.2",
        "1.9",
        "1.10",
        "1a",
        "2026.11.21-0",
        "2026.11.21-1",
        "2026.11.22-0",
        "18446744073709551616000",
    ];

    #[test]
    fn versions_have_the_order_of_systemd() {
        for (at, older) in RISING.iter().enumerate() {
            for (place, other) in RISING.iter().enumerate() {
                assert_eq!(compare(older, other), at.cmp(&place), "{older} and {other}");
            }
        }
    }

    #[test]
    fn characters_outside_of_versions_only_separate() {
        assert_eq!(compare("trilith_1.9", "trilith_1.10"), Ordering::Less);
        assert_eq!(compare("1_2", "1+2"), Ordering::Equal);
        assert_eq!(compare("1.01", "1.1"), Ordering::Equal);
        let version = |text: &str| text.parse::<Version>().unwrap();
        assert!(version("1.01") < version("1.1"), "different texts are different versions");
    }
}
