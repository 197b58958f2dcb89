//! The copy of the records in Ceph. A cluster with one coordinator keeps it, because its ZooKeeper is on a single system disk.
//!
//! The entry [`MARK`] shows that this ZooKeeper has all that the copy has. A new ZooKeeper lacks it. There, the copy is only
//! read: its entries are created, and then the mark. So an empty ZooKeeper never overwrites the copy. A cluster that gets more
//! coordinators removes the copy, and then the mark, so that no outdated copy remains.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};
use trilith_protocol::volumes::Command;

use super::{ANY, Kind, LARGEST, Location, Snapshot, Transaction};

#[cfg(test)]
mod tests;

/// The volume with the copy.
pub const VOLUME: &str = "records";
/// The path of the mark. It is of no [`Kind`], so all readers of records skip it.
pub const MARK: &str = "/trilith/vms/copied";

/// The size of the volume in bytes: one object, which Ceph replaces completely or not at all.
const SIZE: usize = 4 << 20;
/// The size from which the status announces the limit.
const NEARLY_FULL: usize = SIZE / 8 * 7;
const FORMAT: u16 = 1;

/// The content of the volume, in JSON.
#[derive(Serialize, Deserialize)]
struct Content {
    format: u16,
    /// The data of the entries, by their paths.
    entries: BTreeMap<String, String>,
}

/// The next step of the controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Run these commands. The last answer is the content of the volume.
    Read(Vec<Command>),
    /// Commit these transactions, and then create the mark.
    Restore(Vec<Transaction>),
    /// Run the command, after which the volume has this content.
    Write(Command, String),
    /// Run the command, and then remove the mark.
    Remove(Command),
}

/// The state of the copy.
#[derive(Debug, Clone, Copy)]
pub struct State<'a> {
    /// Whether the cluster has one coordinator.
    pub is_wanted: bool,
    /// Whether [`MARK`] exists.
    pub is_marked: bool,
    /// The content of the volume in base64; `None`: it is not known.
    pub stored: Option<&'a str>,
}

/// Decides the next step; `None`: there is nothing to do. The error says why the copy can be neither used nor updated.
pub fn next(state: State<'_>, records: &Snapshot) -> Result<Option<Step>, String> {
    let volume = || VOLUME.to_owned();
    if !state.is_wanted {
        return Ok(state.is_marked.then(|| Step::Remove(Command::Remove { volume: volume() })));
    }
    let Some(stored) = state.stored else {
        let create = Command::Fill { volume: volume(), size: SIZE as u64, data: String::new() };
        return Ok(Some(Step::Read(vec![create, Command::Read { volume: volume() }])));
    };
    if !state.is_marked {
        return Ok(Some(Step::Restore(restore(stored, records)?)));
    }
    let data = encode(records)?;
    Ok((data != stored).then(|| {
        let write = Command::Replace { volume: volume(), old: stored.into(), data: data.clone() };
        Step::Write(write, data)
    }))
}

/// What is wrong with the copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flaw {
    /// The volume cannot be parsed.
    Damaged,
    /// The records do not fit into the volume.
    Full,
    /// The volume differs from the records. This is normal for some seconds after each change.
    Behind,
    /// The copy is complete, and the volume has little room left.
    NearlyFull,
}

/// Compares the content of the volume, in base64, with the records. `None`: all is well.
pub fn flaw(stored: &str, records: &Snapshot) -> Option<Flaw> {
    if decode(stored).is_err() {
        return Some(Flaw::Damaged);
    }
    match encode(records) {
        Err(_) => Some(Flaw::Full),
        Ok(data) if data != stored => Some(Flaw::Behind),
        Ok(data) => (data.len() / 4 * 3 > NEARLY_FULL).then_some(Flaw::NearlyFull),
    }
}

/// Whether the copy has the entries of a kind. It lacks the state of nodes and of running work. It also lacks tokens and
/// sign-ins, so that none returns that was revoked after the last copy.
fn is_copied(kind: Kind) -> bool {
    !matches!(
        kind,
        Kind::Task
            | Kind::Job
            | Kind::Inventory
            | Kind::Token
            | Kind::SignIn
            | Kind::Report
            | Kind::Alive
            | Kind::Fence
            | Kind::Rollbacks
            | Kind::Places
            | Kind::Repaired
            | Kind::Cpus
            | Kind::Absences
            | Kind::Bmcs
            | Kind::Hold
            | Kind::Shutdown
            | Kind::Ups
            | Kind::Handover
            | Kind::Lock
            | Kind::Share
            | Kind::Summary
    )
}

/// The content for the volume, with the entries as they are stored: also those that this release cannot parse.
fn encode(records: &Snapshot) -> Result<String, String> {
    let mut entries = BTreeMap::new();
    for kind in Kind::all().filter(|kind| is_copied(*kind)) {
        for name in records.names_of(kind) {
            let at = Location { kind, name: name.to_owned() };
            let data = records.entry(&at).map(|it| String::from_utf8_lossy(&it.data).into_owned());
            entries.extend(data.map(|data| (at.path(), data)));
        }
    }
    let text = serde_json::to_vec(&Content { format: FORMAT, entries }).unwrap_or_default();
    if text.len() > SIZE {
        return Err("the records have more than 4 MiB: give the cluster three coordinators".into());
    }
    Ok(BASE64_STANDARD.encode(text))
}

/// The transactions that create the missing entries. Others stay, so that a repetition takes no change back.
fn restore(stored: &str, records: &Snapshot) -> Result<Vec<Transaction>, String> {
    let mut all: Vec<Transaction> = Vec::new();
    for (at, data) in decode(stored)? {
        let change = match (records.contains(&at), at.kind) {
            (false, _) => at.write(data.into(), None),
            // A new cluster gives itself an identity at once. The targets of backups and the DNS know the former one.
            (true, Kind::Installation) => at.write(data.into(), Some(ANY)),
            (true, _) => continue,
        };
        match all.last_mut().filter(|last| last.size() + change.size() <= LARGEST) {
            Some(last) => last.push(change),
            None => all.push(change),
        }
    }
    Ok(all)
}

/// The entries in the content of the volume. Those of VMs are last, so that no VM starts without its ports and volumes.
fn decode(stored: &str) -> Result<Vec<(Location, String)>, String> {
    if stored.is_empty() {
        return Ok(Vec::new());
    }
    let unknown = || {
        format!(
            "the volume {VOLUME} is damaged, or a newer release has written it: upgrade to the release that the server had"
        )
    };
    let text = BASE64_STANDARD.decode(stored).unwrap_or_default();
    let content = serde_json::from_slice::<Content>(&text).ok();
    let content = content.filter(|it| it.format == FORMAT).ok_or_else(unknown)?;
    let located =
        content.entries.into_iter().map(|(path, data)| Some((Location::of(&path)?, data)));
    let mut entries: Vec<_> = located.collect::<Option<_>>().ok_or_else(unknown)?;
    entries.retain(|(at, _)| is_copied(at.kind));
    entries.sort_by_key(|(at, _)| at.kind == Kind::Vm);
    Ok(entries)
}
