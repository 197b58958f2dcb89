//! Plans the steps for files, and the marks of the units that must apply them.

use trilith_types::problem::Problem;
use trilith_types::subject::Plan;

use super::desired::{File, OnChange};
use super::names::UnitName;
use super::observed::{Active, Unit};
use super::step::{Marks, Step};
use super::{View, owned, problem};

/// Plans folders, then removals, then writes. Files without a checker are written first, since those with one may refer
/// to them.
pub(super) fn plan(view: &View<'_>, plan: &mut Plan<Step>) {
    plan.problems.extend(shared_folders(view));
    plan.steps.extend(folders(view));
    let mut marks = view.observed.pending.clone();
    for path in stale(view) {
        let marks = mark(view, path, &mut marks);
        plan.steps.push(Step::Remove { path: path.clone(), marks });
    }
    let (guarded, others): (Vec<_>, Vec<_>) =
        view.differing().partition(|(_, file)| file.checker.is_some());
    for (path, file) in others.into_iter().chain(guarded) {
        let marks = mark(view, path, &mut marks);
        plan.steps.push(Step::Write { path: path.clone(), file: file.clone(), marks });
    }
}

/// Reports secrets of different owners in one folder: a folder has one owner, and other users could not read their
/// files in it.
fn shared_folders(view: &View<'_>) -> impl Iterator<Item = Problem> {
    let folders = view.desired.folders();
    let foreign = move |(path, file): (&String, &File)| {
        let (folder, _) = path.rsplit_once('/')?;
        let owner = &folders.get(folder)?.owner;
        let reason = || format!("belongs to {}, but its folder belongs to {owner}", file.owner);
        (file.owner != *owner).then(|| problem(path, reason()))
    };
    view.desired.files.iter().filter_map(foreign)
}

fn folders(view: &View<'_>) -> impl Iterator<Item = Step> {
    let observed = &view.observed.folders;
    let differs = view.desired.folders().into_iter();
    differs
        .filter(|(path, folder)| observed.get(path) != Some(folder))
        .map(|(path, folder)| Step::Folder { path, folder })
}

/// The agent's files that are no longer desired.
fn stale<'a>(view: &View<'a>) -> impl Iterator<Item = &'a String> {
    let (desired, observed) = (view.desired, view.observed);
    let found = observed.files.keys().filter(|path| !observed.strays.contains(*path));
    found
        .chain(&observed.strays)
        .filter(|path| owned::is_file(path) && !desired.files.contains_key(path.as_str()))
}

/// The marks of the units that may have read this file, with the action that each must take. They are also added to
/// `known`. A unit that does not run needs no mark; a unit of unknown state gets one.
fn mark(view: &View<'_>, path: &str, known: &mut Marks) -> Marks {
    let mut marks = Marks::new();
    let (old, new) = (view.observed.files.get(path), view.desired.files.get(path));
    if old.zip(new).is_some_and(|(old, new)| new.is_known_to_readers_of(&old.content)) {
        return marks;
    }
    for (name, desired) in &view.units {
        let change = desired.on_change(path).filter(|change| *change > OnChange::Nothing);
        let Some(change) = change.filter(|_| may_have_read(view.unit(name))) else { continue };
        let change = known.get(name).map_or(change, |known| change.max(*known));
        known.insert(name.clone(), change);
        marks.insert(name.clone(), change);
    }
    marks
}

fn may_have_read(unit: Option<&Unit>) -> bool {
    unit.is_none_or(|unit| match unit.active {
        Active::Inactive | Active::Failed => unit.job,
        Active::Active
        | Active::Reloading
        | Active::Activating
        | Active::Deactivating
        | Active::Other => true,
    })
}

/// Whether every desired file that the unit reads is up to date.
pub(super) fn are_settled(view: &View<'_>, name: &UnitName) -> bool {
    let Some(desired) = view.units.get(name) else { return true };
    view.differing().all(|(path, _)| desired.on_change(path).is_none())
}
