//! Checks passwords, and slows down guessing.
//!
//! A guess at a password shows nothing without the right code. So wrong passwords count for nobody, and the queue of an
//! address only shares out the time for hashes. Wrong codes count for the person, from any address, but only with the right
//! password. The counts are in memory: a write would reveal that password by its duration.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use argon2::{Algorithm, Argon2, Params, Version};
use axum::http::StatusCode;
use tokio::sync::{OwnedMutexGuard, Semaphore};
use tokio::time::{Instant, sleep_until};
use tracing::warn;
use trilith_cluster::access::people::{PasswordHash, User, codes};
use trilith_config::secrets::Secret;
use trilith_host::task::blocking;
use trilith_types::names::hex;

use crate::api::random;
use crate::failure::Failure;

/// The memory of a new hash in KiB, and its passes, as OWASP recommends.
const COST: (u32, u32) = (19 * 1024, 2);
/// Maximum of concurrent hashes.
const HASHES: usize = 2;
/// The least time between two tries of an address. It is short, because people can share the address with a stranger.
const SPACING: Duration = Duration::from_millis(50);
/// The further time that a refusal takes.
const DELAY: Duration = Duration::from_secs(1);
/// Maximum of waiting tries of an address.
const WAITING: usize = 24;

/// The queue of an address, with the earliest time of its next try.
type Queue = Arc<tokio::sync::Mutex<Instant>>;

/// The recent tries on this node.
pub(crate) struct Guesses {
    addresses: Mutex<BTreeMap<IpAddr, Queue>>,
    /// The number of wrong codes and the end of the pause, by [`User::generation`].
    wrong: Mutex<BTreeMap<String, (u32, Instant)>>,
    hashes: Arc<Semaphore>,
}

/// The running try of an address.
pub(crate) struct Turn(OwnedMutexGuard<Instant>);

impl Turn {
    /// Lets the next try begin, and waits, so that the duration of a refusal does not show its cause.
    pub(crate) async fn fail(self) {
        let end = *self.0 + DELAY;
        drop(self);
        sleep_until(end).await;
    }
}

impl Guesses {
    pub(crate) fn new() -> Self {
        let hashes = Arc::new(Semaphore::new(HASHES));
        Self { addresses: Mutex::default(), wrong: Mutex::default(), hashes }
    }

    /// Waits until an address may try. Its clients are served in the order of their arrival.
    pub(crate) async fn turn(&self, from: IpAddr) -> Result<Turn, Failure> {
        let queue = self.queue(from);
        if Arc::strong_count(&queue) > WAITING {
            let reason = "too many sign-ins from this address are waiting: try again";
            return Err(Failure::new(StatusCode::TOO_MANY_REQUESTS, reason));
        }
        let mut next = queue.lock_owned().await;
        // The spacing, which also follows a try that was abandoned.
        sleep_until(*next).await;
        *next = Instant::now() + SPACING;
        Ok(Turn(next))
    }

    fn queue(&self, from: IpAddr) -> Queue {
        let network = match from.to_canonical() {
            // One computer can use all addresses of its /64.
            IpAddr::V6(ip) => IpAddr::V6(Ipv6Addr::from_bits(ip.to_bits() & (u128::MAX << 64))),
            ip @ IpAddr::V4(_) => ip,
        };
        let now = Instant::now();
        let mut all = self.addresses.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, it| Arc::strong_count(it) > 1 || it.try_lock().is_ok_and(|at| *at > now));
        Arc::clone(all.entry(network).or_insert_with(|| Arc::new(tokio::sync::Mutex::new(now))))
    }

    /// Counts a code that came with the right password. Returns whether it is accepted.
    pub(crate) fn accepts(&self, user: &User, code: &str, is_right: bool) -> bool {
        let now = Instant::now();
        let mut all = self.wrong.lock().unwrap_or_else(PoisonError::into_inner);
        let (count, end) = all.get(&user.generation).copied().unwrap_or((0, now));
        // Nobody can guess a recovery code, so it lets the person in during a pause.
        if end > now {
            return is_right && codes::is_recovery(code);
        }
        if is_right {
            all.remove(&user.generation);
            return true;
        }
        let (name, pause) = (&user.name, codes::pause(count + 1));
        all.insert(user.generation.clone(), (count + 1, now + pause));
        if !pause.is_zero() {
            let seconds = pause.as_secs();
            warn!("only recovery codes of {name} count for {seconds} s, after wrong codes");
        }
        false
    }

    /// The hash of a new password.
    pub(crate) async fn hash(&self, password: &Secret) -> Result<PasswordHash, Failure> {
        let salt = hex(&random()?);
        let digest = self.digest(password.clone(), salt.clone(), COST).await?;
        Ok(PasswordHash { memory: COST.0, passes: COST.1, salt, digest })
    }

    /// Whether a password has this hash. Without a hash, it takes the same work.
    pub(crate) async fn verify(
        &self,
        password: &Secret,
        hash: Option<&PasswordHash>,
    ) -> Result<bool, Failure> {
        let Some(hash) = hash else { return self.hash(password).await.map(|_| false) };
        let cost = (hash.memory, hash.passes);
        Ok(hash.is(&self.digest(password.clone(), hash.salt.clone(), cost).await?))
    }

    async fn digest(
        &self,
        password: Secret,
        salt: String,
        (memory, passes): (u32, u32),
    ) -> Result<Secret, Failure> {
        let permit = Arc::clone(&self.hashes).acquire_owned().await;
        let work = move || -> Result<Secret, argon2::Error> {
            let (cost, mut digest) = (Params::new(memory, passes, 1, None)?, [0_u8; 32]);
            let argon = Argon2::new(Algorithm::Argon2id, Version::V0x13, cost);
            argon.hash_password_into(password.reveal().as_bytes(), salt.as_bytes(), &mut digest)?;
            // The thread has the permit, because it continues if the client disconnects.
            drop(permit);
            Ok(hex(&digest).into())
        };
        let done = blocking(work).await.map_err(|_| Failure::internal("the request has failed"))?;
        done.map_err(|error| Failure::internal(format!("cannot hash the password: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn abandoned_try_delays_only_its_own_network() {
        let (guesses, start) = (Guesses::new(), Instant::now());
        for (from, turns) in [("fd00::1", 0), ("192.0.2.1", 0), ("fd00::2", 1), ("fd01::1", 1)] {
            drop(guesses.turn(from.parse().unwrap()).await.unwrap());
            assert_eq!(start.elapsed().as_millis() / SPACING.as_millis(), turns, "{from}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn refusals_of_a_stranger_do_not_hold_up_the_address() {
        let (guesses, from, start) = (Guesses::new(), IpAddr::from([192, 0, 2, 1]), Instant::now());
        for _ in 0..16 {
            tokio::spawn(guesses.turn(from).await.unwrap().fail());
        }
        assert!(start.elapsed() < DELAY);
    }

    /// The example of the reference implementation.
    #[tokio::test]
    async fn hash_is_argon2id() {
        let (guesses, password) = (Guesses::new(), Secret::from("password".to_owned()));
        let digest = guesses.digest(password, "somesalt".into(), (256, 2)).await.unwrap();
        let expected = "9dfeb910e80bad0311fee20f9c0e2b12c17987b4cac90c2ef54d5b3021c68bfe";
        assert_eq!(digest.reveal(), expected);
    }
}
