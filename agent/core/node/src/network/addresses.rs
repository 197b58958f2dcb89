//! Plans which addresses are added, removed or probed first.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use ipnet::IpNet;
use trilith_types::names::IfName;
use trilith_types::problem::Problem;
use trilith_types::subject::Plan;

use super::desired::{Kind, Link};
use super::links::fallen;
use super::observed::{ObservedAddress, ObservedLink};
use super::step::Step;
use super::view::View;

/// Time after which an IPv6 address is tried again that another host had, in seconds.
const DAD_RETRY: u64 = 30;

/// Removes the agent's addresses that are not desired on their link.
pub(super) fn remove(view: &View, steps: &mut Vec<Step>) {
    let doomed: BTreeSet<_> = view.doomed().map(|link| &link.name).collect();
    for seen in view.observed.addresses.iter().filter(|seen| seen.is_owned()) {
        let wanted = view
            .logical(&seen.link)
            .is_some_and(|(_, link)| link.addresses.contains(&seen.address));
        let gone = doomed.contains(&seen.link) || view.is_left_alone(&seen.link);
        if !wanted && !gone {
            steps.push(Step::RemoveAddress { link: seen.link.clone(), address: seen.address });
        }
    }
}

/// Adds the missing addresses. IPv6 comes first, so that the kernel's duplicate address detection and the ARP probes
/// run at the same time.
pub(super) fn add(view: &View, plan: &mut Plan<Step>) {
    let mut later = Vec::new();
    for (logical, link) in view.bottom_up() {
        let Some(kernel) = view.kernel_name(logical) else { continue };
        for address in &link.addresses {
            match address {
                IpNet::V6(_) => add_v6(view, kernel, *address, plan),
                IpNet::V4(_) => later.push((Target { logical, link, kernel }, *address)),
            }
        }
    }
    let mut unknown = Vec::new();
    for (target, address) in later {
        add_v4(view, target, address, &mut unknown, plan);
    }
    if !unknown.is_empty() {
        plan.steps.push(Step::Probe(unknown));
    }
}

/// The desired link of an address.
#[derive(Clone, Copy)]
struct Target<'a> {
    logical: &'a IfName,
    link: &'a Link,
    kernel: &'a IfName,
}

fn add_v4(
    view: &View,
    target: Target,
    address: IpNet,
    unknown: &mut Vec<(IfName, Ipv4Addr)>,
    plan: &mut Plan<Step>,
) {
    let IpNet::V4(v4) = address else { return };
    let (kernel, ip) = (target.kernel, v4.addr());
    if find(view, kernel, &address, plan).is_some() {
        return;
    }
    match may_add(view, target, ip) {
        Verdict::Add => plan.steps.push(Step::AddAddress { link: kernel.clone(), address }),
        Verdict::Ask => unknown.push((kernel.clone(), ip)),
        Verdict::Later => {}
        Verdict::No(reason) => {
            plan.problems.push(Problem { object: format!("{ip} on {kernel}"), reason });
        }
    }
}

/// Finds the same address on the same link, also if another program added it. If another program added it with another
/// prefix length, it prevents the desired one, and is a problem.
fn find<'a>(
    view: &View<'a>,
    kernel: &IfName,
    address: &IpNet,
    plan: &mut Plan<Step>,
) -> Option<&'a ObservedAddress> {
    let same_ip =
        |seen: &&ObservedAddress| seen.link == *kernel && seen.address.addr() == address.addr();
    let mut there = view.observed.addresses.iter().filter(same_ip);
    let other = there.clone().find(|seen| seen.address != *address && !seen.is_owned());
    if let Some(other) = other {
        let reason = format!("another program added it as {}; remove that address", other.address);
        plan.problems.push(Problem { object: format!("{address} on {kernel}"), reason });
        return Some(other);
    }
    // A new link has no addresses yet, and a link that was set down has lost its IPv6 addresses.
    view.logical(kernel)?;
    let lost = matches!(address, IpNet::V6(_)) && fallen(view, &plan.steps).contains(kernel);
    there.find(|seen| seen.address == *address && !lost)
}

fn add_v6(view: &View, kernel: &IfName, address: IpNet, plan: &mut Plan<Step>) {
    let add = Step::AddAddress { link: kernel.clone(), address };
    let Some(seen) = find(view, kernel, &address, plan) else {
        plan.steps.push(add);
        return;
    };
    let reason = if seen.dad_failed {
        if seen.is_owned() && seen.age >= DAD_RETRY {
            plan.steps.extend([Step::RemoveAddress { link: kernel.clone(), address }, add]);
        }
        "another host on the link has it (duplicate address detection)"
    } else if seen.tentative && view.find(kernel).is_some_and(|link| !link.carrier) {
        "waits for carrier"
    } else if seen.tentative {
        "duplicate address detection is still running"
    } else {
        return;
    };
    let object = format!("{} on {kernel}", address.addr());
    plan.problems.push(Problem { object, reason: reason.into() });
}

/// How to proceed with a missing IPv4 address.
enum Verdict {
    /// Add it: no other host has it.
    Add,
    /// Send an ARP probe for it.
    Ask,
    /// Wait for the next plan: the link is only created or set up in this one.
    Later,
    /// Do not add it, for this reason.
    No(String),
}

fn may_add(view: &View, target: Target, ip: Ipv4Addr) -> Verdict {
    let Target { logical, kernel, .. } = target;
    if is_held(view, target, ip) || is_repeated(view, ip) || nobody_to_ask(view, target) {
        return Verdict::Add;
    }
    let Some(seen) = view.seen(logical).filter(|seen| seen.up) else { return Verdict::Later };
    if !seen.carrier {
        return Verdict::No("waits for carrier".into());
    }
    match view.observed.probes.iter().find(|probe| probe.link == *kernel && probe.address == ip) {
        None => Verdict::Ask,
        Some(probe) => match probe.holder {
            None => Verdict::Add,
            Some(mac) => Verdict::No(format!("{mac} on the link has it already")),
        },
    }
}

/// Whether the agent already has this address on the same segment, with another prefix length or on the other one of a
/// port and its master. Then no other host can have it, and it moves without a probe, which would cause a gap.
fn is_held(view: &View, target: Target, ip: Ipv4Addr) -> bool {
    let same_wire = |holder: &IfName| {
        let up = view.ports(target.logical).any(|(port, _)| view.kernel_name(port) == Some(holder));
        let now = view.seen(target.logical);
        let down = now.is_some_and(|now| now.master.as_ref() == Some(holder));
        up || down || (holder == target.kernel && now.is_some())
    };
    let held = |seen: &ObservedAddress| seen.is_owned() && seen.address.addr() == ip;
    view.observed.addresses.iter().any(|seen| held(seen) && same_wire(&seen.link))
}

/// Whether several links get this address, as those of a ring do. It is routed there, and must exist before the first packet.
fn is_repeated(view: &View, ip: Ipv4Addr) -> bool {
    let has_it = |link: &&Link| link.addresses.iter().any(|it| it.addr() == ip);
    view.desired.links.values().filter(has_it).count() > 1
}

/// Whether the link is a bridge without ports. It never has carrier, and there is no host to answer a probe.
fn nobody_to_ask(view: &View, target: Target) -> bool {
    let Target { logical, link, kernel } = target;
    let has_port = |seen: &ObservedLink| seen.master.as_ref() == Some(kernel);
    link.kind == Kind::Bridge
        && view.ports(logical).next().is_none()
        && !view.observed.links.iter().any(has_port)
}
