//! Limits for each operator and token, so that a client in a loop does not displace the others.

use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum of concurrent connections of identified clients on each address.
pub const CONNECTIONS: usize = 256;
/// The time for which the refusals of a client are counted together.
pub const PERIOD: Duration = Duration::from_mins(1);
/// The number of refusals in this time that are logged one by one.
const LOGGED: u64 = 30;

/// The number of connections of each client to one address.
#[derive(Debug, Default)]
pub struct Connections(BTreeMap<String, usize>);

impl Connections {
    /// Adds a connection, if its client has fewer than are free. So a client gets half of what the others leave.
    pub fn open(&mut self, client: &str) -> bool {
        let own = self.0.get(client).copied().unwrap_or_default();
        let has_room = own + self.0.values().sum::<usize>() < CONNECTIONS;
        if has_room {
            self.0.insert(client.to_owned(), own + 1);
        }
        has_room
    }

    /// Removes a connection.
    pub fn close(&mut self, client: &str) {
        if let Some((client, own @ 2..)) = self.0.remove_entry(client) {
            self.0.insert(client, own - 1);
        }
    }
}

/// The number of requests of each client that its role has not allowed, in its present [`PERIOD`].
#[derive(Debug, Default)]
pub struct Refusals(BTreeMap<String, u64>);

/// How a refusal appears in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Logged {
    /// By itself. It begins a period.
    First,
    /// By itself.
    Singly,
    /// In the sum at the end of the period.
    InSum,
}

impl Refusals {
    /// Counts a refusal.
    pub fn note(&mut self, client: &str) -> Logged {
        let count = self.0.entry(client.to_owned()).or_default();
        *count += 1;
        match *count {
            1 => Logged::First,
            2..=LOGGED => Logged::Singly,
            _ => Logged::InSum,
        }
    }

    /// Ends the period of a client. Returns the number of refusals that were not logged.
    pub fn end(&mut self, client: &str) -> u64 {
        self.0.remove(client).unwrap_or_default().saturating_sub(LOGGED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greedy_clients_leave_connections_to_others() {
        let mut all = Connections::default();
        let got = ["a", "b", "c"].map(|client| (0..1000).filter(|_| all.open(client)).count());
        assert_eq!(got, [128, 64, 32]);
        all.close("c");
        assert!(all.open("c") && !all.open("c") && all.open("d"));
        all.close("d");
        assert_eq!(all.0.len(), 3);
    }

    #[test]
    fn a_flood_of_refusals_is_logged_as_a_sum() {
        let mut all = Refusals::default();
        assert_eq!((0..1000).filter(|_| all.note("a") != Logged::InSum).count(), 30);
        assert_eq!(all.note("b"), Logged::First);
        assert_eq!((all.end("a"), all.end("b"), all.note("a")), (970, 0, Logged::First));
    }
}
