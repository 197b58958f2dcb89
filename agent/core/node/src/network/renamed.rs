//! Finds a NIC that the cluster file chooses by name after a new kernel or firmware has renamed it.

use std::collections::BTreeMap;

use trilith_types::names::{IfName, MacAddr};

use super::choose::{answers_to, by_permanent, nics};
use super::desired::{Desired, Kind};
use super::observed::{Observed, ObservedLink};
use super::step::Step;
use super::view::View;

/// The permanent MAC address of each NIC that was chosen by name: by the link, and by the name in the cluster file.
/// Entries of earlier cluster files stay, because a node may return to one.
pub type KnownNics = BTreeMap<IfName, BTreeMap<IfName, MacAddr>>;

const FORMERLY: &str = "formerly-";

/// The alternative name that a renamed NIC gets, by which people and `trilith-network` find it.
pub fn former_name(name: &IfName) -> String {
    format!("{FORMERLY}{name}")
}

/// The known NICs, with those that are chosen now.
pub fn known_nics(desired: &Desired, observed: &Observed) -> KnownNics {
    let mut known = observed.known.clone();
    for (logical, name, nic) in named(&View::new(desired, observed, &mut Vec::new())) {
        let entry = by_permanent(nic).map(|mac| (name.clone(), mac));
        known.entry(logical.clone()).or_default().extend(entry);
    }
    known
}

/// The links that are chosen by name, each with this name and its NIC.
fn named<'a>(view: &View<'a>) -> Vec<(&'a IfName, &'a IfName, &'a ObservedLink)> {
    let all = names(view.desired);
    all.filter_map(|(logical, name)| Some((logical, name, view.seen(logical)?))).collect()
}

fn names(desired: &Desired) -> impl Iterator<Item = (&IfName, &IfName)> {
    desired.links.iter().filter_map(|(logical, link)| match &link.kind {
        Kind::Nic(selector) => Some((logical, selector.name.as_ref()?)),
        Kind::Bond(_) | Kind::Vlan { .. } | Kind::Bridge => None,
    })
}

/// The links whose NIC is known and present. This comes before the present names, because NICs can swap theirs.
pub(super) fn recognised<'a, 'o>(
    desired: &'a Desired,
    observed: &'o Observed,
) -> Vec<(&'a IfName, &'o ObservedLink)> {
    let find = |(logical, name): (&'a IfName, &IfName)| {
        let mac = *observed.known.get(logical)?.get(name)?;
        Some((logical, only(nics(observed).filter(|nic| by_permanent(nic) == Some(mac)))?))
    };
    names(desired).filter_map(find).collect()
}

/// The one NIC whose name differs only by the name of a port, as `enp6s0f0np0` from `enp6s0f0`. Drivers add it in new
/// kernels (systemd.net-naming-scheme(7)). This also works on a node that has stored nothing.
pub(super) fn with_port_name<'o>(
    name: &IfName,
    observed: &'o Observed,
) -> Option<&'o ObservedLink> {
    let extends = |long: &str, short: &str| {
        let port = long.strip_prefix(short).and_then(|rest| rest.strip_prefix("np"));
        port.is_some_and(|number| number.parse::<u16>().is_ok())
    };
    only(nics(observed).filter(|nic| {
        let mut all = nic.alternative_names.iter().map(String::as_str).chain([nic.name.as_str()]);
        all.any(|now| extends(now, name.as_str()) || extends(name.as_str(), now))
    }))
}

fn only<T>(mut all: impl Iterator<Item = T>) -> Option<T> {
    all.next().filter(|_| all.next().is_none())
}

/// Gives each renamed NIC its [`former_name`], and removes those that no longer apply.
pub(super) fn mark(view: &View, steps: &mut Vec<Step>) {
    let renamed = named(view).into_iter().filter(|(_, name, nic)| !answers_to(nic, name));
    let wanted: Vec<_> =
        renamed.map(|(_, name, nic)| (nic.name.clone(), former_name(name))).collect();
    let mut seen = Vec::new();
    for nic in nics(view.observed) {
        let own = nic.alternative_names.iter().filter(|name| name.starts_with(FORMERLY));
        seen.extend(own.map(|name| (nic.name.clone(), name.clone())));
    }
    for (from, other, present) in [(&seen, &wanted, false), (&wanted, &seen, true)] {
        let differing = from.iter().filter(|it| !other.contains(it)).cloned();
        steps.extend(differing.map(|(link, name)| Step::SetAlternativeName {
            link,
            name,
            present,
        }));
    }
}
