//! Reads and changes the services' files, and the marks for pending restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use trilith_node::services::{
    Capacity, Desired, DesiredUnit, File, Folder, Found, Marks, OnChange, Owner, Template,
    UnitName, owned,
};

use super::SystemdError;
use super::checker;
use crate::system::capacity;
use crate::system::files::{self, ANYTHING, FileError, Ids, Staged};

/// The state of all files that a plan depends on.
pub(super) struct Disk {
    pub(super) instances: BTreeMap<Template, BTreeSet<String>>,
    pub(super) units: BTreeMap<UnitName, DesiredUnit>,
    pub(super) files: BTreeMap<String, Found>,
    pub(super) folders: BTreeMap<String, Folder>,
    pub(super) strays: BTreeSet<String>,
    pub(super) pending: BTreeMap<UnitName, OnChange>,
    pub(super) exists: BTreeSet<String>,
    pub(super) capacity: Capacity,
}

/// Reads the state of all files.
pub(super) fn look(desired: &Desired) -> Result<Disk, FileError> {
    let instances = instances(desired)?;
    let capacity = capacity::look();
    let units = desired.all_units(&instances, &capacity);
    let exists = existing(units.values().flat_map(awaited));
    Ok(Disk {
        units,
        files: found(desired)?,
        folders: folders(desired)?,
        strays: strays()?,
        pending: pending()?,
        exists,
        capacity,
        instances,
    })
}

/// The paths that decide when a unit is started or restarted.
fn awaited(unit: &DesiredUnit) -> impl Iterator<Item = &String> {
    unit.needs.iter().chain(&unit.permits).chain(&unit.stays_down)
}

/// The paths that keep units down now.
pub(super) fn keeping_down(units: &BTreeMap<UnitName, DesiredUnit>) -> BTreeSet<String> {
    existing(units.values().flat_map(|unit| &unit.stays_down))
}

fn existing<'a>(paths: impl Iterator<Item = &'a String>) -> BTreeSet<String> {
    paths.filter(|path| Path::new(path).exists()).cloned().collect()
}

/// The paths to watch.
pub(super) fn paths(
    desired: &Desired,
    units: &BTreeMap<UnitName, DesiredUnit>,
) -> BTreeSet<PathBuf> {
    let anything = |folder: &str| Path::new(folder).join(ANYTHING);
    let awaited = units.values().flat_map(awaited);
    let files = desired.files.keys().chain(awaited).map(PathBuf::from);
    let instances = desired.instances.values().map(|instances| anything(&instances.folder));
    let owned = owned::FILES.iter().map(PathBuf::from);
    let folders = owned::FOLDERS.iter().map(|folder| anything(folder));
    files.chain(instances).chain(owned).chain(folders).collect()
}

fn instances(desired: &Desired) -> Result<BTreeMap<Template, BTreeSet<String>>, FileError> {
    let mut found = BTreeMap::new();
    for (template, instances) in &desired.instances {
        let listed = files::list(Path::new(&instances.folder))?;
        let folders = listed.iter().filter(|(_, is_folder)| *is_folder);
        let names = folders.filter_map(|(name, _)| name.strip_prefix(&instances.prefix));
        found.insert(template.clone(), names.map(str::to_owned).collect());
    }
    Ok(found)
}

fn owner(ids: Ids) -> Owner {
    let (user, group) = ids.names();
    Owner::new(user, group)
}

fn found(desired: &Desired) -> Result<BTreeMap<String, Found>, FileError> {
    let mut found = BTreeMap::new();
    for path in desired.files.keys().map(String::as_str).chain(owned::FILES.iter().copied()) {
        if let Some(file) = files::look(Path::new(path))? {
            let file = Found { content: file.text, mode: file.mode, owner: owner(file.owner) };
            found.insert(path.to_owned(), file);
        }
    }
    Ok(found)
}

fn folders(desired: &Desired) -> Result<BTreeMap<String, Folder>, FileError> {
    let mut found = BTreeMap::new();
    for path in desired.folders().into_keys() {
        if let Some((mode, ids)) = files::look_at_folder(Path::new(&path))? {
            found.insert(path, Folder { mode, owner: owner(ids) });
        }
    }
    Ok(found)
}

fn strays() -> Result<BTreeSet<String>, FileError> {
    let mut found = BTreeSet::new();
    for folder in owned::FOLDERS {
        let files = files::list(Path::new(folder))?;
        let files = files.into_iter().filter(|(_, is_folder)| !is_folder);
        found.extend(files.map(|(name, _)| format!("{folder}/{name}")));
    }
    Ok(found)
}

/// Reads the marks. An unknown mark is of another version of the agent and means a restart, which is always sufficient.
fn pending() -> Result<BTreeMap<UnitName, OnChange>, FileError> {
    let mut marks = BTreeMap::new();
    for (name, _) in files::list(Path::new(owned::PENDING))? {
        let Ok(unit) = UnitName::try_from(name) else { continue };
        let Some(mark) = files::look(&mark_of(&unit))? else { continue };
        let mut others = [OnChange::Reload, OnChange::RestartAtOnce].into_iter();
        let change = others.find(|it| mark.text.trim() == it.to_string());
        marks.insert(unit, change.unwrap_or(OnChange::Restart));
    }
    Ok(marks)
}

fn mark_of(unit: &UnitName) -> PathBuf {
    Path::new(owned::PENDING).join(unit.as_str())
}

fn mark(marks: &Marks) -> Result<(), FileError> {
    for (unit, change) in marks {
        Staged::new(&mark_of(unit), &format!("{change}\n"), 0o600, Ids::us())?.replace()?;
    }
    Ok(())
}

/// Removes a unit's mark.
pub(super) fn unmark(unit: &UnitName) -> Result<(), FileError> {
    files::remove(&mark_of(unit))
}

/// Marks the units that have read a file, then removes it.
pub(super) fn remove(path: &str, marks: &Marks) -> Result<(), FileError> {
    mark(marks)?;
    files::remove(Path::new(path))
}

/// Creates a folder, or corrects its mode and owner.
pub(super) fn make_folder(path: &str, folder: &Folder) -> Result<(), FileError> {
    let owner = Ids::named(&folder.owner.user, &folder.owner.group)?;
    files::make_folder(Path::new(path), folder.mode, owner)
}

/// Writes a file under a temporary name, checks it, marks the units that have read the old file, and then replaces the
/// old file.
pub(super) async fn write(path: &str, file: &File, marks: &Marks) -> Result<(), SystemdError> {
    let owner = Ids::named(&file.owner.user, &file.owner.group)?;
    let staged = Staged::new(Path::new(path), &file.content, file.mode, owner)?;
    if let Some(checker) = file.checker {
        let checked = checker::check(checker, staged.beside(), &file.content).await;
        checked.map_err(|source| SystemdError::Refused { path: path.into(), source })?;
    }
    mark(marks)?;
    Ok(staged.replace()?)
}
