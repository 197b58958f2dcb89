//! Hardware report: the health of a server's components, as its monitor measures it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::table;

pub mod bmc; // the sensors and the event log of the BMC
pub mod raid; // disks behind RAID controllers
#[cfg(test)]
mod tests;

/// The file in which the monitor lists all components, in JSON.
pub const FILE: &str = "/run/trilith-monitor/hardware.json";
/// The name of that file among the [parts](super::PARTS) of a support bundle.
pub const PART: &str = "hardware.json";
/// The kind of disks. Their alerts follow from their SMART values, which earlier releases judge too.
pub const DISK: &str = "disk";
/// The most components of a node that the overview lists singly.
const LISTED: usize = 20;

/// A component of a server, or all healthy components of a kind.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Component {
    /// Its kind, for people: `disk`, `memory`, `power`, `fan`, `temperature`, `event` and others.
    pub kind: String,
    /// Its name.
    pub name: String,
    /// Its condition.
    pub condition: Condition,
    /// Its values or its fault, for people.
    pub detail: String,
}

/// The condition of a component, from the worst to the best.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "kebab-case")]
#[schema(as = ComponentCondition)]
pub enum Condition {
    /// It has failed, or is beyond a critical limit.
    Failed,
    /// It may fail soon.
    Warning,
    /// It works.
    Healthy,
    /// It cannot be measured, or this release does not know the condition.
    #[default]
    #[serde(other)]
    Unknown,
}

impl Condition {
    /// Whether it needs a person.
    pub fn is_bad(self) -> bool {
        self < Self::Healthy
    }

    fn word(self) -> &'static str {
        match self {
            Self::Failed => "FAILED",
            Self::Warning => "WARNING",
            Self::Healthy => "healthy",
            Self::Unknown => "unknown",
        }
    }
}

impl Component {
    /// A component with these values.
    pub fn new(kind: &str, name: &str, condition: Condition, detail: &str) -> Self {
        Self { kind: kind.into(), name: name.into(), condition, detail: detail.into() }
    }
}

/// Shortens the list for the overview, which has all nodes: the worst components come first, and the healthy ones are
/// only counted.
pub fn condensed(all: &[Component]) -> Vec<Component> {
    let mut healthy: BTreeMap<&str, usize> = BTreeMap::new();
    let mut listed = Vec::new();
    for it in all {
        if it.condition == Condition::Healthy {
            *healthy.entry(&it.kind).or_default() += 1;
        } else {
            listed.push(it.clone());
        }
    }
    listed.sort_by_key(|it| it.condition);
    listed.truncate(LISTED);
    listed.extend(healthy.into_iter().map(|(kind, count)| {
        Component::new(kind, &format!("{count} checked"), Condition::Healthy, "")
    }));
    listed
}

/// Formats the report, the worst components first.
pub fn lines(all: &[Component]) -> Vec<String> {
    if all.is_empty() {
        return vec!["no component reports its health".into()];
    }
    let mut all = all.to_vec();
    all.sort_by_key(|it| (it.condition, it.kind.clone()));
    let rows: Vec<[String; 4]> = all
        .into_iter()
        .map(|it| [it.condition.word().into(), it.kind, it.name, it.detail])
        .collect();
    table::lines(&rows)
}
