//! Tickets, with which a client without a token opens the console or the screen of one VM.
//!
//! A ticket is valid once, for a minute, on the node that has issued it. It is only in the memory of this node's API.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use trilith_config::secrets::Secret;
use trilith_types::names::hex;
use utoipa::ToSchema;

/// The beginning of every ticket.
pub const PREFIX: &str = "trt_";
/// The lifetime of a ticket in seconds.
pub const LIFETIME: u64 = 60;
/// The number of unused tickets that a node keeps.
pub const MOST: usize = 1024;
/// The paths of the routes that accept a ticket.
pub const PATHS: [&str; 2] = ["/v1/vms/{name}/console", "/v1/vms/{name}/screen"];

/// A ticket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TicketView {
    /// The ticket, for the header `Authorization: Bearer TICKET`. The answer to a plan does not have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub ticket: Option<Secret>,
    /// The number of seconds for which it is valid.
    pub lifetime: u64,
    /// The URL of the VM on the node that accepts the ticket. Add `/console` or `/screen`.
    pub url: String,
}

/// The unused tickets of a node, each with the rights `R` that it gives. Times are seconds of a monotonic clock.
#[derive(Debug)]
pub struct Tickets<R> {
    /// The end and the rights, by the SHA-256 of the ticket. So the time of a search tells nothing about a ticket.
    unused: BTreeMap<Vec<u8>, (u64, R)>,
}

impl<R> Default for Tickets<R> {
    fn default() -> Self {
        Self { unused: BTreeMap::new() }
    }
}

impl<R> Tickets<R> {
    /// Issues a ticket with the secret `random`; `None`: there are [`MOST`] valid ones already.
    pub fn issue(&mut self, rights: R, random: &[u8; 32], now: u64) -> Option<Secret> {
        self.unused.retain(|_, (end, _)| now < *end);
        if self.unused.len() >= MOST {
            return None;
        }
        let text = Secret::from(format!("{PREFIX}{}", hex(random)));
        self.unused.insert(hash(text.reveal()), (now.saturating_add(LIFETIME), rights));
        Some(text)
    }

    /// Uses a ticket up, and returns its rights; `None`: it is unknown, used or expired.
    pub fn redeem(&mut self, text: &str, now: u64) -> Option<R> {
        self.unused.remove(&hash(text)).filter(|(end, _)| now < *end).map(|(_, rights)| rights)
    }
}

fn hash(text: &str) -> Vec<u8> {
    digest(&SHA256, text.as_bytes()).as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ticket_is_valid_once_and_for_a_minute() {
        let mut tickets = Tickets::default();
        let [first, second] =
            [1, 2].map(|number| tickets.issue(number, &[number; 32], 100).unwrap());
        assert_eq!(tickets.redeem(PREFIX, 100), None);
        assert_eq!(tickets.redeem(first.reveal(), 159), Some(1));
        assert_eq!(tickets.redeem(first.reveal(), 159), None);
        assert_eq!(tickets.redeem(second.reveal(), 160), None);
    }

    #[test]
    fn expired_tickets_make_room_for_new_ones() {
        let mut tickets = Tickets::default();
        for number in 0..MOST {
            let mut random = [0; 32];
            random[..size_of::<usize>()].copy_from_slice(&number.to_le_bytes());
            assert!(tickets.issue((), &random, 0).is_some());
        }
        assert_eq!(tickets.issue((), &[9; 32], 59), None);
        assert!(tickets.issue((), &[9; 32], 60).is_some());
    }
}
