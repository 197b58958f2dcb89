//! The subject `network`: links, addresses, routes and sysctls of the core networks.
//!
//! All planning is a pure function of the desired state ([`Desired`]) and the kernel's state ([`Observed`]). The order
//! of a plan is: removals, sysctls of the whole host, MTUs that shrink (upper links first), links from the bottom up,
//! addresses, routes. A plan ends where a later step would need the result of an earlier one: an IPv4 address waits for
//! its link's carrier and for the answer to an ARP probe.
//!
//! Links, addresses and routes that the agent created are marked in the kernel itself (link group, address protocol,
//! route protocol). So a restarted agent recognises them, and never removes those of other programs.

mod addresses; // adding, removing and probing addresses
mod bond; // changes of a bond, and the changes that need it down
mod cards; // offloads and other settings of NICs
mod choose; // the host's NIC for each logical name
pub(crate) mod desired; // desired state
mod links; // creating, stacking, sizing and removing links
mod observed; // the kernel's state
mod renamed; // NICs that have another name than before
mod routes; // adding and removing routes
mod step; // the changes and their descriptions
mod sysctls; // kernel parameters
#[cfg(test)]
mod tests;
mod view; // desired and observed state combined
#[cfg(test)]
pub(crate) mod world; // a simulated kernel for the property tests

pub use cards::{CardSetting, SetCards};
pub use desired::{
    Bond, BondMode, Desired, Kind, LacpRate, Link, NicSelector, Route, XmitHashPolicy,
};
pub use observed::{
    Observed, ObservedAddress, ObservedBond, ObservedKind, ObservedLink, ObservedRoute, Probe,
};
pub use renamed::{KnownNics, former_name, known_nics};
pub use step::{BondOption, Hop, NewLink, Step, stp};
pub use sysctls::sysctl_paths;

use trilith_types::subject::{OnFailure, Plan, Subject};

/// Link group of links that the agent made or took over (`IFLA_GROUP`, "tr" in ASCII; 29810).
pub const LINK_GROUP: u32 = 0x7472;
/// Protocol of addresses that the agent added (`IFA_PROTO`).
pub const ADDRESS_PROTOCOL: u8 = 0x74;
/// Protocol of routes that the agent added (`rtm_protocol`); not assigned in the kernel's or FRR's lists.
pub const ROUTE_PROTOCOL: u8 = 0x74;

/// The subject.
#[derive(Debug, Clone, Copy)]
pub struct Network;

impl Subject for Network {
    const NAME: &'static str = "network";
    type Desired = Desired;
    type Observed = Observed;
    type Step = Step;

    /// Failures are independent: a refused MTU does not stop the steps for other links.
    const ON_FAILURE: OnFailure = OnFailure::GoOn;

    fn plan(desired: &Desired, observed: &Observed) -> Plan<Step> {
        let mut plan = Plan::default();
        let view = view::View::new(desired, observed, &mut plan.problems);
        routes::remove(&view, &mut plan.steps);
        addresses::remove(&view, &mut plan.steps);
        links::remove(&view, &mut plan);
        sysctls::host(&view, &mut plan.steps);
        cards::set(&view, &mut plan);
        links::shrink(&view, &mut plan.steps);
        links::build(&view, &mut plan);
        addresses::add(&view, &mut plan);
        routes::add(&view, &mut plan);
        renamed::mark(&view, &mut plan.steps);
        plan
    }
}
