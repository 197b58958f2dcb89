//! The edition of a bundle: a growing number that orders the bundles of a node by age.
//!
//! Each time `trilith` makes bundles, it writes a new edition as a comment into the signed text, which agents of older
//! releases ignore. A bundle without an edition comes from an older release, and counts as older than all others.

use std::cmp::Reverse;
use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_types::names::{BadValue, sha256_hex};

/// The edition of a bundle.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Edition(Option<u64>);

/// The beginning of the comment.
const MARK: &str = "# edition: ";

/// The text for a bundle without an edition.
const NONE: &str = "none";

impl Edition {
    /// The edition for bundles that are made now, from the time in seconds since 1970-01-01 UTC. It is always newer
    /// than `last`, even if the clock was set back. Because it is based on the time, it also grows when two people make
    /// bundles on two computers with copies of the same secrets file.
    #[must_use]
    pub fn next(last: Self, now: u64) -> Self {
        Self(Some(last.0.map_or(now, |last| now.max(last.saturating_add(1)))))
    }

    /// The seconds since the bundle was made; `None`: it has no edition.
    pub fn age(self, now: u64) -> Option<u64> {
        self.0.map(|made| now.saturating_sub(made))
    }

    /// Reads the text form of an edition.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        if text == NONE { Some(Self(None)) } else { text.parse().ok().map(|it| Self(Some(it))) }
    }

    /// Adds the edition to the text of a bundle, before it is signed.
    pub(super) fn mark(self, body: &str) -> String {
        format!("{MARK}{self}\n{body}")
    }

    /// Reads the edition from the text of a bundle.
    pub(super) fn of(body: &str) -> Self {
        let line = body.lines().next().and_then(|line| line.strip_prefix(MARK));
        line.and_then(Self::parse).unwrap_or_default()
    }
}

impl fmt::Display for Edition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(number) => number.fmt(f),
            None => f.write_str(NONE),
        }
    }
}

impl TryFrom<String> for Edition {
    type Error = BadValue;

    fn try_from(text: String) -> Result<Self, BadValue> {
        let rule = || BadValue(format!("the edition of a bundle is a number or `{NONE}`"));
        Self::parse(&text).ok_or_else(rule)
    }
}

impl From<Edition> for String {
    fn from(edition: Edition) -> Self {
        edition.to_string()
    }
}

/// The fingerprint of a cluster file, which shows whether bundles of different editions have the same one.
pub fn fingerprint(cluster_file: &str) -> String {
    format!("{:.16}", sha256_hex(cluster_file.as_bytes()))
}

/// The bundle that one source has for the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Offer {
    /// The source has no bundle.
    Nothing,
    /// The source has a bundle that cannot be used.
    Bad,
    /// The source has a valid bundle with this edition.
    Good(Edition),
}

/// The editions that a machine has stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Known {
    /// The newest edition that the machine has accepted.
    pub newest: Edition,
    /// An older edition that an operator wants to return to.
    pub accepted: Option<Edition>,
    /// Whether a bundle is in force. It stays in force if no other one is chosen.
    pub in_force: bool,
}

impl Known {
    /// Whether a bundle with this edition is too old.
    pub fn refuses(&self, edition: Edition) -> bool {
        edition < self.newest && self.accepted != Some(edition)
    }
}

/// Chooses the source of the node's bundle; `offers` are in the order of preference.
///
/// 1. The newest bundle, if it is newer than all that the machine has ever accepted, wherever it is.
/// 2. The bundle that an operator wants to return to.
/// 3. The bundle with the edition that the machine has accepted last.
///
/// Among equal editions, the first source is chosen. Bundles without an edition are equal. While a bundle is in force,
/// an equal one is not chosen if a source before it has a fault: somebody has put a wrong bundle there, and the fault
/// must be reported.
pub fn choose(offers: &[Offer], known: &Known) -> Option<usize> {
    let good = || {
        offers.iter().enumerate().filter_map(|(at, offer)| match offer {
            Offer::Good(edition) => Some((at, *edition)),
            Offer::Nothing | Offer::Bad => None,
        })
    };
    let newer = good().filter(|(_, edition)| *edition > known.newest);
    if let Some((at, _)) = newer.max_by_key(|(at, edition)| (*edition, Reverse(*at))) {
        return Some(at);
    }
    let accepted = good().find(|(_, edition)| known.accepted == Some(*edition));
    let same = || good().find(|(_, edition)| *edition == known.newest);
    let (at, _) = accepted.or_else(same)?;
    let faulty = offers.iter().take(at).any(|offer| *offer == Offer::Bad);
    (!known.in_force || !faulty).then_some(at)
}

#[cfg(test)]
mod tests {
    use super::Offer::{Bad, Nothing};
    use super::*;

    fn edition(number: u64) -> Edition {
        Edition(Some(number))
    }

    fn good(number: u64) -> Offer {
        Offer::Good(edition(number))
    }

    const OLD: Offer = Offer::Good(Edition(None));

    #[test]
    fn next_edition_is_newer_even_if_the_clock_was_set_back() {
        let first = Edition::next(Edition::default(), 1000);
        assert_eq!(first, edition(1000));
        assert_eq!(Edition::next(first, 1000), edition(1001), "in the same second");
        assert_eq!(Edition::next(first, 10), edition(1001), "the clock was set back");
        assert_eq!(Edition::next(first, 5000), edition(5000));
        assert!(Edition::default() < edition(0));
        for edition in [Edition::default(), first] {
            assert_eq!(Edition::parse(&format!("{edition}\n")), Some(edition));
        }
        assert_eq!(Edition::parse("yesterday"), None);
    }

    #[test]
    fn newest_bundle_is_chosen_from_any_source() {
        let boot = |newest| Known { newest, ..Known::default() };
        let running = |newest| Known { newest, in_force: true, ..Known::default() };
        for (offers, known, chosen, why) in [
            (vec![Nothing, good(1), good(2)], boot(Edition(None)), Some(2), "the newest"),
            (
                vec![good(1), Nothing, good(2)],
                boot(edition(2)),
                Some(2),
                "the edition that was accepted last",
            ),
            (vec![good(2), good(2)], boot(edition(2)), Some(0), "the first of equals"),
            (vec![good(1), OLD], boot(edition(2)), None, "removed operators stay locked out"),
            (
                vec![OLD, good(1)],
                boot(Edition(None)),
                Some(1),
                "a bundle without an edition is the oldest",
            ),
            (vec![OLD, OLD], boot(Edition(None)), Some(0), "bundles without editions are equal"),
            (vec![Bad, good(2)], boot(edition(2)), Some(1), "no bundle is in force"),
            (vec![Bad, OLD], running(Edition(None)), None, "the fault is reported"),
            (vec![Bad, good(2)], running(edition(2)), None, "the fault is reported"),
            (vec![Bad, good(3)], running(edition(2)), Some(1), "newer than the bundle in force"),
            (vec![good(1)], running(edition(2)), None, "an old medium was plugged in"),
            (vec![], running(edition(2)), None, "nothing"),
        ] {
            assert_eq!(choose(&offers, &known), chosen, "{why}: {offers:?}");
        }
    }

    /// The choice lasts until the machine finds a bundle that is newer than all accepted ones.
    #[test]
    fn older_bundle_is_chosen_if_an_operator_accepts_it() {
        let known = Known { newest: edition(3), accepted: Some(edition(1)), in_force: false };
        assert_eq!(choose(&[good(2), good(1), good(3)], &known), Some(1));
        assert_eq!(choose(&[good(4), good(1)], &known), Some(0));
        assert!(known.refuses(edition(2)) && !known.refuses(edition(1)));
        let known = Known { accepted: Some(Edition(None)), ..known };
        assert_eq!(choose(&[good(1), OLD], &known), Some(1));
    }
}
