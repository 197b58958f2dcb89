//! The messages of NTP (RFC 5905), for a client and for a server.
//!
//! The stratum, the leap indicator and the dispersion are constants and not measured: an answer
//! claims a synchronised clock even if the node's chrony has no source, and announces no leap
//! second. The real values are not available, because `adjtimex` needs `unsafe`, and chrony accepts
//! commands only on its privileged socket.

use std::time::Duration;

/// The size of a message without extensions.
const SIZE: usize = 48;
const CLIENT: u8 = 3;
const SERVER: u8 = 4;
/// One more than the stratum of a coordinator without a source, so that a VM prefers any other server that it has.
const STRATUM: u8 = 11;
/// The precision as a power of two in seconds: about a microsecond.
const PRECISION: i8 = -20;
/// The root dispersion in units of 2^-16 seconds: 10 milliseconds.
const DISPERSION: u32 = 655;
/// The reference ID that is customary for a local clock.
const REFERENCE: [u8; 4] = [127, 127, 1, 1];
/// The seconds from 1900 to 1970.
const UNIX_EPOCH: u64 = 2_208_988_800;

/// A request of version 4. The answer repeats `nonce`, which takes the place of the transmit time.
pub fn request(nonce: u64) -> Vec<u8> {
    [&[(4 << 3) | CLIENT][..], &[0; 39], &nonce.to_be_bytes()].concat()
}

/// The server's clock in an answer, in seconds since 1970; `None`: it is for another request.
///
/// This is the vote of a coordinator, whose chrony may report for minutes after its start that it is not synchronised.
pub fn clock(answer: &[u8], nonce: u64) -> Option<i64> {
    let answer: &[u8; SIZE] = answer.first_chunk()?;
    let mode = answer[0] & 7;
    let seconds = i64::from(u32::from_be_bytes(*answer[40..].first_chunk()?));
    (mode == SERVER && seconds != 0 && answer[24..32] == nonce.to_be_bytes())
        .then_some((seconds - UNIX_EPOCH.cast_signed()).rem_euclid(1 << 32))
}

/// The same, but only from a server that is synchronised.
pub fn time(answer: &[u8], nonce: u64) -> Option<i64> {
    let (leap, stratum) = (*answer.first()? >> 6, *answer.get(1)?);
    clock(answer, nonce).filter(|_| leap != 3 && (1..16).contains(&stratum))
}

/// The answer to a client's request; `now` is the time since 1970.
pub fn answer(request: &[u8], now: Duration) -> Option<Vec<u8>> {
    let request: &[u8; SIZE] = request.first_chunk()?;
    let (version, mode, poll) = ((request[0] >> 3) & 7, request[0] & 7, request[2]);
    if mode != CLIENT || !(1..=4).contains(&version) {
        return None;
    }
    let start = [(version << 3) | SERVER, STRATUM, poll, PRECISION.cast_unsigned()];
    let root = [[0; 4], DISPERSION.to_be_bytes(), REFERENCE];
    // The reference, origin, receive and transmit times. The origin is the transmit time of the request.
    let (reference, now) = (timestamp(Duration::from_secs(now.as_secs())), timestamp(now));
    Some([&start[..], root.as_flattened(), &reference, &request[40..], &now, &now].concat())
}

/// A time in the format of NTP, whose seconds wrap in 2036.
fn timestamp(time: Duration) -> [u8; 8] {
    let fraction = (u64::from(time.subsec_nanos()) << 32) / 1_000_000_000;
    ((time.as_secs().wrapping_add(UNIX_EPOCH) << 32) | fraction).to_be_bytes()
}
