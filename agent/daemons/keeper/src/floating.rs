//! Adds the floating addresses while this node is the primary, and removes them afterwards. Safety
//! does not depend on this: without a lease, the kernel drops their frames.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::Result;
use nix::errno::Errno;
use rtnetlink::packet_route::address::{AddressAttribute, AddressHeaderFlags, CacheInfo};
use rtnetlink::{Error, Handle};
use tokio::sync::watch;
use tokio::time::sleep;
use trilith_host::task::{JoinSet, spawn_local};

use crate::announce::announce;
use crate::links::Link;
use crate::log::log;
use crate::system::System;

/// The pauses before the announcements of an address, in milliseconds. Switches and neighbours may
/// miss one.
const ANNOUNCEMENT_PAUSES_MS: [u64; 5] = [0, 50, 150, 800, 4000];

/// The floating addresses with their interfaces.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Wanted {
    /// Whether this node should have them.
    pub(crate) held: bool,
    pub(crate) links: BTreeMap<IpAddr, Link>,
}

/// Follows the changes until the program ends.
pub(crate) async fn keep<S: System>(mut wanted: watch::Receiver<Wanted>) {
    let mut announcements;
    let mut previous_links = BTreeMap::<IpAddr, Link>::new();
    while wanted.changed().await.is_ok() {
        let Wanted { held, links } = wanted.borrow_and_update().clone();
        announcements = JoinSet::new();
        // An address loses its interface when the subnet there changes.
        previous_links
            .retain(|address, old| links.get(address).is_none_or(|link| link.name != old.name));
        let outdated = std::mem::replace(&mut previous_links, links.clone());
        let removals = outdated.into_iter().map(|(address, link)| (address, link, false));
        let updates = links.into_iter().map(|(address, link)| (address, link, held));
        for (address, link, held) in removals.chain(updates) {
            match S::set_address(address, &link, held).await {
                Ok(()) if held => _ = announcements.spawn(announce_repeatedly(address, link)),
                Ok(()) => {}
                Err(error) => log(format!("cannot change {address} on {}: {error}", link.name)),
            }
        }
    }
}

async fn announce_repeatedly(address: IpAddr, link: Link) {
    let Some(hardware) = link.hardware else { return };
    for pause in ANNOUNCEMENT_PAUSES_MS {
        sleep(Duration::from_millis(pause)).await;
        if let Err(error) = announce(address, &hardware) {
            log(format!("cannot announce {address} on {}: {error}", link.name));
        }
    }
}

/// Adds or removes an address through netlink.
pub(crate) async fn set(address: IpAddr, link: &Link, held: bool) -> Result<()> {
    let (connection, handle, _) = rtnetlink::new_connection()?;
    let connection = spawn_local(connection);
    let result = change(&handle, address, link.index.try_into()?, held).await;
    connection.abort();
    match result {
        Err(Error::NetlinkError(error))
            if Errno::from_raw(-error.raw_code()) == Errno::EADDRNOTAVAIL =>
        {
            Ok(())
        }
        result => Ok(result?),
    }
}

/// The address has no subnet, and one of IPv6 is deprecated: so the node never chooses it for
/// connections of its own.
async fn change(handle: &Handle, address: IpAddr, index: u32, held: bool) -> Result<(), Error> {
    let prefix_length = if address.is_ipv6() { 128 } else { 32 };
    let mut add = handle.address().add(index, address, prefix_length).replace();
    let message = add.message_mut();
    message.attributes.retain(|it| !matches!(it, AddressAttribute::Broadcast(_)));
    if !held {
        return handle.address().del(message.clone()).execute().await;
    }
    if address.is_ipv6() {
        let mut lifetimes = CacheInfo::default();
        lifetimes.ifa_valid = u32::MAX;
        message.header.flags = AddressHeaderFlags::Nodad;
        message.attributes.push(AddressAttribute::CacheInfo(lifetimes));
    }
    add.execute().await
}
