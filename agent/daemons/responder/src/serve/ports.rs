//! The packet socket of a port, for DHCP and router advertisements.

use std::io::{self, Read as _};
use std::os::fd::AsRawFd as _;
use std::rc::Rc;
use std::time::Duration;

use nix::sys::socket::{SockaddrIn6, bind, setsockopt};
use socket2::{Domain, SockFilter, Socket, Type};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::watch;
use tokio::task::{spawn_blocking, yield_now};
use tokio::time::{MissedTickBehavior, interval};

use self::option::IgnoreOutgoing;
use super::{Shared, insist, register};
use crate::answer::frames::{self, DHCP4_PORT, DHCP6_PORT, SOLICITATION};

/// The time between two unsolicited router advertisements.
const PERIOD: Duration = Duration::from_mins(10);
/// The size of the largest request in bytes.
const LARGEST: u16 = 1514;
/// The size of the receive buffer in bytes, which limits the kernel memory that a VM can fill.
const BUFFER: usize = 16 * 1024;

/// A socket option that nix lacks.
mod option {
    use nix::{setsockopt_impl, sockopt_impl};

    sockopt_impl!(
        /// `PACKET_IGNORE_OUTGOING`. Without it, the kernel clones each frame to the VM before the filter drops it.
        IgnoreOutgoing,
        SetOnly,
        libc::SOL_PACKET,
        libc::PACKET_IGNORE_OUTGOING,
        bool
    );
}

/// Answers a port until the sender of `changes` is dropped.
pub(super) async fn serve(
    shared: Rc<Shared>,
    name: String,
    index: u32,
    mut changes: watch::Receiver<()>,
) {
    // Cancel-safe: `insist` holds nothing while it waits, and `changed` is documented as such.
    let socket = tokio::select! {
        biased;
        () = async { while changes.changed().await.is_ok() {} } => return,
        socket = insist("DHCP", &name, || open(index)) => socket,
    };
    let mut timer = interval(PERIOD);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        // Cancel-safe: a request is read and answered without an await in between.
        let frame = tokio::select! {
            biased;
            news = changes.changed() => match news {
                Ok(()) => advertisement(&shared, &name),
                Err(_) => break,
            },
            _ = timer.tick() => advertisement(&shared, &name),
            // An interface that goes down or vanishes causes one error. Then the socket is silent until the interface is up.
            frame = socket.async_io(Interest::READABLE, |it| answer(it, &shared, &name)) => frame.ok().flatten(),
        };
        if let Some(frame) = frame {
            // An earlier error would fail this call. A frame that cannot be sent is lost, and the VM asks again.
            let _earlier = socket.get_ref().take_error();
            let _sent = socket.get_ref().send(&frame);
        }
        yield_now().await;
    }
    // Closing a packet socket blocks for an RCU grace period, which is many milliseconds.
    let socket = socket.into_inner();
    spawn_blocking(move || drop(socket));
}

fn advertisement(shared: &Shared, name: &str) -> Option<Vec<u8>> {
    frames::advertise(shared.data.borrow().answers.ports.get(name)?)
}

/// Reads one frame and returns its answer.
fn answer(mut socket: &Socket, shared: &Shared, name: &str) -> io::Result<Option<Vec<u8>>> {
    let mut buffer = [0; LARGEST as usize];
    let length = socket.read(&mut buffer)?;
    let data = shared.data.borrow();
    let port = data.answers.ports.get(name);
    Ok(port.and_then(|port| frames::answer(port, data.tenant(port), &buffer[..length])))
}

fn open(index: u32) -> io::Result<AsyncFd<Socket>> {
    // Without a protocol, the socket receives nothing until it is bound.
    let socket = Socket::new(Domain::PACKET, Type::RAW.nonblocking(), None)?;
    socket.attach_filter(&filter())?;
    setsockopt(&socket, IgnoreOutgoing, &true)?;
    socket.set_recv_buffer_size(BUFFER)?;
    bind(socket.as_raw_fd(), &all_frames_of(index))?;
    register(socket)
}

/// The `sockaddr_ll` for `ETH_P_ALL` on an interface. Only this protocol receives frames before the bridge takes them.
///
/// Neither nix nor socket2 can build a `sockaddr_ll` without `unsafe`. But `bind` reads only its family, protocol and index, which
/// have the offsets and sizes of the first three fields of the longer `sockaddr_in6`.
fn all_frames_of(index: u32) -> SockaddrIn6 {
    const AF_PACKET: u16 = 17;
    const ETH_P_ALL: u16 = 3;
    SockaddrIn6::from(libc::sockaddr_in6 {
        sin6_family: AF_PACKET,
        sin6_port: ETH_P_ALL.to_be(),
        sin6_flowinfo: index,
        sin6_addr: libc::in6_addr { s6_addr: [0; 16] },
        sin6_scope_id: 0,
    })
}

/// The classic BPF program that passes only DHCP requests and router solicitations from the VM, without a VLAN tag.
fn filter() -> [SockFilter; 23] {
    const PASS: u8 = 21;
    const DROP: u8 = 22;
    let load_byte = |offset| SockFilter::new(0x30, 0, 0, offset);
    let load_half = |offset| SockFilter::new(0x28, 0, 0, offset);
    let load_metadata =
        |field: i32| SockFilter::new(0x20, 0, 0, (libc::SKF_AD_OFF + field).cast_unsigned());
    // The arguments are the number of this instruction, the value, and the numbers of the next one if equal and if not.
    let compare =
        |at: u8, value, yes: u8, no: u8| SockFilter::new(0x15, yes - at - 1, no - at - 1, value);
    let accept = |length| SockFilter::new(0x06, 0, 0, length);
    [
        load_metadata(libc::SKF_AD_PKTTYPE),
        compare(1, libc::PACKET_OUTGOING.into(), DROP, 2),
        load_metadata(libc::SKF_AD_VLAN_TAG_PRESENT),
        compare(3, 0, 4, DROP),
        load_half(12), // the Ethernet type
        compare(5, 0x0800, 6, 13),
        load_byte(23), // IPv4: the protocol
        compare(7, 17, 8, DROP),
        load_half(20), // the fragment offset and the flag for more fragments must be 0
        SockFilter::new(0x45, DROP - 10, 0, 0x3fff),
        SockFilter::new(0xb1, 0, 0, 14), // X = the length of the IP header
        SockFilter::new(0x48, 0, 0, 16), // the destination port, at X + 16
        compare(12, DHCP4_PORT.into(), PASS, DROP),
        compare(13, 0x86dd, 14, DROP),
        load_byte(20), // IPv6: the next header
        compare(15, 17, 16, 18),
        load_half(56), // the destination port
        compare(17, DHCP6_PORT.into(), PASS, DROP),
        compare(18, 58, 19, DROP),
        load_byte(54), // the ICMP type
        compare(20, SOLICITATION.into(), PASS, DROP),
        accept(LARGEST.into()),
        accept(0),
    ]
}

#[cfg(test)]
mod netns;
