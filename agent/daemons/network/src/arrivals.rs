//! Activates a waiting port at its first frame, fetches its connections from the old node, and redirects the other nodes.

use std::cell::RefCell;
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
    AddressFamily, LinkAddr, MsgFlags, SockFlag, SockProtocol, SockType, bind, recvfrom, sendto,
    socket,
};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::task::{JoinHandle, spawn_local};
use trilith_node::vm_networks::Arrival;
use trilith_node::vm_networks::kernel::Step;
use trilith_types::names::MacAddr;

use crate::kernel::Kernel;
use crate::peers::Peers;

/// The newest data of a waiting port, and the task that waits for its frame.
type Waiting = (Rc<RefCell<Arrival>>, JoinHandle<()>);

/// The tasks that wait for a frame.
pub(crate) struct Arrivals {
    peers: Rc<Peers>,
    heard: Rc<UnixDatagram>,
    tasks: BTreeMap<MacAddr, Waiting>,
}

impl Arrivals {
    /// `heard` gets the Ethernet address of each port that was activated.
    pub(crate) fn new(peers: Rc<Peers>, heard: UnixDatagram) -> Self {
        Self { peers, heard: Rc::new(heard), tasks: BTreeMap::new() }
    }

    /// Waits for a frame at exactly these ports. A port keeps its socket while it keeps its interface, because a silent VM
    /// sends few frames.
    pub(crate) fn follow(&mut self, waiting: BTreeMap<MacAddr, Arrival>) {
        let mut old = std::mem::take(&mut self.tasks);
        for (mac, arrival) in waiting {
            let is_same = old.get(&mac).is_some_and(|(known, task)| {
                known.borrow().index == arrival.index && !task.is_finished()
            });
            let kept = is_same.then(|| old.remove(&mac)).flatten();
            let (known, task) = kept.unwrap_or_else(|| self.spawn(mac, arrival.clone()));
            known.replace(arrival);
            self.tasks.insert(mac, (known, task));
        }
        for (_, task) in old.values() {
            task.abort();
        }
    }

    fn spawn(&self, mac: MacAddr, arrival: Arrival) -> Waiting {
        let (peers, heard) = (Rc::clone(&self.peers), Rc::clone(&self.heard));
        let (index, known) = (arrival.index, Rc::new(RefCell::new(arrival)));
        let newest = Rc::clone(&known);
        let task = spawn_local(async move {
            // The interface of a VM that has left disappears at any time.
            let is_there = || if_indextoname(index).is_ok_and(|name| !name.is_empty());
            let socket = match activate(index, &newest).await {
                Ok(socket) => socket,
                Err(_) if !is_there() => return,
                Err(error) => return eprintln!("the port {mac} stays inactive: {error:#}"),
            };
            let _ = heard.send(&mac.0);
            eprintln!("{mac} has arrived");
            let arrival = newest.borrow().clone();
            if let Err(error) = announce(&socket, mac, &arrival.vlans) {
                eprintln!("cannot announce {mac} in its tagged VLANs: {error}");
            }
            // Closing a packet socket waits for all processors.
            tokio::task::spawn_blocking(move || drop(socket));
            spawn_local(Rc::clone(&peers).fetch(mac, arrival.clone()));
            for (node, notice) in arrival.notices {
                spawn_local(Rc::clone(&peers).notify(node, notice));
            }
        });
        (known, task)
    }
}

/// Waits for a frame from the port, and adds its entries. Returns the socket that has received the frame.
async fn activate(index: u32, arrival: &RefCell<Arrival>) -> Result<OwnedFd> {
    let mut kernel = Kernel::open()?;
    let socket = first_frame(usize::try_from(index)?).await.context("cannot listen at it")?;
    for step in arrival.borrow().entries.iter().cloned().map(Step::Add) {
        kernel.apply(&step).with_context(|| format!("cannot {step}"))?;
    }
    Ok(socket)
}

/// Makes the bridges and the switches of tagged VLANs learn the new place of a card, by a RARP request (RFC 903).
fn announce(socket: &OwnedFd, mac: MacAddr, vlans: &[(String, String)]) -> io::Result<()> {
    if vlans.is_empty() {
        return Ok(());
    }
    let request = [0x80, 0x35, 0, 1, 8, 0, 6, 4, 0, 3];
    let parts: [&[u8]; 7] = [&[0xff; 6], &mac.0, &request, &mac.0, &[0; 4], &mac.0, &[0; 22]];
    let (frame, mut kernel) = (parts.concat(), Kernel::open()?);
    let links: BTreeMap<String, LinkAddr> = getifaddrs()?
        .filter_map(|it| Some((it.interface_name, *it.address?.as_link_addr()?)))
        .collect();
    for (port, trunk) in vlans {
        kernel.learn(port, mac)?;
        let link = links.get(trunk).ok_or(io::ErrorKind::NotFound)?;
        sendto(socket.as_raw_fd(), &frame, link, MsgFlags::empty())?;
    }
    Ok(())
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
