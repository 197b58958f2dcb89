//! Checks management controllers and switched outlets.

use std::collections::BTreeMap;

use super::{Check, Told, given_or, items};
use crate::cluster_file::given::Given;
use crate::cluster_file::merge::MergedNode;
use crate::cluster_file::problem::error;
use crate::cluster_file::raw::{RawBmc, RawOutlet};
use crate::cluster_file::spots::Spot;
use crate::cluster_file::{Bmc, BmcProtocol, Outlet};

pub(super) fn bmc(check: Check<'_>, node: &MergedNode) -> Result<Option<Bmc>, Told> {
    let (raw, spot) = match &node.bmc {
        Given::Absent => return Ok(None),
        Given::Wrong => return Err(Told),
        Given::Is(raw, spot) => (raw, *spot),
    };
    let RawBmc { address, user, secret, protocol, fingerprint } = raw;
    let address = check.need(address, spot, "address", "write `address: 10.9.0.1`");
    let user =
        check.need(user, spot, "user", "write `user: admin` here or below node_defaults.bmc");
    let help = "write `secret: bmc` here or below node_defaults.bmc: the password's name in the secrets file";
    let secret = check.need(secret, spot, "secret", help);
    let (Some(address), Some(user), Some(secret)) = (address, user, secret) else {
        return Err(Told);
    };
    let is_ipmi = protocol.is_absent() || protocol.get() == Some(&BmcProtocol::Ipmi);
    if let Some((_, spot)) = fingerprint.at().filter(|_| is_ipmi) {
        let help = "write `protocol: redfish`, or remove the fingerprint";
        check.tell_on(node, error(spot, "IPMI has no certificate").help(help));
    }
    let protocol = given_or(protocol, BmcProtocol::Ipmi);
    Ok(Some(Bmc { address, user, secret, protocol, fingerprint: fingerprint.get().cloned() }))
}

/// Returns `None` after reporting an error.
pub(super) fn outlets(check: Check<'_>, node: &MergedNode) -> Option<Vec<Outlet>> {
    let all: Vec<_> = items(&node.outlets).map(|(raw, spot)| outlet(check, raw, spot)).collect();
    all.into_iter().collect()
}

fn outlet(check: Check<'_>, raw: &RawOutlet, spot: Spot) -> Option<Outlet> {
    let RawOutlet { agent, address, number, user, secret } = raw;
    let agent = check.need(agent, spot, "agent", "write `agent: apc-snmp`");
    let address = check.need(address, spot, "address", "write `address: 10.9.0.20`");
    let number = check.need(number, spot, "number", "write `number: 7`");
    if let Some((_, spot)) = user.at().filter(|(user, _)| user.contains(char::is_control)) {
        check.tell(
            error(spot, "a user name has no control characters").help("write it on one line"),
        );
    }
    let user = check.need(user, spot, "user", "write `user: trilith`");
    let help = "write `secret: pdu`: the passphrase's name in the secrets file";
    let secret = check.need(secret, spot, "secret", help);
    let number = number?.get().into();
    Some(Outlet { agent: agent?, address: address?, number, user: user?, secret: secret? })
}

/// Refuses an outlet that is listed twice: the fence of one node would switch off another.
pub(super) fn distinct_outlets(check: Check<'_>, nodes: &[MergedNode]) {
    let mut owners = BTreeMap::new();
    let all = nodes.iter().flat_map(|node| items(&node.outlets).map(move |(raw, _)| (node, raw)));
    for (node, raw) in all {
        let Some((address, (number, spot))) = raw.address.get().zip(raw.number.at()) else {
            continue;
        };
        if let Some(owner) = owners.insert(format!("outlet {number} of {address}"), &node.label) {
            let text = format!("outlet {number} of {address} is listed for node {owner} already");
            check.tell(
                error(spot, text).help("give each power supply the number of its own outlet"),
            );
        }
    }
}
