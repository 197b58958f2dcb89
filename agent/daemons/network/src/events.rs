//! Waits for changes of the kernel and of the records, and for ports that have sent a frame.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};
use rtnetlink::MulticastGroup as Group;
use rtnetlink::packet_route::RouteNetlinkMessage as Message;
use rtnetlink::packet_route::neighbour::NeighbourAttribute;
use rtnetlink::sys::protocols::NETLINK_ROUTE;
use rtnetlink::sys::{Socket, SocketAddr};
use trilith_node::vm_networks::names::PROTOCOL;
use trilith_types::names::MacAddr;
use trilith_types::networks::catalog::FILE;

use crate::{kernel, netlink};

/// The kernel's events that can matter.
const GROUPS: [Group; 8] = [
    Group::Link,
    Group::Neigh,
    Group::Ipv4Ifaddr,
    Group::Ipv6Ifaddr,
    Group::Ipv4Route,
    Group::Ipv6Route,
    Group::Ipv4Rule,
    Group::Ipv6Rule,
];
/// The time between two attempts to watch the folder of the records, which exists only while the controller runs.
const AGAIN: Duration = Duration::from_millis(500);

/// The sources of events.
pub(crate) struct Events {
    kernel: Socket,
    buffer: Vec<u8>,
    files: Inotify,
    /// Gets the Ethernet address of each port that has sent a frame.
    frames: UnixDatagram,
    /// The cards whose entries matter. FRR changes those of all others all the time.
    pub(crate) cards: BTreeSet<MacAddr>,
    /// The ports that have sent a frame.
    pub(crate) heard: BTreeSet<MacAddr>,
}

impl Events {
    /// Subscribes to all later events. Returns the socket for [`Self::heard`] as well.
    pub(crate) fn open() -> io::Result<(Self, UnixDatagram)> {
        let mut kernel = Socket::new(NETLINK_ROUTE)?;
        kernel.set_non_blocking(true)?;
        kernel.bind(&SocketAddr::new(
            0,
            GROUPS.iter().fold(0, |all, it| all | 1 << (*it as u32 - 1)),
        ))?;
        let (frames, sender) = UnixDatagram::pair()?;
        frames.set_nonblocking(true)?;
        sender.set_nonblocking(true)?;
        let files = Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC)?;
        let (buffer, cards, heard) =
            (Vec::with_capacity(64 << 10), BTreeSet::new(), BTreeSet::new());
        Ok((Self { kernel, buffer, files, frames, cards, heard }, sender))
    }

    /// Waits until something has changed since the last call, or until this time has passed. `is_new` decides whether the
    /// file of the records has changed.
    pub(crate) fn wait(&mut self, longest: Duration, is_new: impl Fn() -> bool) -> io::Result<()> {
        let (end, folder) =
            (Instant::now() + longest, Path::new(FILE).parent().unwrap_or(Path::new("/")));
        loop {
            let _ = self.files.read_events();
            let is_watched = self.files.add_watch(folder, AddWatchFlags::IN_MOVED_TO).is_ok();
            let (kernel, frames) = (self.read_kernel(), self.read_frames());
            let rest = end.saturating_duration_since(Instant::now());
            if kernel || frames || is_new() || rest.is_zero() {
                return Ok(());
            }
            let timeout = PollTimeout::try_from(if is_watched { rest } else { rest.min(AGAIN) })
                .map_err(io::Error::other)?;
            let sources = [self.kernel.as_fd(), self.files.as_fd(), self.frames.as_fd()];
            match poll(&mut sources.map(|source| PollFd::new(source, PollFlags::POLLIN)), timeout) {
                Ok(_) | Err(nix::errno::Errno::EINTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn read_frames(&mut self) -> bool {
        let mut mac = [0; 6];
        while self.frames.recv(&mut mac).is_ok() {
            self.heard.insert(MacAddr(mac));
        }
        !self.heard.is_empty()
    }

    /// Reads all queued events, and returns whether one of them matters.
    fn read_kernel(&mut self) -> bool {
        let mut matters = false;
        loop {
            self.buffer.clear();
            match self.kernel.recv(&mut self.buffer, 0) {
                Ok(_) => {
                    matters = matters || netlink::messages(&self.buffer).any(|it| self.matters(it));
                }
                Err(error) if error.raw_os_error() == Some(nix::libc::ENOBUFS) => matters = true,
                Err(_) => return matters,
            }
        }
    }

    fn matters(&self, message: &[u8]) -> bool {
        let is_card = |attribute: &NeighbourAttribute| match attribute {
            NeighbourAttribute::LinkLayerAddress(bytes) => {
                bytes[..].try_into().is_ok_and(|it| self.cards.contains(&MacAddr(it)))
            }
            _ => false,
        };
        match kernel::parse(message) {
            Some(Message::NewNeighbour(it) | Message::DelNeighbour(it)) => {
                it.attributes.iter().any(is_card)
            }
            Some(Message::DelRoute(route)) => u8::from(route.header.protocol) == PROTOCOL,
            Some(Message::NewRoute(_) | Message::NewRule(_)) => false,
            _ => true,
        }
    }
}
