//! Monitors the node's routing sessions with the other nodes of the cluster and with the upstream routers.
//!
//! FRR establishes the sessions, and the subject `services` manages FRR and its configuration. This subject only
//! reports problems: sessions that are not established, with the reason.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use trilith_types::names::IfName;
use trilith_types::problem::Problem;
use trilith_types::status::values::{self, BfdState, BgpState};
use trilith_types::status::{Details, ServiceRole, Values};
use trilith_types::subject::{Plan, Subject};

pub mod answer; // answers of FRR's daemons
#[cfg(test)]
mod tests;

/// Prefix of the object of a session's problem; the name of its peer follows.
pub const SESSION: &str = "session with ";

/// The node's routing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Frr;

/// The sessions that FRR should have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Desired {
    /// Whether the node is a route reflector, as coordinators are.
    pub reflects: bool,
    /// The peer of each session.
    pub neighbors: BTreeMap<Remote, Neighbor>,
}

/// FRR's name for the other end of a session.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Remote {
    /// Its address.
    Address(IpAddr),
    /// The link that leads to it (BGP unnumbered).
    Link(IfName),
}

impl fmt::Display for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Link(link) => link.fmt(f),
        }
    }
}

/// The peer of a session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Neighbor {
    /// Display name: a node's name, or the address of an upstream router.
    pub name: String,
    /// Whether BFD monitors the session.
    pub bfd: bool,
}

/// The sessions as FRR's daemons report them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Observed {
    /// FRR does not report its sessions, with the reason.
    Away(String),
    /// Every session that FRR has.
    Sessions(BTreeMap<Remote, Session>),
}

/// One session.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Session {
    /// The state of BGP (RFC 4271, 8.2.2): `Established`, `Idle`, `Active`, …
    pub state: String,
    /// Time at which the session was established, in seconds since 1970-01-01 UTC.
    pub since: Option<u64>,
    /// Why the session is not established, or why it was lost last.
    pub reason: Option<String>,
    /// The state of BFD (RFC 5880, 4.1): `up`, `down`, …
    pub bfd: Option<String>,
    /// Why BFD is not up.
    pub bfd_reason: Option<String>,
}

impl Subject for Frr {
    const NAME: &'static str = "frr";
    type Desired = Desired;
    type Observed = Observed;
    /// This subject has no steps.
    type Step = !;

    fn plan(desired: &Desired, observed: &Observed) -> Plan<!> {
        let problems = match observed {
            Observed::Away(_) if desired.neighbors.is_empty() => Vec::new(),
            Observed::Away(reason) => {
                vec![Problem { object: "frr.service".into(), reason: reason.clone() }]
            }
            Observed::Sessions(sessions) => {
                let problem = |(address, neighbor): (&Remote, &Neighbor)| {
                    let reason = trouble(neighbor, sessions.get(address))?;
                    let object = format!("{SESSION}{}", neighbor.name);
                    Some(Problem { object, reason })
                };
                desired.neighbors.iter().filter_map(problem).collect()
            }
        };
        Plan { steps: Vec::new(), problems }
    }

    fn details(desired: &Desired, observed: &Observed) -> Details {
        let Observed::Sessions(sessions) = observed else { return Details::default() };
        let role = if desired.reflects { ServiceRole::RouteReflector } else { ServiceRole::Client };
        let session = |(address, neighbor): (&Remote, &Neighbor)| {
            (neighbor.name.clone(), value(sessions.get(address)))
        };
        let sessions = desired.neighbors.iter().map(session).collect();
        let values = Values { sessions, ..Values::default() };
        Details { role: Some(role), ..Details::of(values) }
    }
}

/// The BGP state in which routes are exchanged.
const ESTABLISHED: &str = "Established";

/// The problem of a session, if there is one.
fn trouble(neighbor: &Neighbor, session: Option<&Session>) -> Option<String> {
    let Some(session) = session else {
        return Some(
            "FRR has no such session: it may have refused a line of its configuration; see the log of frr.service"
                .into(),
        );
    };
    if session.state != ESTABLISHED {
        let reason = session.reason.as_deref().map(|reason| format!(": {reason}"));
        return Some(format!(
            "is not established ({}){}",
            session.state,
            reason.unwrap_or_default()
        ));
    }
    match (neighbor.bfd, session.bfd.as_deref()) {
        (false, _) | (true, Some("up")) => None,
        (true, None) => Some("is established, and BFD does not monitor it".into()),
        (true, Some(state)) => {
            let reason = session.bfd_reason.as_ref().map(|reason| format!(" ({reason})"));
            Some(format!("is established, and BFD is {state}{}", reason.unwrap_or_default()))
        }
    }
}

/// The state of a session, for the status.
fn value(session: Option<&Session>) -> values::Session {
    let Some(session) = session else {
        return values::Session { state: BgpState::Unknown, since: None, bfd: None };
    };
    let state = BgpState::from(session.state.to_lowercase().as_str());
    let since = session.since.filter(|_| state == BgpState::Established);
    values::Session { state, since, bfd: session.bfd.as_deref().map(BfdState::from) }
}
