//! `trilith-keeper`: holds the leases of this node ([`trilith_core::cluster::keeper`]), and on a coordinator grants those of
//! the others.
//!
//! A lease ends a second after the last request, so nothing may delay this program: it is locked in memory, has real-time
//! priority, and its main thread waits for no disk. If it fails, the kernel ends its leases.
//!
//! `trilith-keeper guard` is the second process on a node with PCI devices for VMs. `trilith-keeper clock` keeps the time.

mod announce; // the frames that tell neighbours where an address is
mod clock; // compares and steps the clock, in a process of its own
mod floating; // adds and removes the floating addresses
mod freezer; // stops and continues VMs
mod guard; // ends VMs with PCI devices, in a process of its own
mod links; // the interfaces of this node
mod local; // the socket for the controller
mod log; // messages that never wait for the journal
mod node; // carries out the decisions
mod peers; // connections between the keepers
mod watchdog; // signs of life for systemd
mod wire; // messages as lines of JSON

use std::cell::RefCell;
use std::path::Path;
use std::process::ExitCode;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use nix::sys::mman::{MlockAllFlags, mlockall};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::sleep;
use trilith_core::node::render::keeper::{SETTINGS, Settings};
use trilith_core::node::services::owned::keeper::SECRETS;

use freezer::Freezer;
use node::Node;

/// The longest time between two decisions.
const PERIOD: Duration = Duration::from_millis(50);

fn main() -> ExitCode {
    let keep = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        LocalSet::new().block_on(&runtime, run())
    };
    let ended = match std::env::args().nth(1).as_deref() {
        Some("guard") => guard::run(),
        Some("clock") => clock::run(),
        _ => keep(),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run() -> Result<()> {
    let path = Path::new(SECRETS).join(SETTINGS);
    let settings: Settings =
        wire::load(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let mut stop = signal(SignalKind::terminate())?;
    let node = Rc::new(RefCell::new(Node::new(&settings)?));
    let all = MlockAllFlags::MCL_CURRENT | MlockAllFlags::MCL_FUTURE;
    mlockall(all).context("cannot lock the program in memory")?;
    log::start()?;
    let (mut links, mut freezer) = (links::follow(&settings)?, Freezer::start()?);
    spawn_local(floating::keep(node.borrow().floating.subscribe()));
    peers::start(&settings, &node)?;
    local::start(&node)?;
    watchdog::start().context("cannot open a socket for systemd's watchdog")?;
    loop {
        // Cancel-safe: all three are documented as such.
        tokio::select! {
            _ = stop.recv() => break,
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
