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

/// The Ethernet addresses that have answered each request, with the time of the request.
#[derive(Debug, Default)]
pub struct Answers(Vec<(Instant, Vec<[u8; 6]>)>);

impl Answers {
    /// The nodes that have answered, in their order. Two holders at the same time make this list long.
    pub fn holders(&self) -> Vec<[u8; 6]> {
        let mut all: Vec<_> = self.0.iter().flat_map(|(_, answers)| answers).copied().collect();
        all.dedup();
        all
    }

    /// The longest time between two answered requests with an unanswered one between them.
    pub fn longest_gap(&self) -> Duration {
        let answered: Vec<_> =
            self.0.iter().enumerate().filter(|(_, it)| !it.1.is_empty()).collect();
        let gaps =
            answered.iter().zip(answered.iter().skip(1)).filter(|(one, next)| next.0 > one.0 + 1);
        gaps.map(|(one, next)| next.1.0 - one.1.0).max().unwrap_or_default()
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

/// `holders` gets the length of [`Answers::holders`].
fn watch(done: &AtomicBool, holders: &AtomicUsize) -> Result<Answers> {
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
        sendto(socket.as_raw_fd(), &request, &link, MsgFlags::empty())?;
        // There may be no answer or two, so each request gets the same time.
        thread::sleep(PERIOD);
        while socket.read(&mut frame).is_ok() {
            if frame[12..14] == arp[..2] && frame[21] == 2 && frame[28..32] == ADDRESS.octets() {
                from.push(frame[22..28].try_into()?);
            }
        }
        answers.0.push((time, from));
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
