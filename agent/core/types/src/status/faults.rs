//! The faults of a subject, also while its state does not show them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::problem::Problem;

/// The problems and the unfinished steps of the last plan of a subject.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Faults {
    /// The problems that no step can solve.
    pub problems: Vec<Problem>,
    /// The steps that are not done. They can hide problems: a unit whose file cannot be written is never started.
    pub steps: Vec<Problem>,
    /// Other steps have worked, and their effect has not been observed yet. So more faults may follow.
    pub is_provisional: bool,
}

/// The objects of [`Faults`], for a comparison with later ones.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FaultNames {
    /// The objects with problems.
    pub problems: BTreeSet<String>,
    /// The objects of the steps.
    pub steps: BTreeSet<String>,
}

impl Faults {
    /// The objects of the faults.
    pub fn names(&self) -> FaultNames {
        let objects = |all: &[Problem]| all.iter().map(|it| it.object.clone()).collect();
        FaultNames { problems: objects(&self.problems), steps: objects(&self.steps) }
    }

    /// The faults that `old` lacks. A failing step is worse than a problem of the same object, so it is new.
    #[must_use]
    pub fn since(mut self, old: &FaultNames) -> Self {
        self.steps.retain(|it| !old.steps.contains(&it.object));
        self.problems
            .retain(|it| !old.problems.contains(&it.object) && !old.steps.contains(&it.object));
        self
    }

    /// Whether a step of `old` has left no fault. New problems may then be old ones that it has hidden.
    pub fn has_repaired(&self, old: &FaultNames) -> bool {
        let now = self.names();
        old.steps.difference(&now.steps).any(|step| !now.problems.contains(step))
    }
}
