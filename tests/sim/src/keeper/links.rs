//! The interfaces of a node, one for each network, with their cables and their floating addresses.

use std::collections::BTreeSet;
use std::net::IpAddr;

use tokio::sync::watch;
use tokio::time::sleep;
use trilith_config::cluster_file::NetworkName;
use trilith_host::task::spawn_local;
use trilith_keeper::{Link, Links};
use trilith_node::render::keeper::Settings;
use trilith_types::names::NodeId;

use super::server;
use crate::world::network::Disturbance;
use crate::world::world;

/// The floating addresses in one boot, each with its interface.
#[derive(Default)]
pub(super) struct Addresses(pub(super) watch::Sender<BTreeSet<(IpAddr, String)>>);

/// The cables that are pulled. One that two faults have pulled is there twice.
#[derive(Default)]
struct Pulled(watch::Sender<Vec<(NodeId, NetworkName)>>);

/// Pulls a cable, or plugs it in again. Unlike with a cut in a switch, the node sees that the carrier is lost.
pub fn set_cable(node: NodeId, network: NetworkName, is_plugged: bool) {
    let (world, cable) = (world(), (node, network));
    for (from, to) in [(Some(node), None), (None, Some(node))] {
        let cut = Disturbance { from, to, network: Some(network), delay: None };
        if is_plugged {
            world.network.heal(cut);
        } else {
            world.network.disturb(cut);
        }
    }
    world.model::<Pulled>().0.send_modify(|pulled| {
        if !is_plugged {
            pulled.push(cable);
        } else if let Some(index) = pulled.iter().position(|it| *it == cable) {
            pulled.remove(index);
        }
    });
}

/// The name of the interface for a network.
pub(super) fn name(network: NetworkName) -> &'static str {
    match network {
        NetworkName::Upstream => "eno1",
        NetworkName::Cluster => "eno2",
        NetworkName::Storage => "eno3",
    }
}

/// The interfaces of the calling process's server.
pub(super) fn read(settings: &Settings) -> Links {
    let (pulled, addresses) = (world().model::<Pulled>(), server().model::<Addresses>());
    let find = |own: IpAddr, floating: Option<IpAddr>| {
        let cable @ (_, network) = world().owner(own)?;
        let name = name(network).to_owned();
        Some(Link {
            index: NetworkName::ALL.iter().position(|it| *it == network)?,
            hardware: None,
            works: !pulled.0.borrow().contains(&cable),
            has_address: floating
                .is_some_and(|it| addresses.0.borrow().contains(&(it, name.clone()))),
            name,
        })
    };
    let floating = settings.floating.iter();
    let floating = floating.filter_map(|(it, own)| Some((*it, find(*own, Some(*it))?)));
    Links {
        floating: floating.collect(),
        upstream: settings.upstream.and_then(|own| find(own, None)),
    }
}

/// Starts a task in the place of the keeper's thread, which sees each change within a second.
pub(super) fn follow(settings: Settings) -> watch::Receiver<Links> {
    let (sender, links) = watch::channel(Links::default());
    let mut pulled = world().model::<Pulled>().0.subscribe();
    let mut addresses = server().model::<Addresses>().0.subscribe();
    spawn_local(async move {
        loop {
            sender.send_replace(read(&settings));
            tokio::select! {
                Ok(()) = pulled.changed() => {}
                Ok(()) = addresses.changed() => {}
                else => return,
            }
            sleep(world().millis(0..=1000)).await;
        }
    });
    links
}

/// Adds or removes an address. The request waits while other programs change interfaces.
pub(super) async fn set(address: IpAddr, link: &Link, held: bool) {
    sleep(world().millis(1..=10)).await;
    let (addresses, entry) = (server().model::<Addresses>(), (address, link.name.clone()));
    addresses.0.send_if_modified(|all| if held { all.insert(entry) } else { all.remove(&entry) });
}
