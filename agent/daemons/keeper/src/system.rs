//! The keeper's access to the kernel and to systemd, apart from files and clocks.

use std::io;
use std::net::IpAddr;

use anyhow::{Context as _, Result};
use nix::sys::mman::{MlockAllFlags, mlockall};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use trilith_nftables::{Filter, Nftables, Sets};
use trilith_node::render::keeper::Settings;

use crate::freezer::{self, Order};
use crate::links::{self, Link, Links};
use crate::transport::{Tls, Transport};
use crate::{floating, log, watchdog};

/// The kernel and systemd of a node.
pub trait System: 'static {
    /// The connections between the keepers.
    type Transport: Transport;

    /// Catches SIGTERM from now on. The future ends when the signal arrives.
    fn termination() -> io::Result<impl Future<Output = ()>>;
    /// Locks the program in memory, and lets another thread write the log.
    fn avoid_disks() -> Result<()>;
    /// Connects to nftables.
    fn open_filter() -> Result<Box<dyn Filter>>;
    /// The present interfaces.
    fn read_links(settings: &Settings) -> io::Result<Links>;
    /// Follows the interfaces.
    fn follow_links(settings: &Settings) -> io::Result<watch::Receiver<Links>>;
    /// Adds an address to an interface, or removes it.
    fn set_address(address: IpAddr, link: &Link, held: bool) -> impl Future<Output = Result<()>>;
    /// Starts a thread that calls [`freezer::carry_out`] for each order, and again after each
    /// [`freezer::AGAIN`].
    fn start_freezer() -> io::Result<Sink<Order>>;
    /// Opens a socket for messages to systemd; `None`: systemd expects none.
    fn open_notifier() -> io::Result<Option<Sink<&'static str>>>;
}

/// A function that hands a value over, and never waits.
pub type Sink<T> = Box<dyn Fn(T)>;

/// A real node.
#[derive(Debug)]
pub struct Linux;

impl System for Linux {
    type Transport = Tls;

    fn termination() -> io::Result<impl Future<Output = ()>> {
        let mut stop = signal(SignalKind::terminate())?;
        Ok(async move { _ = stop.recv().await })
    }

    fn avoid_disks() -> Result<()> {
        let all = MlockAllFlags::MCL_CURRENT | MlockAllFlags::MCL_FUTURE;
        mlockall(all).context("cannot lock the program in memory")?;
        Ok(log::start()?)
    }

    fn open_filter() -> Result<Box<dyn Filter>> {
        let nftables = Nftables::open().context("cannot load libnftables")?;
        Ok(Box::new((nftables, Sets::open().context("cannot connect to nftables")?)))
    }

    fn read_links(settings: &Settings) -> io::Result<Links> {
        Links::read(settings)
    }

    fn follow_links(settings: &Settings) -> io::Result<watch::Receiver<Links>> {
        links::follow(settings)
    }

    async fn set_address(address: IpAddr, link: &Link, held: bool) -> Result<()> {
        floating::set(address, link, held).await
    }

    fn start_freezer() -> io::Result<Sink<Order>> {
        freezer::start()
    }

    fn open_notifier() -> io::Result<Option<Sink<&'static str>>> {
        watchdog::open()
    }
}
