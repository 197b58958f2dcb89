//! `trilith network reserve` and `release`.

use std::net::IpAddr;

use anyhow::Result;
use clap::Args;
use trilith_endpoints as endpoints;
use trilith_types::names::MacAddr;
use trilith_types::networks::Reservation;

use super::{One, full};
use crate::exit::Exit;
use crate::remote::show::print;

#[derive(Debug, Args)]
pub(crate) struct Address {
    #[command(flatten)]
    network: One,
    /// Address in a subnet of the network.
    address: IpAddr,
}

#[derive(Debug, Args)]
pub(crate) struct Reserve {
    /// Ethernet address of the NIC that gets the address [default: no VM gets it]
    #[arg(long, value_parser = |text: &str| MacAddr::try_from(text.to_owned()))]
    mac: Option<MacAddr>,
    #[command(flatten)]
    address: Address,
}

pub(super) fn reserve(options: &Reserve) -> Result<Exit> {
    let Address { network: One { name, output }, address } = &options.address;
    let call = endpoints::reserve_address(name);
    let request = Reservation { address: *address, mac: options.mac };
    output.reach.with(|api| print(&api.call(&call, &request)?, output.json, full))
}

pub(super) fn release(
    Address { network: One { name, output }, address }: &Address,
) -> Result<Exit> {
    let call = endpoints::release_address(name, address);
    output.reach.with(|api| print(&api.call(&call, &())?, output.json, full))
}

pub(super) fn text(Reservation { address, mac }: &Reservation) -> String {
    mac.map_or_else(|| address.to_string(), |mac| format!("{address} for {mac}"))
}
