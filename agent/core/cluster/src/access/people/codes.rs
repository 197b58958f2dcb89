//! The second factor: TOTP (RFC 6238) with the parameters that all apps support, and recovery codes.

use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;
use data_encoding::BASE32_NOPAD;
use trilith_config::secrets::Secret;

use crate::access::tokens::hash;

/// The seconds of one step.
pub const PERIOD: u64 = 30;
/// The number of recovery codes that a person gets.
pub const RECOVERY_CODES: usize = 10;
/// The bytes of a key (RFC 4226, 4).
const KEY: usize = 20;

/// A new key for TOTP, in base32.
pub fn key(random: &[u8; 32]) -> Secret {
    BASE32_NOPAD.encode(&random[..KEY]).into()
}

/// The six digits for a step; `None`: the key is malformed.
pub fn code(key: &str, step: u64) -> Option<String> {
    let key = BASE32_NOPAD.decode(key.as_bytes()).ok().filter(|it| it.len() == KEY)?;
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &key);
    let tag = hmac::sign(&key, &step.to_be_bytes());
    let bytes: &[u8] = tag.as_ref();
    let offset = usize::from(*bytes.last()? & 0xf);
    let number = u32::from_be_bytes(*bytes.get(offset..)?.first_chunk::<4>()?) & 0x7fff_ffff;
    Some(format!("{:06}", number % 1_000_000))
}

/// The step of a code, if that is the present one or next to it. `now` is in seconds since 1970-01-01 UTC.
pub fn step(key: &str, given: &str, now: u64) -> Option<u64> {
    let (given, present) = (plain(given), now / PERIOD);
    let is_given = |it: String| verify_slices_are_equal(it.as_bytes(), given.as_bytes()).is_ok();
    (present.saturating_sub(1)..=present + 1).rfind(|it| code(key, *it).is_some_and(is_given))
}

/// A new recovery code, with 80 random bits.
pub fn recovery(random: &[u8; 32]) -> Secret {
    let text = BASE32_NOPAD.encode(&random[..10]).to_ascii_lowercase();
    [&text[..4], &text[4..8], &text[8..12], &text[12..]].join("-").into()
}

/// Whether a code has the form of a recovery code.
pub fn is_recovery(code: &str) -> bool {
    plain(code).len() == 16
}

/// The form in which a recovery code is stored.
pub fn digest(code: &str) -> String {
    hash(&plain(code))
}

/// The time for which TOTP is refused after this number of wrong codes in a row.
pub fn pause(wrong: u32) -> Duration {
    let seconds = wrong.checked_sub(5).map_or(0, |more| PERIOD << more.min(12));
    Duration::from_secs(seconds.min(86_400))
}

fn plain(code: &str) -> String {
    code.trim().replace([' ', '-'], "").to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: &str = "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ";

    #[test]
    fn codes_are_those_of_rfc_6238() {
        for (now, it) in [(59, "287082"), (1_234_567_890, "005924"), (20_000_000_000, "353130")] {
            assert_eq!(code(EXAMPLE, now / PERIOD).unwrap(), it);
        }
        assert_eq!(code("", 1), None);
    }

    #[test]
    fn code_is_valid_for_three_steps() {
        let is_valid = |late: u64| step(EXAMPLE, "005 924", 1_234_567_830 + late).is_some();
        assert_eq!([29, 30, 119, 120].map(is_valid), [false, true, true, false]);
    }

    #[test]
    fn holder_of_a_password_gets_few_guesses_in_a_year() {
        assert_eq!([4, 5, 6, u32::MAX].map(|it| pause(it).as_secs()), [0, 30, 60, 86_400]);
        assert!((1..400).map(pause).sum::<Duration>().as_secs() > 365 * 86_400);
    }
}
