//! Holds the leases of this node ([`trilith_protocol::keeper`]), and on a coordinator grants those
//! of the others.
//!
//! A lease ends a second after the last request, so nothing may delay this program: it is locked in
//! memory, has real-time priority, and its main thread waits for no disk. If it fails, the kernel
//! ends its leases.

mod announce; // the frames that tell neighbours where an address is
pub mod clock; // compares and steps the clock, in a process of its own
mod floating; // adds and removes the floating addresses
pub mod freezer; // stops and continues VMs
pub mod guard; // ends VMs with PCI devices, in a process of its own
mod links; // the interfaces of this node
mod local; // the socket for the controller
mod log; // messages that never wait for the journal
mod node; // carries out the decisions
mod peers; // connections between the keepers
mod system; // the kernel and systemd
mod transport; // TCP and TLS between the keepers
mod watchdog; // signs of life for systemd
mod wire; // messages as lines of JSON

use std::cell::RefCell;
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::time::sleep;
use trilith_host::task::spawn_local;
use trilith_node::render::keeper::{SETTINGS, Settings};
use trilith_node::services::owned::keeper::SECRETS;

use freezer::Freezer;
pub use links::{Link, Links};
pub use log::Journal;
use node::Node;
pub use system::{Linux, Sink, System};
pub use transport::{Tls, Transport};
pub use trilith_nftables::Filter;

/// The longest time between two decisions.
const PERIOD: Duration = Duration::from_millis(50);

/// Keeps the leases until systemd stops the program. It needs a [`tokio::task::LocalSet`].
pub async fn run<S: System>() -> Result<()> {
    let path = Path::new(SECRETS).join(SETTINGS);
    let settings: Settings =
        wire::load(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let mut stop = pin!(S::termination()?);
    let node = Rc::new(RefCell::new(Node::new::<S>(&settings)?));
    S::avoid_disks()?;
    let mut links = S::follow_links(&settings)?;
    let mut freezer = Freezer::new(S::start_freezer()?);
    spawn_local(floating::keep::<S>(node.borrow().floating.subscribe()));
    peers::start::<S::Transport>(&settings, &node)?;
    local::start(&node)?;
    watchdog::start::<S>().context("cannot open a socket for systemd's watchdog")?;
    loop {
        // Cancel-safe: the first is only borrowed, and the others are documented as such.
        tokio::select! {
            () = &mut stop => break,
            Ok(()) = links.changed() => node.borrow_mut().set_links(links.borrow().clone())?,
            () = sleep(PERIOD) => {}
        }
        freezer.set(node.borrow_mut().round()?);
    }
    node.borrow_mut().leave();
    // Time to send the last request, and to remove the addresses.
    sleep(PERIOD * 2).await;
    Ok(())
}
