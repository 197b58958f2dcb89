//! The recovery code: 136 random bits and a checksum of 24 bits, written as eight groups of four characters.

use std::fmt;
use std::str::FromStr;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use data_encoding::{Encoding, Specification};
use zeroize::Zeroizing;

use crate::secret::Secret;

/// The random bytes of a code.
const RANDOM: usize = 17;
/// The bytes of its checksum.
const CHECKSUM: usize = 3;
/// The characters of a code.
const LENGTH: usize = (RANDOM + CHECKSUM) * 8 / 5;
/// The characters in a group.
const GROUP: usize = 4;

/// A recovery code.
#[derive(Clone, PartialEq, Eq)]
pub struct Code(Zeroizing<[u8; RANDOM]>);

/// Why a text is no recovery code. The error never contains the text.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadCode {
    /// It has this number of characters.
    #[error("a recovery code has {LENGTH} letters and digits, and this one has {0}")]
    Length(usize),
    /// It has a character that no code has, or another checksum.
    #[error("the recovery code has a typing error: compare it with your copy")]
    Typo,
}

impl Code {
    /// The code with these random bytes.
    pub fn new(random: [u8; RANDOM]) -> Self {
        Self(Zeroizing::new(random))
    }

    /// The code as it is printed.
    pub fn text(&self) -> Secret {
        let bytes = Zeroizing::new([&self.0[..], &self.checksum()].concat());
        let letters = Zeroizing::new(base32().encode(&bytes));
        let groups = (0..LENGTH).step_by(GROUP).filter_map(|at| letters.get(at..at + GROUP));
        groups.collect::<Vec<_>>().join("-").into()
    }

    /// Derives the key for one purpose. The code is random, so no slow function is needed.
    pub fn key(&self, purpose: &str) -> Zeroizing<[u8; 32]> {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &*self.0), purpose.as_bytes());
        let mut key = Zeroizing::new([0; 32]);
        key.copy_from_slice(tag.as_ref());
        key
    }

    fn checksum(&self) -> Vec<u8> {
        digest(&SHA256, &*self.0).as_ref().iter().copied().take(CHECKSUM).collect()
    }
}

/// Accepts any case, any separators, and the letters that look like 0, 1 and V.
impl FromStr for Code {
    type Err = BadCode;

    fn from_str(text: &str) -> Result<Self, BadCode> {
        let letters = text.chars().filter(|it| it.is_alphanumeric());
        let letters = letters.map(|letter| match letter.to_ascii_uppercase() {
            'O' => '0',
            'I' | 'L' => '1',
            'U' => 'V',
            other => other,
        });
        let letters = Zeroizing::new(letters.collect::<String>());
        if letters.chars().count() != LENGTH {
            return Err(BadCode::Length(letters.chars().count()));
        }
        let bytes = Zeroizing::new(base32().decode(letters.as_bytes()).map_err(|_| BadCode::Typo)?);
        let (random, checksum) = bytes.split_first_chunk().ok_or(BadCode::Typo)?;
        Some(Self::new(*random)).filter(|code| code.checksum() == checksum).ok_or(BadCode::Typo)
    }
}

impl fmt::Debug for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Code(…)")
    }
}

/// Crockford's base32, which has no letters that look like others.
#[expect(clippy::expect_used, reason = "32 different ASCII characters are a valid alphabet")]
fn base32() -> Encoding {
    let mut specification = Specification::new();
    specification.symbols.push_str("0123456789ABCDEFGHJKMNPQRSTVWXYZ");
    specification.encoding().expect("a valid alphabet")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A printed code must work in every later release.
    const PRINTED: &str = "006H-M9SM-8575-PT3N-GA7S-SADP-RF88-SCDZ";

    #[test]
    fn a_printed_code_is_read_in_any_spelling_and_gives_the_same_keys() {
        let code = Code::new(std::array::from_fn(|at| u8::try_from(at * 13).unwrap()));
        assert_eq!(code.text().reveal(), PRINTED);
        let careless = PRINTED.to_lowercase().replace('-', " ").replace('0', "O").replace('1', "l");
        for text in
            [PRINTED, &careless, &PRINTED.replace('-', ""), &format!("\u{feff}{PRINTED}\r\n")]
        {
            assert_eq!(text.parse(), Ok(code.clone()), "{text}");
        }
        assert_eq!(code.key("a")[..4], [135, 153, 51, 123]);
        assert_ne!(code.key("a"), code.key("b"));
    }

    #[test]
    fn each_wrong_swapped_or_missing_character_is_detected() {
        let letters: Vec<char> = PRINTED.replace('-', "").chars().collect();
        let is_refused = |typed: &[char]| String::from_iter(typed).parse::<Code>().is_err();
        for at in 0..LENGTH {
            for wrong in "0123456789ABCDEFGHJKMNPQRSTVWXYZä".chars().filter(|it| *it != letters[at])
            {
                let mut typed = letters.clone();
                typed[at] = wrong;
                assert!(is_refused(&typed), "{wrong} at {at}");
            }
            let mut swapped = letters.clone();
            swapped.swap(at, (at + 1) % LENGTH);
            assert!(swapped == letters || is_refused(&swapped), "swap at {at}");
        }
        assert_eq!(PRINTED[1..].parse::<Code>(), Err(BadCode::Length(31)));
    }
}
