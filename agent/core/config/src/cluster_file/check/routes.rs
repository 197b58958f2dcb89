//! Checks the static routes.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;

use super::networks::{Core, CoreSubnet};
use super::subnets::is_router;
use super::{Check, items};
use crate::cluster_file::problem::error;
use crate::cluster_file::raw::{List, RawRoute};
use crate::cluster_file::spots::Spot;
use crate::cluster_file::{NetworkName, StaticRoute};

/// Gives each route of an address family to the subnet of its router, or else to all subnets.
pub(super) fn add<S, A>(
    check: Check<'_>,
    routes: &List<RawRoute<S, A>>,
    subnets: &mut [CoreSubnet],
    on_link: bool,
) where
    S: Copy + Into<IpNet>,
    A: Copy + Into<IpAddr>,
{
    for (route, parent) in items(routes) {
        check.need(&route.to, parent, "to", "write the destination, such as `to: 10.8.0.0/16`");
        let to = route.to.at().map(|(to, spot)| ((*to).into(), spot));
        let Some((to, spot)) = to.filter(|(to, spot)| is_destination(check, *to, *spot)) else {
            continue;
        };
        let has_router =
            |it: &CoreSubnet| route.via.get().is_some_and(|via| it.net.contains(&(*via).into()));
        let is_for_all = !subnets.iter().any(has_router);
        for subnet in subnets.iter_mut().filter(|it| !it.refused && (is_for_all || has_router(it)))
        {
            let via = match (route.via.at(), subnet.gateway) {
                (Some((via, at)), _) => Some((*via).into())
                    .filter(|via| is_router(check, subnet.net, *via, at, on_link)),
                (None, Some((gateway, _))) => Some(gateway),
                (None, None) => {
                    check.need(&route.via, parent, "via", "write the router's address as `via`");
                    None
                }
            };
            let Some(via) = via else { break };
            subnet.routes.push((StaticRoute { to, via }, spot));
        }
    }
}

fn is_destination(check: Check<'_>, to: IpNet, spot: Spot) -> bool {
    let draft = if to.prefix_len() == 0 {
        error(spot, format!("{to} is the default route"))
            .help("write `gateway` on upstream instead")
    } else if to.trunc() == to {
        return true;
    } else {
        error(spot, format!("{to} has bits set after its prefix"))
            .help(format!("write {}", to.trunc()))
    };
    check.tell(draft);
    false
}

/// Refuses a second route to a destination, and a route that would take packets away from a core network.
pub(super) fn compare(check: Check<'_>, cores: &[Core]) {
    let subnets = || cores.iter().flat_map(|core| core.subnets.iter().map(|it| (core.name, it)));
    let mut places: BTreeMap<IpNet, Vec<(NetworkName, IpNet, Spot)>> = BTreeMap::new();
    let mut reported = Vec::new();
    for (name, own) in subnets() {
        for &(StaticRoute { to, .. }, spot) in &own.routes {
            if reported.contains(&spot) {
                continue;
            }
            let known = places.entry(to).or_default();
            // No node is in two subnets of one network.
            let first = known.iter().find(|(other, net, _)| *other != name || *net == own.net);
            let reason = if let Some((_, core)) = subnets().find(|(_, it)| it.net.contains(&to)) {
                format!("{to} is in the core subnet {}, to which nodes have a route", core.net)
            } else if let Some((.., first)) = first {
                format!("{to} has a route already, in line {}", check.spots.line(*first))
            } else {
                known.push((name, own.net, spot));
                continue;
            };
            reported.push(spot);
            check.tell(error(spot, reason).help("remove this route"));
        }
    }
}
