//! Plans the steps for units.

use std::collections::BTreeSet;

use trilith_types::names::size;
use trilith_types::subject::Plan;
use trilith_types::utc;

use super::desired::{DesiredUnit, OnChange};
use super::limits::Limits;
use super::names::UnitName;
use super::observed::{Active, Unit};
use super::step::Step;
use super::{View, files, owned, problem};

/// Plans the stop of a unit of the agent that runs, but is not desired.
pub(super) fn stop(view: &View<'_>, name: &UnitName, unit: &Unit) -> Option<Step> {
    let runs = match unit.active {
        Active::Active | Active::Reloading | Active::Activating => !unit.job,
        Active::Inactive | Active::Failed | Active::Deactivating | Active::Other => false,
    };
    // A slice is never stopped, since that would stop all units in it, such as every VM.
    let stops = owned::is_unit(name) && name.kind() != "slice";
    (stops && runs && !view.units.contains_key(name)).then(|| Step::Stop(name.clone()))
}

/// Removes the marks of units that are not desired.
pub(super) fn marks_of_nothing(view: &View<'_>) -> impl Iterator<Item = Step> {
    let marks = view.observed.pending.keys();
    marks.filter(|name| !view.units.contains_key(*name)).cloned().map(Step::Unmark)
}

/// A desired unit: its name, its desired properties and its observed state.
type Kept<'a> = (&'a UnitName, &'a DesiredUnit, &'a Unit);

/// Plans the steps for a desired unit, and reports its problems.
pub(super) fn keep(
    view: &View<'_>,
    (name, desired, unit): (&UnitName, &DesiredUnit, Option<&Unit>),
    plan: &mut Plan<Step>,
) {
    let Some(unit) = unit else {
        let reason = "systemd has no such unit".into();
        return plan.problems.push(problem(name.as_str(), reason));
    };
    if unit.load != "loaded" {
        let reason = format!("its unit file is {}", unit.load);
        return plan.problems.push(problem(name.as_str(), reason));
    }
    let kept = (name, desired, unit);
    let mut limits = desired.limits.differing(&unit.limits);
    if let Some(reason) = keep_vms(view, desired, &mut limits) {
        plan.problems.push(problem(name.as_str(), reason));
    }
    if !limits.is_empty() {
        plan.steps.push(Step::Limit { unit: name.clone(), limits });
    }
    plan.problems.extend(state(unit).map(|reason| problem(name.as_str(), reason)));
    match unit.active {
        _ if unit.job => {}
        Active::Active => run_on(view, kept, plan),
        // The changed file may fix the failure, so the unit restarts at once.
        Active::Activating if unit.has_failed() => read_again(view, kept, plan),
        Active::Failed | Active::Inactive => start(view, kept, plan),
        Active::Reloading | Active::Activating | Active::Deactivating | Active::Other => {}
    }
}

/// Removes a new memory limit that is below the current use of VMs, since the kernel would kill one of them at once.
/// Returns the problem, with what a person can do.
fn keep_vms(view: &View<'_>, desired: &DesiredUnit, limits: &mut Limits) -> Option<String> {
    let used = view.observed.capacity.used;
    let new = limits.memory_max.filter(|new| desired.without.is_some() && *new < used)?;
    limits.memory_max = None;
    Some(format!(
        "VMs use {} of memory, and the node's services leave {} for them: move or stop some VMs",
        size(used),
        size(new)
    ))
}

/// The problem of a unit's state; `None` if it runs.
fn state(unit: &Unit) -> Option<String> {
    match unit.active {
        Active::Inactive | Active::Failed if unit.job => Some("is starting".into()),
        Active::Activating if unit.job || !unit.has_failed() => Some("is starting".into()),
        // systemd decides when the next restart is due (`Restart=`); a start by the agent would skip its pauses. The
        // next change of the unit's state triggers the next plan.
        Active::Activating => Some(trouble(unit, "failed", " and waits for its restart")),
        Active::Failed => Some(trouble(unit, "failed", "")),
        Active::Deactivating => Some("is stopping".into()),
        Active::Other => Some("is in a state that the agent does not handle".into()),
        Active::Active if unit.job => Some("is about to change: systemd has a job for it".into()),
        Active::Active | Active::Reloading if unit.flaps() => {
            Some(trouble(unit, "runs, and failed before", ""))
        }
        Active::Active | Active::Reloading | Active::Inactive => None,
    }
}

/// Describes how a unit failed, how often and since when, with its last lines in the journal.
fn trouble(unit: &Unit, what: &str, then: &str) -> String {
    let how = if unit.has_failed() { format!(" ({})", unit.result) } else { String::new() };
    let often = match unit.restarts {
        0 => String::new(),
        1 => ", restarted once".into(),
        n => format!(", restarted {n} times"),
    };
    let since =
        unit.since.map_or_else(String::new, |since| format!(" since {}", utc::format(since)));
    let lines = match unit.lines.as_slice() {
        [] => String::new(),
        lines => format!("; its last lines: {}", lines.join(" | ")),
    };
    format!("{what}{how}{often}{since}{then}{lines}")
}

fn run_on(view: &View<'_>, kept: Kept<'_>, plan: &mut Plan<Step>) {
    let (name, _, unit) = kept;
    read_again(view, kept, plan);
    if unit.is_calm_again() {
        plan.steps.push(Step::Forgive(name.clone()));
    }
}

/// Reloads or restarts a marked unit, once all of its files are up to date and all of its permits exist.
fn read_again(view: &View<'_>, (name, desired, unit): Kept<'_>, plan: &mut Plan<Step>) {
    let Some(change) = view.observed.pending.get(name) else { return };
    // The writes are in this plan; if they fail, their errors are reported.
    if !files::are_settled(view, name) {
        return;
    }
    let missing = missing(view, &desired.permits);
    if unit.active == Active::Active && !missing.is_empty() && *change != OnChange::RestartAtOnce {
        let reason = format!("waits to {change} for a changed file until {missing} exists");
        return plan.problems.push(problem(name.as_str(), reason));
    }
    plan.steps.push(match change {
        // A unit that waits for its restart cannot reload.
        OnChange::Reload if unit.active == Active::Active => Step::Reload(name.clone()),
        OnChange::Reload | OnChange::Restart | OnChange::RestartAtOnce => {
            Step::Restart(name.clone())
        }
        OnChange::Nothing => Step::Unmark(name.clone()),
    });
}

/// Starts a unit if all of its files and other requirements exist.
fn start(view: &View<'_>, (name, desired, _): Kept<'_>, plan: &mut Plan<Step>) {
    if !desired.stays_down.is_disjoint(&view.observed.exists) {
        let reason =
            format!("crashed too often and stays down; to start it again: systemctl start {name}");
        return plan.problems.push(problem(name.as_str(), reason));
    }
    if !files::are_settled(view, name) {
        return;
    }
    if waits_for_firewall(view, name) {
        let reason = format!("waits until {} has loaded the firewall", owned::firewall::UNIT);
        return plan.problems.push(problem(name.as_str(), reason));
    }
    let missing = missing(view, &desired.needs);
    if !missing.is_empty() {
        let reason = format!("waits until {missing} exists");
        return plan.problems.push(problem(name.as_str(), reason));
    }
    if view.observed.pending.contains_key(name) {
        plan.steps.push(Step::Unmark(name.clone()));
    }
    plan.steps.push(Step::Start(name.clone()));
}

/// The units that start without a firewall. SSH is the way to repair it, and the others open no port.
const WITHOUT_FIREWALL: [UnitName; 6] = [
    owned::firewall::UNIT,
    owned::host::UNIT,
    owned::journal::JOURNALD_UNIT,
    owned::journal::RSYSLOG_UNIT,
    owned::ssh::UNIT,
    owned::var::UNIT,
];

/// Whether a unit would start unprotected. `Requires=` would also restart running services with the firewall.
fn waits_for_firewall(view: &View<'_>, name: &UnitName) -> bool {
    let firewall = &owned::firewall::UNIT;
    let is_loaded = |unit: &Unit| matches!(unit.active, Active::Active | Active::Reloading);
    view.units.contains_key(firewall)
        && !view.unit(firewall).is_some_and(is_loaded)
        && !WITHOUT_FIREWALL.contains(name)
}

/// The missing paths, separated by commas.
fn missing(view: &View<'_>, paths: &BTreeSet<String>) -> String {
    let missing: Vec<&str> = paths.difference(&view.observed.exists).map(String::as_str).collect();
    missing.join(", ")
}
