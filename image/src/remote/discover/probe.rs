//! Finds out which addresses of this computer's network are in use, without root.
//!
//! An empty datagram makes the kernel ask for its destination by ARP, which even a host with a closed
//! firewall answers. The kernel's table of neighbours then has the result. An address that is not in
//! the table was never asked for, as when a VPN takes the packets, so it does not count as free.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;
use std::{fs, thread};

/// The kernel's table of IPv4 neighbours.
const TABLE: &str = "/proc/thread-self/net/arp";
/// The flags of an entry without an answer.
const INCOMPLETE: &str = "0x0";
/// The port of the service that discards all data (RFC 863).
const DISCARD: u16 = 9;
/// The kernel asks three times, once a second, and may remove an entry after three seconds.
const WAIT: Duration = Duration::from_millis(2500);

/// The result of a probe. Both sets are empty on a system without the table.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Neighbours {
    /// The addresses that a host has.
    pub(super) answered: BTreeSet<Ipv4Addr>,
    /// The addresses without an answer.
    pub(super) silent: BTreeSet<Ipv4Addr>,
}

/// Probes addresses that are on a link of this computer.
pub(super) fn ask(addresses: &[Ipv4Addr]) -> Neighbours {
    if addresses.is_empty() || fs::metadata(TABLE).is_err() {
        return Neighbours::default();
    }
    eprintln!("checking which of {} addresses are in use", addresses.len());
    for address in addresses {
        // A shared socket would block, because unanswered datagrams stay in its buffer. After a
        // failure, the address is missing in the table.
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0));
        let _unsent = socket.and_then(|socket| socket.send_to(&[], (*address, DISCARD)));
    }
    thread::sleep(WAIT);
    neighbours(&fs::read_to_string(TABLE).unwrap_or_default(), addresses)
}

/// Reads the entries for these addresses. An address has one for each interface.
fn neighbours(table: &str, addresses: &[Ipv4Addr]) -> Neighbours {
    let mut found = Neighbours::default();
    for line in table.lines() {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [address, _, flags, ..] = fields[..] else { continue };
        let address = address.parse::<Ipv4Addr>().ok().filter(|it| addresses.contains(it));
        if flags == INCOMPLETE {
            found.silent.extend(address);
        } else {
            found.answered.extend(address);
        }
    }
    Neighbours { silent: &found.silent - &found.answered, ..found }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_silent_only_if_it_was_asked_for_and_no_interface_has_an_answer() {
        let table = "IP address  HW type  Flags  HW address         Mask  Device
                     10.0.0.1    0x1      0x2    52:54:00:00:00:01  *     eth0
                     10.0.0.1    0x1      0x0    00:00:00:00:00:00  *     wlan0
                     10.0.0.2    0x1      0x0    00:00:00:00:00:00  *     eth0
                     10.0.0.9    0x1      0x0    00:00:00:00:00:00  *     eth0";
        let asked = [1, 2, 3].map(|last| Ipv4Addr::new(10, 0, 0, last));
        let expected = Neighbours { answered: [asked[0]].into(), silent: [asked[1]].into() };
        assert_eq!(neighbours(table, &asked), expected);
    }
}
