//! Matches desired links with the kernel's links, and decides for each whether it is kept, created, replaced or
//! impossible.

use std::collections::{BTreeMap, BTreeSet};

use trilith_types::names::IfName;
use trilith_types::problem::Problem;

use super::choose::{self, Choice};
use super::desired::{Desired, Kind, Link};
use super::observed::{Observed, ObservedKind, ObservedLink};

/// The action of a plan for a desired link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    /// It exists and is kept; differences are changed in place.
    Keep,
    /// It does not exist and is created.
    Make,
    /// A link of the agent with this name cannot be changed into it, and is removed and created again.
    Remake,
    /// It cannot exist now; a problem reports the reason.
    Absent,
}

/// Desired and observed state, matched.
pub(super) struct View<'a> {
    pub(super) desired: &'a Desired,
    pub(super) observed: &'a Observed,
    choice: Choice<'a>,
    fates: BTreeMap<&'a IfName, Fate>,
    /// Every desired link, after the links that it depends on.
    order: Vec<&'a IfName>,
}

impl<'a> View<'a> {
    /// Matches the links. Missing links and conflicts become problems.
    pub(super) fn new(
        desired: &'a Desired,
        observed: &'a Observed,
        problems: &mut Vec<Problem>,
    ) -> Self {
        let choice = choose::choose(desired, observed, problems);
        let order = bottom_up(desired);
        let mut view = Self { desired, observed, choice, fates: BTreeMap::new(), order };
        for (logical, link) in view.bottom_up().collect::<Vec<_>>() {
            let fate = view.fate_of(logical, link).unwrap_or_else(|reason| {
                let object = logical.to_string();
                problems.extend(reason.map(|reason| Problem { object, reason }));
                Fate::Absent
            });
            view.fates.insert(logical, fate);
        }
        view
    }

    /// Decides about a desired link. The error is the reason why it cannot exist, `None` if that is already reported.
    fn fate_of(&self, logical: &IfName, link: &Link) -> Result<Fate, Option<String>> {
        let below = match &link.kind {
            Kind::Nic(_) => {
                return self.choice.names.get(logical).map(|_| Fate::Keep).ok_or(None);
            }
            Kind::Bond(_) | Kind::Bridge => Fate::Keep,
            Kind::Vlan { parent, .. } => self.fate(parent),
        };
        if below == Fate::Absent {
            return Err(Some("the link below it is missing".into()));
        }
        let Some(seen) = self.find(logical) else { return Ok(Fate::Make) };
        // The kernel removes a VLAN with its parent.
        if below != Fate::Remake && self.fits(&link.kind, &seen.kind) {
            return Ok(Fate::Keep);
        }
        match self.may_delete(seen) {
            Ok(()) => Ok(Fate::Remake),
            Err(why) => Err(Some(format!("{why}, and cannot be changed into the configured link"))),
        }
    }

    /// Whether all differences between the links can be changed in place.
    fn fits(&self, want: &Kind, seen: &ObservedKind) -> bool {
        match (want, seen) {
            (Kind::Bond(_), ObservedKind::Bond(_)) | (Kind::Bridge, ObservedKind::Bridge) => true,
            (
                Kind::Vlan { parent, id },
                ObservedKind::Vlan { parent: seen_parent, id: seen_id },
            ) => id == seen_id && self.kernel_name(parent) == seen_parent.as_ref(),
            _ => false,
        }
    }

    /// Whether a link may be removed: the agent created it, and no link of another program is on it.
    pub(super) fn may_delete(&self, seen: &ObservedLink) -> Result<(), String> {
        let made = match seen.kind {
            ObservedKind::Bond(_) | ObservedKind::Vlan { .. } | ObservedKind::Bridge => true,
            ObservedKind::Nic | ObservedKind::Other(_) => false,
        };
        if !made || !seen.is_owned() {
            return Err(format!("the link {} is not managed by the agent", seen.name));
        }
        let on_it = |link: &&ObservedLink| {
            matches!(&link.kind,
            ObservedKind::Vlan { parent: Some(parent), .. } if *parent == seen.name && !link.is_owned())
        };
        match self.observed.links.iter().find(on_it) {
            Some(above) => {
                Err(format!("the link {} on {} is not managed by the agent", above.name, seen.name))
            }
            None => Ok(()),
        }
    }

    /// Every desired link, after the links that it depends on.
    pub(super) fn bottom_up(&self) -> impl DoubleEndedIterator<Item = (&'a IfName, &'a Link)> {
        self.order.iter().filter_map(|logical| self.desired.links.get_key_value(*logical))
    }

    /// Returns the plan's action for a desired link.
    pub(super) fn fate(&self, logical: &IfName) -> Fate {
        self.fates.get(logical).copied().unwrap_or(Fate::Absent)
    }

    /// The kernel's name of a desired link; `None` if it cannot exist now.
    pub(super) fn kernel_name<'s>(&'s self, logical: &'s IfName) -> Option<&'s IfName> {
        match self.desired.links.get(logical)?.kind {
            Kind::Nic(_) => self.choice.names.get(logical),
            Kind::Bond(_) | Kind::Vlan { .. } | Kind::Bridge => {
                (self.fate(logical) != Fate::Absent).then_some(logical)
            }
        }
    }

    /// The desired link of a kernel link that is kept.
    pub(super) fn logical(&self, kernel: &IfName) -> Option<(&'a IfName, &'a Link)> {
        self.bottom_up().find(|(logical, _)| {
            self.fate(logical) == Fate::Keep && self.kernel_name(logical) == Some(kernel)
        })
    }

    /// The kernel link of a desired link that is kept.
    pub(super) fn seen(&self, logical: &IfName) -> Option<&'a ObservedLink> {
        if self.fate(logical) != Fate::Keep {
            return None;
        }
        self.find(self.kernel_name(logical)?)
    }

    /// A link by the kernel's name.
    pub(super) fn find(&self, kernel: &IfName) -> Option<&'a ObservedLink> {
        self.observed.links.iter().find(|link| link.name == *kernel)
    }

    /// The desired ports of a bond or bridge.
    pub(super) fn ports(&self, master: &'a IfName) -> impl Iterator<Item = (&'a IfName, &'a Link)> {
        self.bottom_up().filter(move |(_, link)| link.master.as_ref() == Some(master))
    }

    /// The desired bond that a link is a port of.
    pub(super) fn bond_of(&self, link: &Link) -> Option<&'a Link> {
        let (_, master) = self.desired.links.get_key_value(link.master.as_ref()?)?;
        matches!(master.kind, Kind::Bond(_)).then_some(master)
    }

    /// Whether a kernel link keeps its whole configuration until a problem is solved: a NIC that several logical names
    /// could mean, or a desired link that is impossible now, such as a VLAN on such a NIC. So a mistake in the cluster
    /// file does not cut the connection that is needed to correct it.
    pub(super) fn is_left_alone(&self, kernel: &IfName) -> bool {
        let wanted = self.desired.links.get(kernel);
        let stuck = wanted.is_some_and(|link| !matches!(link.kind, Kind::Nic(_)))
            && self.fate(kernel) == Fate::Absent;
        stuck || self.choice.disputed.contains(kernel)
    }

    /// Links of the agent that the plan removes: no longer desired, or of another kind than desired.
    pub(super) fn doomed(&self) -> impl Iterator<Item = &'a ObservedLink> {
        self.observed
            .links
            .iter()
            .filter(|seen| self.logical(&seen.name).is_none() && !self.is_left_alone(&seen.name))
            .filter(|seen| self.may_delete(seen).is_ok())
    }
}

/// Sorts the links so that each follows the links that it depends on: a VLAN's parent, the ports of a bond or bridge.
fn bottom_up(desired: &Desired) -> Vec<&IfName> {
    let mut order = Vec::new();
    let mut visited = BTreeSet::new();
    for logical in desired.links.keys() {
        visit(desired, logical, &mut visited, &mut order);
    }
    order
}

fn visit<'a>(
    desired: &'a Desired,
    logical: &'a IfName,
    visited: &mut BTreeSet<&'a IfName>,
    order: &mut Vec<&'a IfName>,
) {
    // This check also ends a cycle, which a valid configuration does not have.
    if !visited.insert(logical) {
        return;
    }
    if let Some(Kind::Vlan { parent, .. }) = desired.links.get(logical).map(|link| &link.kind)
        && let Some((parent, _)) = desired.links.get_key_value(parent)
    {
        visit(desired, parent, visited, order);
    }
    for (port, link) in &desired.links {
        if link.master.as_ref() == Some(logical) {
            visit(desired, port, visited, order);
        }
    }
    order.push(logical);
}
