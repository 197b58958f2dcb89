//! Activates a waiting port at its first frame, and fetches its connections from the old node.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::net::UnixDatagram;
use std::rc::Rc;

use anyhow::{Context as _, Result};
use nix::ifaddrs::getifaddrs;
use nix::libc::PACKET_OUTGOING;
use nix::net::if_::if_indextoname;
use nix::sys::socket::{
    AddressFamily, LinkAddr, SockFlag, SockProtocol, SockType, bind, recvfrom, socket,
};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::task::{JoinHandle, spawn_local};
use trilith_core::node::vm_networks::Arrival;
use trilith_core::node::vm_networks::kernel::Step;
use trilith_core::types::names::MacAddr;

use crate::kernel::Kernel;
use crate::peers::Peers;

/// The tasks that wait for a frame.
pub(crate) struct Arrivals {
    peers: Rc<Peers>,
    heard: Rc<UnixDatagram>,
    tasks: BTreeMap<MacAddr, (Arrival, JoinHandle<()>)>,
}

impl Arrivals {
    /// `heard` gets the Ethernet address of each port that was activated.
    pub(crate) fn new(peers: Rc<Peers>, heard: UnixDatagram) -> Self {
        Self { peers, heard: Rc::new(heard), tasks: BTreeMap::new() }
    }

    /// Waits for a frame at exactly these ports.
    pub(crate) fn follow(&mut self, waiting: BTreeMap<MacAddr, Arrival>) {
        let mut old = std::mem::take(&mut self.tasks);
        for (mac, arrival) in waiting {
            let is_same =
                old.get(&mac).is_some_and(|(known, task)| *known == arrival && !task.is_finished());
            let task = is_same.then(|| old.remove(&mac)).flatten();
            self.tasks
                .insert(mac, task.unwrap_or_else(|| (arrival.clone(), self.spawn(mac, arrival))));
        }
        for (_, task) in old.values() {
            task.abort();
        }
    }

    fn spawn(&self, mac: MacAddr, arrival: Arrival) -> JoinHandle<()> {
        let (peers, heard) = (Rc::clone(&self.peers), Rc::clone(&self.heard));
        spawn_local(async move {
            // The interface of a VM that has left disappears at any time.
            let is_there = || if_indextoname(arrival.index).is_ok_and(|name| !name.is_empty());
            let activated = activate(&arrival).await;
            if activated.is_err() && !is_there() {
                return;
            }
            let Ok(socket) = activated
                .inspect_err(|error| eprintln!("the port {mac} stays inactive: {error:#}"))
            else {
                return;
            };
            let _ = heard.send(&mac.0);
            eprintln!("{mac} has arrived");
            // Closing a packet socket waits for all processors.
            tokio::task::spawn_blocking(move || drop(socket));
            spawn_local(peers.fetch(mac, arrival));
        })
    }
}

/// Waits for a frame from the port, and adds its entries. Returns the socket that has received the frame.
async fn activate(arrival: &Arrival) -> Result<OwnedFd> {
    let mut kernel = Kernel::open()?;
    let socket =
        first_frame(usize::try_from(arrival.index)?).await.context("cannot listen at it")?;
    for step in arrival.entries.iter().cloned().map(Step::Add) {
        kernel.apply(&step).with_context(|| format!("cannot {step}"))?;
    }
    Ok(socket)
}

async fn first_frame(index: usize) -> io::Result<OwnedFd> {
    let mut links = getifaddrs()?.filter_map(|entry| entry.address?.as_link_addr().copied());
    let link = links.find(|link| link.ifindex() == index).ok_or(io::ErrorKind::NotFound)?;
    let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
    let socket = socket(AddressFamily::Packet, SockType::Raw, flags, SockProtocol::EthAll)?;
    bind(socket.as_raw_fd(), &link)?;
    #[expect(
        deprecated,
        reason = "the new constructor is unsafe, for types that may lose their descriptor"
    )]
    let socket = AsyncFd::new(socket)?;
    loop {
        let read = |socket: &OwnedFd| Ok(recvfrom::<LinkAddr>(socket.as_raw_fd(), &mut [0; 1])?);
        let (_, from) = socket.async_io(Interest::READABLE, read).await?;
        // The socket has the frames of all links from before it was bound.
        if from.is_some_and(|from| from.ifindex() == index && from.pkttype() != PACKET_OUTGOING) {
            return Ok(socket.into_inner());
        }
    }
}
