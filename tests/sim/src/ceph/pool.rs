//! Volumes, their snapshots and groups, and the effects of the commands of `trilith-rbd` on them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::groups::GroupCommand;
use trilith_protocol::volumes::snapshots::{Snapshot, target};
use trilith_types::names::NodeId;
use trilith_types::vms::volumes::{DELETED, SEPARATE, SNAPSHOT};

const MISSING: &str = "it does not exist";

/// A volume.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Image {
    /// Its size in bytes.
    pub size: u64,
    /// The number of its content: 0 for zeros, and a new number after each write.
    pub content: u64,
    /// The content at each of its snapshots. Those of a group have the name that they have there.
    pub snapshots: BTreeMap<String, u64>,
    /// The job and the content of its newest base for backups.
    pub base: Option<(String, u64)>,
    /// Whether a rollback has begun and not ended.
    pub is_rolling_back: bool,
    /// The data of the last command that has written it, in base64.
    data: String,
    /// The size at its snapshot [`SNAPSHOT`].
    cloned_size: u64,
    /// The node and the nonce of the client with the exclusive lock.
    pub(super) lock: Option<(NodeId, u64)>,
}

#[derive(Default)]
pub(super) struct Group {
    members: BTreeSet<String>,
    /// The volumes of each snapshot, with their sizes.
    snapshots: BTreeMap<String, BTreeMap<String, u64>>,
}

#[derive(Default)]
pub(super) struct Pool {
    pub(super) images: BTreeMap<String, Image>,
    pub(super) groups: BTreeMap<String, Group>,
    /// The volumes in inactive placement groups.
    pub(super) stalled: BTreeSet<String>,
    /// The last number of a content.
    writes: u64,
}

/// The name of a volume without its pool.
pub(super) fn name(image: &str) -> &str {
    image.split_once('/').map_or(image, |(_, name)| name)
}

/// Whether snapshots of VMs have a volume, and no backup reads it.
fn is_kept(image: &Image) -> bool {
    let all = || image.snapshots.keys().filter_map(|it| Snapshot::parse(it));
    all().next().is_some() && all().all(|it| target(it.name.as_str()).is_none())
}

fn failed<'a>(action: &'a str, volume: &'a str) -> impl Fn(String) -> String + 'a {
    move |reason| format!("cannot {action} {volume}: {reason}")
}

impl Pool {
    /// Gives a volume a new content.
    pub(super) fn change(&mut self, name: &str) {
        self.writes += 1;
        if let Some(image) = self.images.get_mut(name) {
            image.content = self.writes;
        }
    }

    fn list(&self, prefix: &str) -> Vec<String> {
        self.images.keys().filter(|name| name.starts_with(prefix)).cloned().collect()
    }

    /// The volumes whose headers a command reads.
    pub(super) fn reads(&self, command: &Command) -> Vec<String> {
        match command {
            Command::Clone { from, volume, .. } | Command::Copy { from, volume, .. }
                if !self.images.contains_key(volume) =>
            {
                vec![from.clone(), volume.clone()]
            }
            Command::Duplicate { from, volume, .. } if !self.images.contains_key(volume) => {
                from.split('@').take(1).map(str::to_owned).chain([volume.clone()]).collect()
            }
            Command::Create { volume, .. }
            | Command::Clone { volume, .. }
            | Command::Copy { volume, .. }
            | Command::Duplicate { volume, .. }
            | Command::Read { volume }
            | Command::Replace { volume, .. }
            | Command::Transfer { volume, .. }
            | Command::Extend { volume, .. }
            | Command::Write { volume, .. }
            | Command::Fill { volume, .. }
            | Command::Rename { from: volume, .. }
            | Command::Remove { volume }
            | Command::Enroll { volume }
            | Command::Watchers { volume }
            | Command::Snapshot { volume }
            | Command::Used { volume }
            | Command::Measure { volume }
            | Command::RemoveBase { volume, .. }
            | Command::Size { volume } => vec![volume.clone()],
            Command::RemoveAll { .. } | Command::List { .. } | Command::Group { .. } => {
                self.locks(command)
            }
        }
    }

    /// The volumes whose locks a command needs.
    pub(super) fn locks(&self, command: &Command) -> Vec<String> {
        let mut names = match command {
            Command::Copy { from, volume, .. } if !self.images.contains_key(volume) => {
                vec![from.clone()]
            }
            Command::Create { volume, size, .. }
            | Command::Clone { volume, size, .. }
            | Command::Copy { volume, size, .. }
            | Command::Duplicate { volume, size, .. }
            | Command::Extend { volume, size } => {
                let grows = self.images.get(volume).is_some_and(|it| it.size < *size);
                grows.then(|| volume.clone()).into_iter().collect()
            }
            Command::Write { volume, .. }
            | Command::Replace { volume, .. }
            | Command::Remove { volume }
            | Command::RemoveBase { volume, .. }
            | Command::Enroll { volume }
            | Command::Snapshot { volume } => vec![volume.clone()],
            Command::RemoveAll { prefix } => self.list(prefix),
            Command::Group { name, command } => self.locks_in_group(name, command),
            Command::Fill { .. }
            | Command::Transfer { .. }
            | Command::Rename { .. }
            | Command::Read { .. }
            | Command::Watchers { .. }
            | Command::List { .. }
            | Command::Used { .. }
            | Command::Measure { .. }
            | Command::Size { .. } => Vec::new(),
        };
        names.retain(|name| self.images.contains_key(name));
        names
    }

    fn locks_in_group(&self, group: &str, command: &GroupCommand) -> Vec<String> {
        match command {
            GroupCommand::Take { snapshot, .. } if self.snapshot(group, snapshot).is_some() => {
                Vec::new()
            }
            GroupCommand::Take { members, .. }
            | GroupCommand::Rollback { members, .. }
            | GroupCommand::Restore { members, .. } => members.clone(),
            GroupCommand::Drop { snapshot } => self
                .snapshot(group, snapshot)
                .into_iter()
                .flat_map(BTreeMap::keys)
                .cloned()
                .collect(),
            GroupCommand::Remove => {
                let all = self.groups.get(group).into_iter().flat_map(|it| it.snapshots.values());
                all.flat_map(BTreeMap::keys).cloned().collect()
            }
            GroupCommand::Leave { volume } => vec![volume.clone()],
            GroupCommand::List | GroupCommand::Rename { .. } => Vec::new(),
        }
    }

    /// The volumes of a group's snapshot, with their sizes.
    pub(super) fn snapshot(&self, group: &str, snapshot: &str) -> Option<&BTreeMap<String, u64>> {
        self.groups.get(group)?.snapshots.get(snapshot)
    }

    /// Carries out a command. `watchers` counts the other clients of a volume.
    pub(super) fn carry_out(
        &mut self,
        command: &Command,
        watchers: &dyn Fn(&str) -> usize,
    ) -> Result<Value, String> {
        match command {
            Command::Create { volume, size, .. } => {
                self.images.entry(volume.clone()).or_default();
                self.extend(volume, *size).map_err(failed("create", volume))?;
            }
            Command::Clone { from, volume, size, .. } => {
                let origin = self.images.get(from);
                let origin =
                    origin.and_then(|it| Some((it.cloned_size, *it.snapshots.get(SNAPSHOT)?)));
                let cloned = self.derive(origin, volume, *size);
                cloned.map_err(|reason| format!("cannot clone {from} to {volume}: {reason}"))?;
            }
            Command::Copy { from, volume, size, .. }
            | Command::Duplicate { from, volume, size, .. } => {
                self.derive(self.source(from), volume, *size).map_err(failed("copy", from))?;
            }
            Command::Read { volume } => return self.read(volume).map_err(failed("read", volume)),
            Command::Replace { volume, old, data } => {
                self.replace(volume, old, data).map_err(failed("write", volume))?;
            }
            Command::Extend { volume, size } => {
                self.extend(volume, *size).map_err(failed("extend", volume))?;
            }
            Command::Fill { volume, .. } if self.images.contains_key(volume) => {}
            Command::Write { volume, size, data } | Command::Fill { volume, size, data } => {
                self.write(volume, *size, data);
            }
            Command::Enroll { volume } => self.change(volume),
            Command::Rename { from, volume } => {
                self.rename(from, volume).map_err(failed("rename", from))?;
            }
            Command::Transfer { from, volume } => self.transfer(from, volume)?,
            Command::Remove { volume } => self.remove(volume, watchers(volume))?,
            Command::RemoveAll { prefix } => {
                self.list(prefix).iter().try_for_each(|it| self.remove(it, watchers(it)))?;
            }
            Command::Snapshot { volume } => {
                self.freeze(volume).map_err(failed("make a snapshot of", volume))?;
            }
            Command::Watchers { volume } => return Ok(watchers(volume).into()),
            Command::Size { volume } | Command::Used { volume } => {
                return Ok(json!(self.source(volume).map(|it| it.0)));
            }
            Command::Measure { .. } | Command::RemoveBase { .. } => {}
            Command::List { prefix } => return Ok(self.list(prefix).into()),
            Command::Group { name, command } => return self.in_group(name, command),
        }
        Ok(Value::Null)
    }

    /// The size and the content of `VOLUME` or `VOLUME@SNAPSHOT`.
    fn source(&self, name: &str) -> Option<(u64, u64)> {
        let Some((name, snapshot)) = name.split_once('@') else {
            return self.images.get(name).map(|it| (it.size, it.content));
        };
        let size = self.groups.values().find_map(|it| it.snapshots.get(snapshot)?.get(name))?;
        Some((*size, *self.images.get(name)?.snapshots.get(snapshot)?))
    }

    fn read(&self, name: &str) -> Result<Value, String> {
        Ok(self.images.get(name).ok_or(MISSING)?.data.as_str().into())
    }

    fn write(&mut self, name: &str, size: u64, data: &str) {
        let image = self.images.entry(name.to_owned()).or_default();
        (image.size, image.data) = (size, data.to_owned());
        self.change(name);
    }

    fn replace(&mut self, name: &str, old: &str, data: &str) -> Result<(), String> {
        let image = self.images.get(name).ok_or(MISSING)?;
        let size = (image.data == old).then_some(image.size).ok_or("it has changed meanwhile")?;
        self.write(name, size, data);
        Ok(())
    }

    fn transfer(&mut self, from: &str, to: &str) -> Result<(), String> {
        let content = self.images.get(from).ok_or(MISSING)?.content;
        let target = self.images.get_mut(to).ok_or(MISSING)?;
        // A late repetition writes nothing.
        if target.content == 0 {
            target.content = content;
        }
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), String> {
        if self.images.contains_key(to) {
            return Ok(());
        }
        let image = self.images.remove(from).ok_or(MISSING)?;
        self.images.insert(to.into(), image);
        for group in self.groups.values_mut() {
            let member = group.members.take(from).map(|_| to.to_owned());
            group.members.extend(member);
            for sizes in group.snapshots.values_mut() {
                let size = sizes.remove(from).map(|size| (to.to_owned(), size));
                sizes.extend(size);
            }
        }
        Ok(())
    }

    fn extend(&mut self, name: &str, size: u64) -> Result<(), String> {
        let image = self.images.get_mut(name).ok_or(MISSING)?;
        if image.size > size {
            return Err(format!("it exists with {} bytes, not {size}", image.size));
        }
        image.size = size;
        Ok(())
    }

    /// Creates a volume from the size and the content of another one, unless it exists.
    fn derive(&mut self, origin: Option<(u64, u64)>, name: &str, size: u64) -> Result<(), String> {
        if !self.images.contains_key(name) {
            let (least, content) = origin.ok_or(MISSING)?;
            if size < least {
                return Err(format!("the image has {least} bytes, the disk only {size}"));
            }
            self.images.insert(name.to_owned(), Image { content, ..Image::default() });
        }
        self.extend(name, size)
    }

    /// Makes the snapshot from which disks are cloned.
    fn freeze(&mut self, name: &str) -> Result<(), String> {
        let image = self.images.get_mut(name).ok_or(MISSING)?;
        if !image.snapshots.contains_key(SNAPSHOT) {
            image.snapshots.insert(SNAPSHOT.to_owned(), image.content);
            image.cloned_size = image.size;
        }
        Ok(())
    }

    fn remove(&mut self, name: &str, watchers: usize) -> Result<(), String> {
        let Some(image) = self.images.get(name) else { return Ok(()) };
        let reason = if watchers > 0 {
            "a VM or another program has it open"
        } else if let Some(id) = name.strip_prefix(SEPARATE).filter(|_| is_kept(image)) {
            self.writes += 1;
            return self.rename(name, &format!("{DELETED}{id}-{}", self.writes));
        } else if image.snapshots.keys().any(|it| it != SNAPSHOT) {
            "it has snapshots"
        } else if self.groups.values().any(|group| group.members.contains(name)) {
            "Too many links (os error 31)"
        } else {
            self.images.remove(name);
            return Ok(());
        };
        Err(format!("cannot remove {name}: {reason}"))
    }

    fn in_group(&mut self, name: &str, command: &GroupCommand) -> Result<Value, String> {
        let snapshots = self.groups.get(name).into_iter().flat_map(|it| it.snapshots.keys());
        let snapshots: Vec<String> = snapshots.cloned().collect();
        match command {
            GroupCommand::Take { snapshot, .. } if snapshots.contains(snapshot) => {}
            GroupCommand::Take { snapshot, members } => {
                self.take(name, snapshot, members).map_err(failed("take a snapshot of", name))?;
            }
            GroupCommand::Rollback { snapshot, members } => {
                self.roll_back(name, snapshot, members).map_err(failed("roll back", name))?;
            }
            GroupCommand::Restore { snapshot, members } => {
                self.restore(name, snapshot, members).map_err(failed("roll back", name))?;
            }
            GroupCommand::Drop { snapshot } => self.drop_snapshot(name, snapshot),
            GroupCommand::Remove => {
                for snapshot in &snapshots {
                    self.drop_snapshot(name, snapshot);
                }
                self.groups.remove(name);
            }
            GroupCommand::Rename { to } if self.groups.contains_key(to) => {}
            GroupCommand::Rename { to } => {
                let group = self.groups.remove(name).map(|it| (to.clone(), it));
                self.groups.extend(group);
            }
            GroupCommand::Leave { volume } => {
                self.groups.entry(name.to_owned()).and_modify(|it| _ = it.members.remove(volume));
                self.images.entry(volume.clone()).and_modify(|it| it.base = None);
            }
            GroupCommand::List => return Ok(snapshots.into()),
        }
        Ok(Value::Null)
    }

    fn take(&mut self, name: &str, snapshot: &str, members: &[String]) -> Result<(), String> {
        let group = self.groups.entry(name.to_owned()).or_default();
        let size = |it: &String| Some((it.clone(), self.images.get(it)?.size));
        let sizes: Option<BTreeMap<String, u64>> = members.iter().map(size).collect();
        group.snapshots.insert(snapshot.to_owned(), sizes.ok_or(MISSING)?);
        // An attached volume leaves the group again.
        group.members = members.iter().filter(|it| it.starts_with(name)).cloned().collect();
        for (_, image) in self.images.iter_mut().filter(|(it, _)| members.contains(it)) {
            image.snapshots.insert(snapshot.to_owned(), image.content);
        }
        Ok(())
    }

    fn roll_back(&mut self, name: &str, snapshot: &str, members: &[String]) -> Result<(), String> {
        let group = self.groups.get_mut(name).ok_or(MISSING)?;
        let sizes = group.snapshots.get(snapshot).ok_or(MISSING)?;
        if !sizes.keys().eq(members.iter().collect::<BTreeSet<_>>()) {
            return Err("Invalid argument (os error 22)".into());
        }
        group.members = members.iter().filter(|it| it.starts_with(name)).cloned().collect();
        self.restore(name, snapshot, members)
    }

    fn restore(&mut self, name: &str, snapshot: &str, members: &[String]) -> Result<(), String> {
        let sizes =
            self.groups.get(name).and_then(|it| it.snapshots.get(snapshot)).ok_or(MISSING)?;
        for member in members {
            let size = sizes.get(member).ok_or(MISSING)?;
            let image = self.images.get_mut(member).ok_or(MISSING)?;
            image.content = *image.snapshots.get(snapshot).ok_or(MISSING)?;
            (image.size, image.is_rolling_back) = (*size, false);
        }
        Ok(())
    }

    fn drop_snapshot(&mut self, name: &str, snapshot: &str) {
        let members = self.groups.get_mut(name).and_then(|it| it.snapshots.remove(snapshot));
        for member in members.unwrap_or_default().keys() {
            if let Some(image) = self.images.get_mut(member) {
                image.snapshots.remove(snapshot);
            }
        }
        self.images.retain(|name, it| !name.starts_with(DELETED) || !it.snapshots.is_empty());
    }
}
