//! Checks the section `ups`.

use trilith_types::names::{NutName, Period};

use super::monitoring::period;
use super::{Check, given_or, items};
use crate::cluster_file::given::{Given, Table};
use crate::cluster_file::problem::error;
use crate::cluster_file::raw::{RawAttachedUps, RawFile, RawUpsServer};
use crate::cluster_file::spots::Spot;
use crate::cluster_file::ups::{Attached, Server, Ups};

/// The port of NUT (RFC 9271).
const PORT: u16 = 3493;

/// Returns `None` without the section, or after reporting an error.
pub(super) fn values(check: Check<'_>, file: &RawFile) -> Option<Ups> {
    let (raw, spot) = file.ups.at()?;
    if raw.server.is_absent() && raw.attached.is_absent() {
        let help = "write `server: {address: 192.0.2.9}`, or `attached: {node: 1}` for a USB cable";
        check.tell(error(spot, "the UPS has neither `server` nor `attached`").help(help));
    }
    if let Some((_, spot)) = raw.min_charge.at().filter(|(charge, _)| **charge > 100) {
        check.tell(error(spot, "a charge is at most 100 per cent").help("write `min_charge: 20`"));
    }
    let after = || period(check, &raw.after, [30, 86_400], Period::seconds(300));
    Some(Ups {
        server: raw.server.at().and_then(|(raw, spot)| server(check, raw, spot)),
        attached: raw.attached.at().and_then(|(raw, spot)| attached(check, file, raw, spot)),
        command: raw.command.get().cloned(),
        after: (!raw.after.is_absent()).then(after),
        min_charge: given_or(&raw.min_charge, 20),
    })
}

fn server(check: Check<'_>, raw: &RawUpsServer, spot: Spot) -> Option<Server> {
    let RawUpsServer { address, port, name, user, secret } = raw;
    let address = check.need(address, spot, "address", "write `address: 192.0.2.9`");
    let mut login = None;
    if !user.is_absent() || !secret.is_absent() {
        let help = "write `secret: ups`: the password's name in the secrets file";
        let secret = check.need(secret, spot, "secret", help);
        login = check.need(user, spot, "user", "write `user: trilith`").zip(secret);
    }
    let name = name.get().cloned().or_else(|| NutName::try_from("ups".to_owned()).ok())?;
    Some(Server { address: address?, port: port.get().map_or(PORT, |it| it.get()), name, login })
}

fn attached(
    check: Check<'_>,
    file: &RawFile,
    raw: &RawAttachedUps,
    spot: Spot,
) -> Option<Attached> {
    let is_coordinator = |id| items(&file.coordinators).any(|(other, _)| other == id);
    if let Some((node, spot)) = raw.node.at().filter(|(id, _)| !is_coordinator(*id)) {
        let reason = format!("node {node} is no coordinator, and only those watch the UPS");
        check.tell(error(spot, reason).help("connect the UPS to a coordinator"));
    }
    let options = raw.options.get().into_iter().flat_map(Table::entries);
    let options = options.filter_map(|(key, it)| Some((key.clone(), Given::get(it)?.clone())));
    Some(Attached {
        node: check.need(&raw.node, spot, "node", "write `node: 1`")?,
        driver: raw.driver.get().cloned(),
        options: options.collect(),
    })
}
