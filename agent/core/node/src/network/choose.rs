//! Selects the host's NIC for each logical name.

use std::collections::{BTreeMap, BTreeSet};

use trilith_types::names::{IfName, MacAddr};
use trilith_types::problem::Problem;

use super::desired::{Desired, Kind, NicSelector};
use super::observed::{Observed, ObservedKind, ObservedLink};
use super::renamed;

/// The selected NICs.
#[derive(Debug, Default)]
pub(super) struct Choice<'a> {
    /// The kernel's name by the logical one.
    pub(super) names: BTreeMap<&'a IfName, IfName>,
    /// NICs that several links could mean. They keep their configuration until the cluster file is unambiguous.
    pub(super) disputed: BTreeSet<IfName>,
}

/// Selects a NIC for every logical name. Failures become problems that list the NICs seen.
pub(super) fn choose<'a>(
    desired: &'a Desired,
    observed: &Observed,
    problems: &mut Vec<Problem>,
) -> Choice<'a> {
    let mut choice = Choice::default();
    let known = renamed::recognised(desired, observed);
    for (logical, nic) in &known {
        claim(logical, nic, &mut choice, problems);
    }
    let is_open = |logical: &IfName| known.iter().all(|(other, _)| *other != logical);
    for (logical, link) in desired.links.iter().filter(|(logical, _)| is_open(logical)) {
        let Kind::Nic(selector) = &link.kind else { continue };
        match pick(selector, observed) {
            Ok(nic) => claim(logical, nic, &mut choice, problems),
            Err(matching) => {
                problems.push(Problem {
                    object: logical.to_string(),
                    reason: unclear(selector, &matching, observed),
                });
                choice.disputed.extend(matching.iter().map(|nic| nic.name.clone()));
            }
        }
    }
    choice
}

/// Assigns a NIC to a logical name, unless another name already has it.
fn claim<'a>(
    logical: &'a IfName,
    nic: &ObservedLink,
    choice: &mut Choice<'a>,
    problems: &mut Vec<Problem>,
) {
    match choice.names.iter().find(|(_, taken)| **taken == nic.name) {
        None => {
            choice.names.insert(logical, nic.name.clone());
        }
        Some((first, _)) => problems.push(Problem {
            object: logical.to_string(),
            reason: format!("it selects the NIC {}, which {first} already uses", nic.name),
        }),
    }
}

/// The one NIC that matches, otherwise all candidates.
fn pick<'o>(
    selector: &NicSelector,
    observed: &'o Observed,
) -> Result<&'o ObservedLink, Vec<&'o ObservedLink>> {
    let mut matching: Vec<_> =
        nics(observed).filter(|nic| matches(selector, nic, by_permanent)).collect();
    if matching.is_empty() {
        // A NIC whose MAC was set by hand, such as a virtual function. Ports of a bond are excluded, since they all
        // show the bond's MAC.
        matching = nics(observed)
            .filter(|nic| nic.master.is_none() && matches(selector, nic, |nic| nic.mac))
            .collect();
    }
    if let Some(name) = selector.name.as_ref().filter(|_| matching.is_empty()) {
        matching.extend(renamed::with_port_name(name, observed));
    }
    match matching.as_slice() {
        [nic] => Ok(nic),
        _ => Err(matching),
    }
}

pub(super) fn nics(observed: &Observed) -> impl Iterator<Item = &ObservedLink> {
    observed.links.iter().filter(|link| link.kind == ObservedKind::Nic)
}

pub(super) fn by_permanent(nic: &ObservedLink) -> Option<MacAddr> {
    nic.permanent_mac.or(nic.mac)
}

pub(super) fn answers_to(nic: &ObservedLink, name: &IfName) -> bool {
    *name == nic.name || nic.alternative_names.iter().any(|other| other == name.as_str())
}

fn matches(
    selector: &NicSelector,
    nic: &ObservedLink,
    mac_of: impl Fn(&ObservedLink) -> Option<MacAddr>,
) -> bool {
    let NicSelector { name, mac, pci, driver } = selector;
    name.as_ref().is_none_or(|name| answers_to(nic, name))
        && mac.is_none_or(|mac| mac_of(nic) == Some(mac))
        && pci.as_ref().is_none_or(|pci| nic.pci.as_ref() == Some(pci))
        && driver.as_ref().is_none_or(|driver| nic.driver.as_ref() == Some(driver))
}

fn unclear(selector: &NicSelector, matching: &[&ObservedLink], observed: &Observed) -> String {
    if matching.is_empty() {
        let seen: Vec<_> = nics(observed).map(describe).collect();
        let seen = if seen.is_empty() { "none".into() } else { seen.join(", ") };
        format!("no NIC with {selector}; seen: {seen}")
    } else {
        let seen: Vec<_> = matching.iter().map(|nic| describe(nic)).collect();
        format!(
            "{} NICs with {selector}: {}; choose by MAC or PCI path instead",
            seen.len(),
            seen.join(", ")
        )
    }
}

/// Describes a NIC with the values that the cluster file can select it by.
fn describe(nic: &ObservedLink) -> String {
    let mut facts = Vec::new();
    facts.extend(by_permanent(nic).map(|mac| mac.to_string()));
    facts.extend(nic.pci.clone());
    facts.extend(nic.driver.clone());
    if facts.is_empty() {
        nic.name.to_string()
    } else {
        format!("{} ({})", nic.name, facts.join(" "))
    }
}
