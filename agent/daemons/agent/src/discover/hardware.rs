//! Describes this server for `trilith discover`.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::IpAddr;

use axum::Json;
use axum::http::StatusCode;
use trilith_disks::block::{Device, Devices};
use trilith_disks::candidate;
use trilith_node::network::{Desired, Network, ObservedAddress, ObservedKind, ObservedLink};
use trilith_protocol::discover::{Card, Server};

use crate::configuration::Refusal;
use crate::error::chain;
use crate::reconcile::Host;
use crate::system::netlink::{self, Netlink};
use crate::system::{bundle, capacity, firmware, osds};

/// Reads firmware, memory, CPUs, network cards and disks.
pub(super) async fn describe() -> Result<Json<Server>, Refusal> {
    let look = Host::<Network>::observe(&mut Netlink::new(), &Desired::default()).await;
    let seen = look.map_err(|error| failed(&*error))?;
    let disks = osds::diagnose().await.map_err(|error| failed(&error))?;
    let nics = seen.links.iter().filter(|link| link.kind == ObservedKind::Nic);
    Ok(Json(Server {
        firmware: firmware::read(),
        tpm: bundle::endorsement(),
        memory: capacity::memory(),
        cpus: capacity::look().cpus.len(),
        cards: nics.map(|nic| card(nic, &seen.addresses)).collect(),
        disks,
        late_drivers: late_drivers(),
        takes_corrections: true,
    }))
}

/// The disks that the initrd cannot open, each with the driver that it lacks.
fn late_drivers() -> BTreeMap<String, String> {
    let disks = Devices::here().all().unwrap_or_default().into_iter().filter(Device::is_disk);
    let late = |disk: Device| {
        let driver = candidate::about(&disk, false).late_driver?;
        Some((disk.name, driver))
    };
    disks.filter_map(late).collect()
}

fn card(nic: &ObservedLink, addresses: &[ObservedAddress]) -> Card {
    let own = |address: &ObservedAddress| match address.address.addr() {
        IpAddr::V6(ip) if address.link == nic.name && ip.is_unicast_link_local() => Some(ip),
        IpAddr::V4(_) | IpAddr::V6(_) => None,
    };
    Card {
        name: nic.name.clone(),
        mac: nic.permanent_mac.or(nic.mac),
        driver: nic.driver.clone(),
        usb: nic.usb,
        speed: netlink::speed(&nic.name),
        carrier: nic.carrier,
        address: addresses.iter().find_map(own),
    }
}

fn failed(error: &dyn Error) -> Refusal {
    (StatusCode::INTERNAL_SERVER_ERROR, chain(error).to_string())
}
