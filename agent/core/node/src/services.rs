//! Manages the units that run on a node and the files that they read. Only this subject starts and stops units.
//!
//! No unit is enabled or disabled: that would write to `/etc`, and the agent starts all units at each boot anyway.
//!
//! When a file of a running unit changes, two passes are needed. The first marks the unit and writes the file. The
//! second finds the mark and all files up to date, and reloads or restarts the unit. So a file that its checker refuses
//! neither replaces the old one nor affects the service, and a crash between the two passes costs at most a needless
//! restart.
//!
//! systemd restarts units that fail (`Restart=`, `RestartSteps=` in their files), since it does so even while the agent
//! does not run. The agent reports failures, and resets old ones.

use std::collections::BTreeMap;

use trilith_types::problem::problem;
use trilith_types::subject::{OnFailure, Plan, Subject};

mod desired; // desired state
mod files; // steps for files
mod limits; // resource limits, and the capacity of a node
mod names; // UnitName, Template
mod observed; // observed state
pub mod owned; // units and files that the agent may stop and remove
mod step; // one change
#[cfg(test)]
mod tests;
mod units; // steps for units

pub use desired::{Checker, Desired, DesiredUnit, File, Folder, Instances, OnChange, Owner};
pub use limits::{Capacity, Limits};
pub use names::{Template, UnitName};
pub use observed::{Active, Found, Manager, Observed, Unit};
pub use step::{Marks, Step};

/// The units of a node and their files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Services;

impl Subject for Services {
    const NAME: &'static str = "services";
    type Desired = Desired;
    type Observed = Observed;
    type Step = Step;

    /// A unit that fails to start does not prevent the others from starting. Steps that depend on each other are never
    /// in the same plan.
    const ON_FAILURE: OnFailure = OnFailure::GoOn;

    fn object(step: &Step) -> String {
        match step {
            Step::Folder { path, .. } | Step::Remove { path, .. } | Step::Write { path, .. } => {
                path.clone()
            }
            Step::Stop(unit)
            | Step::Limit { unit, .. }
            | Step::Start(unit)
            | Step::Reload(unit)
            | Step::Restart(unit)
            | Step::Unmark(unit)
            | Step::Forgive(unit) => unit.to_string(),
        }
    }

    /// Plans stops before removals and writes before starts, since a unit reads its files.
    fn plan(desired: &Desired, observed: &Observed) -> Plan<Step> {
        let mut plan = Plan::default();
        let view = View::new(desired, observed);
        if let Manager::Units(units) = &observed.units {
            plan.steps
                .extend(units.iter().filter_map(|(name, unit)| units::stop(&view, name, unit)));
        }
        files::plan(&view, &mut plan);
        match &observed.units {
            Manager::Away(reason) => {
                plan.problems.push(problem("system bus", format!("not available yet: {reason}")));
            }
            Manager::Units(units) => {
                for (name, unit) in &view.units {
                    units::keep(&view, (name, unit, units.get(name)), &mut plan);
                }
            }
        }
        plan.steps.extend(units::marks_of_nothing(&view));
        plan
    }
}

/// The first desired unit that does not run with its desired files yet.
pub fn outdated<'a>(desired: &'a Desired, observed: &Observed) -> Option<&'a UnitName> {
    let view = View::new(desired, observed);
    desired.units.keys().find(|name| {
        let runs = view.unit(name).is_some_and(|unit| unit.active == Active::Active && !unit.job);
        !runs || !files::are_settled(&view, name) || observed.pending.contains_key(*name)
    })
}

/// Desired and observed state, with the instances of templates as units.
struct View<'a> {
    desired: &'a Desired,
    observed: &'a Observed,
    units: BTreeMap<UnitName, DesiredUnit>,
}

impl<'a> View<'a> {
    fn new(desired: &'a Desired, observed: &'a Observed) -> Self {
        Self {
            desired,
            observed,
            units: desired.all_units(&observed.instances, &observed.capacity),
        }
    }

    /// The desired files that are missing or differ.
    fn differing(&self) -> impl Iterator<Item = (&'a String, &'a File)> {
        let observed = self.observed;
        let differs = |(path, file): &(&String, &File)| {
            observed.files.get(path.as_str()).is_none_or(|found| !found.is(file))
        };
        self.desired.files.iter().filter(differs)
    }

    /// A unit as systemd reports it, if systemd is reachable.
    fn unit(&self, name: &UnitName) -> Option<&'a Unit> {
        match &self.observed.units {
            Manager::Units(units) => units.get(name),
            Manager::Away(_) => None,
        }
    }
}
