//! Plans which routes are added, replaced or removed.

use std::net::IpAddr;

use ipnet::IpNet;
use trilith_types::names::IfName;
use trilith_types::problem::Problem;
use trilith_types::subject::Plan;

use super::desired::Route;
use super::links::fallen;
use super::observed::{ObservedAddress, ObservedRoute};
use super::step::{Hop, Step};
use super::view::View;

/// Metric of an IPv6 route without an explicit one (`IP6_RT_PRIO_USER` in `include/net/ip6_route.h`).
const IPV6_METRIC: u32 = 1024;

/// Removes the agent's routes that are not desired. A route that another one replaces stays until then.
pub(super) fn remove(view: &View, steps: &mut Vec<Step>) {
    let wanted: Vec<_> = view.desired.routes.iter().filter_map(|route| hop(view, route)).collect();
    for seen in view.observed.routes.iter().filter(|seen| seen.is_owned()) {
        let kept = wanted.iter().any(|hop| same_place(hop, seen));
        let goes_with_its_link = view.doomed().any(|link| link.name == seen.link);
        if !kept && !goes_with_its_link && !view.is_left_alone(&seen.link) {
            steps.push(Step::RemoveRoute(Hop {
                destination: seen.destination,
                gateway: seen.gateway,
                link: seen.link.clone(),
                metric: seen.metric,
                mtu: seen.mtu,
            }));
        }
    }
}

/// Adds the missing routes whose gateway is reachable.
pub(super) fn add(view: &View, plan: &mut Plan<Step>) {
    let fallen = fallen(view, &plan.steps);
    for route in &view.desired.routes {
        let Some(hop) = hop(view, route) else { continue };
        let there = view.observed.routes.iter().filter(|seen| same_place(&hop, seen));
        let there: Vec<_> = there.filter(|seen| !fallen.contains(&seen.link)).collect();
        if there.iter().any(|seen| is_same(&hop, seen)) || !reaches(view, &hop, plan) {
            continue;
        }
        if there.iter().any(|seen| seen.is_owned()) {
            plan.steps.push(Step::ReplaceRoute(hop));
        } else if let Some(other) = there.first() {
            let reason = format!(
                "another program's route has this destination already (protocol {}, link {})",
                other.protocol, other.link
            );
            plan.problems.push(Problem { object: format!("route {hop}"), reason });
        } else {
            plan.steps.push(Step::AddRoute(hop));
        }
    }
}

/// The route with kernel names; `None` if its link cannot exist now.
fn hop(view: &View, route: &Route) -> Option<Hop> {
    let Route { destination, gateway, link, metric, mtu } = route;
    let default = if matches!(destination, IpNet::V6(_)) { IPV6_METRIC } else { 0 };
    Some(Hop {
        destination: *destination,
        gateway: *gateway,
        link: view.kernel_name(link)?.clone(),
        metric: metric.unwrap_or(default),
        mtu: mtu.map(u32::from),
    })
}

/// Whether two routes have the same destination and metric; the kernel keeps only one such route.
fn same_place(hop: &Hop, seen: &ObservedRoute) -> bool {
    seen.destination == hop.destination && seen.metric == hop.metric
}

fn is_same(hop: &Hop, seen: &ObservedRoute) -> bool {
    let ObservedRoute {
        destination: _,
        metric: _,
        gateway,
        link,
        mtu,
        protocol: _, /* the owner */
    } = seen;
    same_place(hop, seen) && *gateway == hop.gateway && *link == hop.link && *mtu == hop.mtu
}

/// Whether the gateway, or else the destination itself, is in a subnet of the link, by an address that exists or is
/// added in this plan. If not, but a desired address covers it, that address has a problem or waits for a probe, and
/// the route reports no problem of its own.
fn reaches(view: &View, hop: &Hop, plan: &mut Plan<Step>) -> bool {
    let gateway = hop.gateway.unwrap_or(hop.destination.network());
    // A link-local neighbour is always on the link.
    if matches!(gateway, IpAddr::V6(ip) if ip.is_unicast_link_local()) {
        return true;
    }
    // A router with a route of its own on the link needs only an address of its family there.
    let is_direct = view.desired.routes.iter().any(|it| {
        it.gateway.is_none()
            && it.destination == gateway.into()
            && view.kernel_name(&it.link) == Some(&hop.link)
    });
    let fits = |address: &IpNet| {
        address.contains(&gateway) || (is_direct && address.addr().is_ipv4() == gateway.is_ipv4())
    };
    let covers = |link: &IfName, address: &IpNet| *link == hop.link && fits(address);
    let stays = |seen: &ObservedAddress| {
        covers(&seen.link, &seen.address)
            && view.logical(&seen.link).is_some()
            && !plan.steps.iter().any(|step| is_removal(step, seen))
    };
    let comes = |step: &Step| match step {
        Step::AddAddress { link, address } => covers(link, address),
        _ => false,
    };
    if view.observed.addresses.iter().any(stays) || plan.steps.iter().any(comes) {
        return true;
    }
    let hopeful = view.bottom_up().any(|(logical, link)| {
        view.kernel_name(logical) == Some(&hop.link) && link.addresses.iter().any(fits)
    });
    if !hopeful {
        let reason = format!("{gateway} is in no subnet of {}", hop.link);
        plan.problems.push(Problem { object: format!("route {hop}"), reason });
    }
    false
}

fn is_removal(step: &Step, seen: &ObservedAddress) -> bool {
    matches!(step, Step::RemoveAddress { link, address } if *link == seen.link && *address == seen.address)
}
