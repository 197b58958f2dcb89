//! The real keeper on each node, and the parts of the kernel and of systemd that it uses.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use tokio::sync::watch;
use trilith_config::cluster_file::{LinkKind, NetworkName};
use trilith_host::Parts;
use trilith_keeper::freezer::Order;
use trilith_keeper::{Filter, Journal, Link, Links, Sink, System};
use trilith_node::render::keeper::Settings;
use trilith_protocol::keeper::filter::Table;
use trilith_types::names::{MacAddr, NodeId, VmId};

use crate::world::process::Process;
use crate::world::server::Server;
use crate::world::units::Unit;
use crate::world::world;

mod clock; // the real clock service, with the clocks that it asks
mod freezer; // the control groups of the QEMUs
mod links; // the interfaces and their floating addresses
mod nftables; // the tables with which the kernel ends a lease
mod systemd; // the keeper's unit: restarts, the watchdog and the orderly stop
#[cfg(test)]
mod tests;
mod transport; // the connections between the keepers

use freezer::Guests;
use links::Addresses;
pub use links::set_cable;
use nftables::Nftables;
pub use systemd::stop;

/// The name of the keeper's unit.
const UNIT: &str = "keeper";

/// The units `clock` and `keeper`.
pub fn units(_: &Server) -> Vec<Unit> {
    let (second, restart) = (Duration::from_secs(1), systemd::setting("RestartSec"));
    vec![
        Unit {
            name: "clock",
            after: Duration::ZERO,
            restart: second,
            run: || Box::pin(clock::run()),
        },
        Unit { name: UNIT, after: second, restart, run: || Box::pin(systemd::run()) },
    ]
}

/// Lets the keeper's log go into the story.
pub fn provide(parts: &Parts) {
    parts.add::<dyn Journal>(Arc::new(Simulated));
}

/// Announces a new QEMU with the addresses of its network cards. It has a new control group, which is not frozen.
pub fn qemu_starts(node: NodeId, vm: &VmId, cards: Vec<MacAddr>) {
    world().server(node).model::<Guests>().add(vm, cards);
}

/// Replaces the network cards of a running QEMU.
pub fn set_cards(node: NodeId, vm: &VmId, cards: Vec<MacAddr>) {
    world().server(node).model::<Guests>().change(vm, |guest| guest.cards = cards);
}

/// Whether nftables lets the frames of any card of this VM's latest QEMU out.
pub fn can_send(node: NodeId, vm: &VmId) -> bool {
    let world = world();
    let (server, own) = (world.server(node), &world.config.nodes[&node]);
    let link = own.network(NetworkName::Upstream).and_then(|it| own.links.get(&it.link));
    let is_bridge = link.is_some_and(|link| matches!(link.kind, LinkKind::Bridge { .. }));
    let (nftables, upstream) = (server.model::<Nftables>(), links::name(NetworkName::Upstream));
    server.model::<Guests>().any_card(vm, |card| {
        nftables.passes_card(Table::of_vms(true), nftables::PORTS, card)
            || (!is_bridge && nftables.passes_card(Table::of_vms(false), upstream, card))
    })
}

/// Whether the control group of this VM's latest QEMU is frozen.
pub fn is_frozen(node: NodeId, vm: &VmId) -> bool {
    world().server(node).model::<Guests>().is_frozen(vm)
}

/// Whether the node has a floating address that nftables lets answer.
pub fn holds_floating(node: NodeId) -> bool {
    let server = world().server(node);
    let passes = |(address, interface): &(IpAddr, String)| {
        server.model::<Nftables>().passes_address(interface, *address)
    };
    let addresses = server.model::<Addresses>();
    addresses.0.borrow().iter().any(passes)
}

/// Whether a witness drops the packets of a node.
pub fn ignores(witness: &Server, sender: NodeId) -> bool {
    let is_sender = |address| world().owner(address).is_some_and(|(node, _)| node == sender);
    witness.model::<Nftables>().ignores(is_sender)
}

/// The server of the calling process.
fn server() -> Arc<Server> {
    Arc::clone(&Process::current().server)
}

/// The system of the calling process.
struct Simulated;

impl Journal for Simulated {
    fn write(&self, line: &str) {
        // Each fault of the network would fill the story with these.
        if !line.starts_with("no connection") {
            world().note(format_args!("{}: {line}", Process::current()));
        }
    }
}

impl System for Simulated {
    type Transport = transport::Plain;

    fn termination() -> io::Result<impl Future<Output = ()>> {
        Ok(systemd::termination())
    }

    fn avoid_disks() -> Result<()> {
        Ok(())
    }

    fn open_filter() -> Result<Box<dyn Filter>> {
        Ok(Box::new(Nftables::clone(&server().model::<Nftables>())))
    }

    fn read_links(settings: &Settings) -> io::Result<Links> {
        Ok(links::read(settings))
    }

    fn follow_links(settings: &Settings) -> io::Result<watch::Receiver<Links>> {
        Ok(links::follow(settings.clone()))
    }

    async fn set_address(address: IpAddr, link: &Link, held: bool) -> Result<()> {
        links::set(address, link, held).await;
        Ok(())
    }

    fn start_freezer() -> io::Result<Sink<Order>> {
        Ok(freezer::start())
    }

    fn open_notifier() -> io::Result<Option<Sink<&'static str>>> {
        Ok(Some(systemd::watchdog()))
    }
}
