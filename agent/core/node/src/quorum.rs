//! Decides whether a coordinator with an empty data directory may form or join a quorum, for any service with a quorum.
//!
//! A quorum is formed only if *every* coordinator reports that it has no data; one that does not answer may have the
//! data. A quorum is joined only if a majority has the data: a minority may lack transactions that the lost members had
//! committed. In all other cases the coordinator waits, and reports what is missing.
//!
//! The number of coordinators is even only while `trilith apply` changes them one at a time. Then half of them are
//! enough if one is in a quorum, which confirms that nothing is lost: the second coordinator joins a single one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_types::names::{NodeId, NodeName};
use trilith_types::problem::Problem;
use trilith_types::status::values::Data;
use trilith_types::status::{Details, MemberState};

pub mod growth; // refuses to add several coordinators to a single one at once
pub mod rejoin; // keeps repaired coordinators from forming their old quorum
pub mod restart_lock; // which coordinator may restart a service next
#[cfg(test)]
mod tests;

/// A coordinator's report about its member of the service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PeerReport {
    /// Its agent answers.
    Says(Box<Details>),
    /// Its agent does not answer, with the reason.
    Silent(String),
}

impl PeerReport {
    /// State of its data; `None` while the agent has not checked the data yet.
    pub fn data(&self) -> Option<&Data> {
        match self {
            Self::Says(details) => details.data.as_ref(),
            Self::Silent(_) => None,
        }
    }

    /// State of the member: its role, otherwise the state of its data.
    pub fn state(&self) -> MemberState {
        match self {
            Self::Silent(_) => MemberState::NoAnswer,
            Self::Says(details) => match (&details.role, &details.data) {
                (Some(role), _) => MemberState::of(Some(role)),
                (None, Some(Data::Present { .. })) => MemberState::NotServing,
                (None, Some(Data::Empty)) => MemberState::Empty,
                (None, Some(Data::Founding)) => MemberState::Founding,
                (None, Some(Data::Foreign { .. })) => MemberState::ForeignData,
                (None, None) => MemberState::Starting,
            },
        }
    }
}

/// Decision for an empty data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Form a quorum: no coordinator has data.
    Form,
    /// Join the quorum: enough coordinators have the data.
    Join,
    /// Wait, for these reasons.
    Wait(Vec<Problem>),
}

/// Reports of the other coordinators. Every other member has an entry.
pub type Others = BTreeMap<NodeId, PeerReport>;

/// The coordinator that reports itself as the leader.
pub fn leader(others: &Others) -> Option<NodeId> {
    let leads = |witness: &PeerReport| match witness {
        PeerReport::Says(details) => details.leads(),
        PeerReport::Silent(_) => false,
    };
    others.iter().find(|(_, witness)| leads(witness)).map(|(id, _)| *id)
}

/// Whether another coordinator reports that it is in a quorum.
pub fn serve(others: &Others) -> bool {
    let serves = |witness: &PeerReport| match witness {
        PeerReport::Says(details) => details.role.is_some(),
        PeerReport::Silent(_) => false,
    };
    others.values().any(serves)
}

/// Decides for a coordinator whose own data directory is empty.
///
/// `members` are all coordinators including this one. A member without an entry in `others` counts as not answering.
pub fn decide(members: &BTreeMap<NodeId, NodeName>, me: NodeId, others: &Others) -> Decision {
    let majority = members.len() / 2 + 1;
    let mut count = Count::default();
    for (id, name) in members.iter().filter(|(id, _)| **id != me) {
        count.add(name, others.get(id));
    }
    let enough = if count.serves { members.len().div_ceil(2) } else { majority };
    if count.present.len() >= enough {
        return Decision::Join;
    }
    if count.present.is_empty() && count.unknown.is_empty() {
        return Decision::Form;
    }
    let mut reasons = Vec::new();
    if !count.present.is_empty() {
        reasons.push(minority(&count, members.len(), majority));
    }
    reasons.extend(count.unknown);
    Decision::Wait(reasons)
}

/// The other coordinators, grouped by the state of their data.
#[derive(Default)]
struct Count {
    /// Names of the coordinators that have the data.
    present: Vec<String>,
    /// Whether one of them is in a quorum.
    serves: bool,
    /// Coordinators that may have data, each with the reason.
    unknown: Vec<Problem>,
    /// Number of coordinators that may return with the data.
    hopeful: usize,
}

impl Count {
    fn add(&mut self, name: &NodeName, witness: Option<&PeerReport>) {
        let mut doubt = |reason: String| {
            self.unknown.push(Problem { object: name.to_string(), reason });
        };
        let silent = |reason: &str| format!("does not answer, and may hold the data: {reason}");
        match witness {
            Some(PeerReport::Says(details)) => match &details.data {
                Some(Data::Empty | Data::Founding) => {}
                Some(Data::Present { .. }) => {
                    self.present.push(name.to_string());
                    self.serves |= details.role.is_some();
                }
                Some(Data::Foreign { reason }) => {
                    doubt(format!("has data that does not belong to this cluster: {reason}"));
                }
                None if details.has_only_osds => {
                    doubt("has OSDs of this cluster, and has lost its monitor's store".into());
                }
                None => {
                    self.hopeful += 1;
                    doubt("answers, but has not checked its data yet".into());
                }
            },
            Some(PeerReport::Silent(reason)) => {
                self.hopeful += 1;
                doubt(silent(reason));
            }
            None => {
                self.hopeful += 1;
                doubt(silent("not queried yet"));
            }
        }
    }
}

/// The problem that some coordinators have the data, but no majority.
fn minority(count: &Count, members: usize, majority: usize) -> Problem {
    let have = count.present.join(", ");
    let reason = if count.present.len() + count.hopeful >= majority {
        format!("coordinators with data: {have}; {majority} of {members} are needed")
    } else {
        format!(
            "coordinators with data: {have}; {majority} of {members} are needed: a majority is lost, and what it had \
             committed may be missing; a person must decide whether to continue with the remaining data; if {have} was \
             the only coordinator so far, make it the only one in the cluster file again, and then add the others with \
             `trilith apply`"
        )
    };
    Problem { object: "quorum".into(), reason }
}
