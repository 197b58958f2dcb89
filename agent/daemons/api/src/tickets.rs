//! The unused tickets of this node ([`trilith_cluster::access::tickets`]).

use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::time::Instant;
use trilith_cluster::access::tickets;
use trilith_config::secrets::Secret;

use crate::access::Identity;

/// The tickets, each with the identity that its holder gets.
pub(crate) struct Tickets {
    begin: Instant,
    unused: Mutex<tickets::Tickets<Identity>>,
}

impl Tickets {
    pub(crate) fn new() -> Self {
        Self { begin: Instant::now(), unused: Mutex::default() }
    }

    /// Issues a ticket with the secret `random`; `None`: too many are unused.
    pub(crate) fn issue(&self, holder: Identity, random: &[u8; 32]) -> Option<Secret> {
        self.unused().issue(holder, random, self.begin.elapsed().as_secs())
    }

    /// Uses a ticket up; `None`: it is not valid.
    pub(crate) fn redeem(&self, text: &str) -> Option<Identity> {
        self.unused().redeem(text, self.begin.elapsed().as_secs())
    }

    fn unused(&self) -> MutexGuard<'_, tickets::Tickets<Identity>> {
        self.unused.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
