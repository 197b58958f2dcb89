//! Watches a floating address from the upstream network, by an ARP request every few milliseconds.

use std::io::Read as _;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd as _;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::{
    AddressFamily, LinkAddr, MsgFlags, SockFlag, SockProtocol, SockType, bind, sendto, socket,
};

use crate::lab::Lab;

/// The floating address on the upstream network of the lab's cluster file.
pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 30, 0, 250);
/// The address of the lab's host there.
const HOST: Ipv4Addr = Ipv4Addr::new(10, 30, 0, 254);
/// The time between two requests.
const PERIOD: Duration = Duration::from_millis(5);
/// The longest wait for a holder.
const PATIENCE: Duration = Duration::from_secs(30);

/// The shortest time in which the address can leave a node and return to it.
const ROUND_TRIP: Duration = Duration::from_millis(100);

/// The answers of one node to requests in a row.
#[derive(Debug)]
struct Span {
    holder: [u8; 6],
    /// The times of the first and the last of these requests.
    first: Instant,
    last: Instant,
    /// Whether the request before the first had no answer.
    follows_silence: bool,
}

/// The answers to all requests.
#[derive(Debug, Default)]
pub struct Answers {
    spans: Vec<Span>,
    /// Whether the last request had no answer.
    is_silent: bool,
}

impl Answers {
    /// Adds the Ethernet addresses that have answered the request at this time.
    fn note(&mut self, time: Instant, holders: &[[u8; 6]]) {
        for &holder in holders {
            let follows_silence = std::mem::take(&mut self.is_silent);
            match self.spans.last_mut() {
                Some(span) if span.holder == holder && !follows_silence => span.last = time,
                _ => self.spans.push(Span { holder, first: time, last: time, follows_silence }),
            }
        }
        self.is_silent = holders.is_empty();
    }

    /// The nodes that have answered, in their order. Two holders at the same time make this list long.
    pub fn holders(&self) -> Vec<[u8; 6]> {
        let mut all: Vec<_> = self.spans.iter().map(|span| span.holder).collect();
        all.dedup();
        all
    }

    /// The longest time between two answered requests with an unanswered one between them.
    pub fn longest_gap(&self) -> Duration {
        let gaps = self.spans.array_windows().filter(|[_, next]| next.follows_silence);
        gaps.map(|[one, next]| next.first - one.last).max().unwrap_or_default()
    }

    /// The first time at which two nodes have answered by turns. A single request with two answers proves nothing: one
    /// of them may be the late answer to the request before.
    pub fn overlap(&self) -> Option<Instant> {
        let by_turns = |[one, other, again]: &&[Span; 3]| {
            one.holder == again.holder
                && one.holder != other.holder
                && again.first - one.last < ROUND_TRIP
        };
        self.spans.array_windows().find(by_turns).map(|[_, other, _]| other.first)
    }
}

/// Watches the address while `act` runs. Fails unless it has answered from exactly two nodes, one after the other.
pub fn during_takeover(lab: &Lab, act: impl FnOnce() -> Result<()>) -> Result<Answers> {
    let (done, holders) = (AtomicBool::new(false), AtomicUsize::new(0));
    let answered = |count: usize| {
        let end = Instant::now() + PATIENCE;
        while holders.load(Ordering::Relaxed) < count && Instant::now() < end {
            thread::sleep(PERIOD);
        }
    };
    let (acted, answers) = thread::scope(|scope| {
        let watcher = scope.spawn(|| lab.inside(|| watch(&done, &holders)));
        answered(1);
        let acted = act().map(|()| answered(2));
        // The old holder must stay silent, which only some time of watching can show.
        thread::sleep(PERIOD * 40);
        done.store(true, Ordering::Relaxed);
        (acted, watcher.join())
    });
    let answers = acted.and(answers.map_err(|_| anyhow!("the watcher has panicked"))?)?;
    ensure!(answers.holders().len() == 2, "these nodes have answered: {:02x?}", answers.holders());
    Ok(answers)
}

/// Watches the address from the lab's network until `done` is set. `holders` gets the length of [`Answers::holders`].
pub fn watch(done: &AtomicBool, holders: &AtomicUsize) -> Result<Answers> {
    let link = interface()?;
    let own = link.addr().context("the interface has no Ethernet address")?;
    let socket = socket(
        AddressFamily::Packet,
        SockType::Raw,
        SockFlag::SOCK_NONBLOCK,
        SockProtocol::EthAll,
    )?;
    bind(socket.as_raw_fd(), &link)?;
    let (mut socket, mut answers) = (std::fs::File::from(socket), Answers::default());
    // The type of the frame, and the header of a request for an IPv4 address (RFC 826).
    let arp = [8, 6, 0, 1, 8, 0, 6, 4, 0, 1];
    let request =
        [&[0xff; 6][..], &own, &arp, &own, &HOST.octets(), &[0; 6], &ADDRESS.octets()].concat();
    while !done.load(Ordering::Relaxed) {
        let (time, mut from, mut frame) = (Instant::now(), Vec::new(), [0; 42]);
        // This may fail while all nodes are off, and the request then has no answer.
        let _ = sendto(socket.as_raw_fd(), &request, &link, MsgFlags::empty());
        // There may be no answer or two, so each request gets the same time.
        thread::sleep(PERIOD);
        while socket.read(&mut frame).is_ok() {
            if frame[12..14] == arp[..2] && frame[21] == 2 && frame[28..32] == ADDRESS.octets() {
                from.push(frame[22..28].try_into()?);
            }
        }
        answers.note(time, &from);
        holders.store(answers.holders().len(), Ordering::Relaxed);
    }
    Ok(answers)
}

fn interface() -> Result<LinkAddr> {
    let is_host = |it: &nix::ifaddrs::InterfaceAddress| {
        it.address.is_some_and(|it| it.as_sockaddr_in().is_some_and(|it| it.ip() == HOST))
    };
    let name =
        getifaddrs()?.find(is_host).context("no interface has the host's address")?.interface_name;
    let mut same = getifaddrs()?.filter(|it| it.interface_name == name);
    same.find_map(|it| it.address?.as_link_addr().copied()).context("it is no Ethernet interface")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One word for each request, with a letter for each node that answers it; `-`: none does.
    fn answers(requests: &str) -> Answers {
        let (mut answers, begin) = (Answers::default(), Instant::now());
        for (number, word) in (0..).zip(requests.split(' ')) {
            let holders: Vec<_> = word.bytes().filter(|it| *it != b'-').map(|it| [it; 6]).collect();
            answers.note(begin + PERIOD * number, &holders);
        }
        answers
    }

    #[test]
    fn gaps_and_two_holders_are_found() {
        let takeover = answers("- - - - a a - - b - b");
        assert_eq!((takeover.longest_gap(), takeover.holders().len()), (PERIOD * 3, 2));
        assert_eq!(answers("a a b b").longest_gap(), Duration::ZERO);
        for one_holder in ["a - a - a", "a - ab b", &format!("a {}a", "b ".repeat(30))] {
            assert_eq!(answers(one_holder).overlap(), None, "{one_holder}");
        }
        for two_holders in ["a ab ab b", "a ba b"] {
            assert!(answers(two_holders).overlap().is_some(), "{two_holders}");
        }
    }
}
