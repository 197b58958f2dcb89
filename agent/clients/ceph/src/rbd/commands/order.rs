//! Decides which commands may run at the same time.

use std::sync::{Condvar, Mutex, PoisonError};

use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::groups::GroupCommand;

/// The volumes of the commands that run now.
#[derive(Default)]
pub(super) struct Order {
    running: Mutex<Vec<String>>,
    ended: Condvar,
}

/// A command that may run. It ends when this value is dropped.
pub(super) struct Turn<'a> {
    order: &'a Order,
    volume: Option<String>,
}

impl Order {
    /// Waits until no running command is about a volume that this one needs.
    pub(super) fn wait(&self, command: &Command) -> Turn<'_> {
        let running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        let must_wait =
            |running: &mut Vec<String>| running.iter().any(|volume| needs(command, volume));
        let mut running =
            self.ended.wait_while(running, must_wait).unwrap_or_else(PoisonError::into_inner);
        let volume = volume(command).map(str::to_owned);
        running.extend(volume.clone());
        Turn { order: self, volume }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut running = self.order.running.lock().unwrap_or_else(PoisonError::into_inner);
        running.retain(|volume| Some(volume) != self.volume.as_ref());
        self.order.ended.notify_all();
    }
}

/// The volume or the group that a command is about.
fn volume(command: &Command) -> Option<&str> {
    match command {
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
        | Command::Enroll { volume }
        | Command::Remove { volume }
        | Command::Watchers { volume }
        | Command::Snapshot { volume }
        | Command::Used { volume }
        | Command::Measure { volume }
        | Command::RemoveBase { volume, .. }
        | Command::Size { volume } => Some(volume),
        // A rename is about two names. All names begin with the empty one, so it runs alone.
        Command::Rename { .. } | Command::Group { command: GroupCommand::Rename { .. }, .. } => {
            Some("")
        }
        Command::Group { name, .. } | Command::RemoveAll { prefix: name } => Some(name),
        Command::List { .. } => None,
    }
}

/// Whether a command must wait until another one for this volume or group has ended. The names of the volumes in a group
/// begin with that of the group.
fn needs(command: &Command, other: &str) -> bool {
    let is_own = |own: &str| own.starts_with(other) || other.starts_with(own);
    match command {
        Command::Clone { from, volume, .. } | Command::Copy { from, volume, .. } => {
            other == from || is_own(volume)
        }
        Command::List { prefix } => other.is_empty() || other.starts_with(prefix),
        _ => volume(command).is_some_and(is_own),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_wait_for_earlier_ones_about_their_volumes() {
        let (volume, from) = ("vm-1-disk0".to_owned(), "image-debian".to_owned());
        let clone = Command::Clone { from, volume: volume.clone(), size: 1, pool: None };
        assert!(needs(&clone, "image-debian"));
        assert!(needs(&clone, &volume));
        assert!(!needs(&clone, "vm-2-disk0"));
        assert!(needs(&Command::List { prefix: "vm-1-".into() }, &volume));
        assert!(!needs(&Command::Remove { volume: "vm-2-disk0".into() }, &volume));
        let group = Command::Group { name: "vm-1".into(), command: GroupCommand::Remove };
        assert!(needs(&group, &volume) && needs(&clone, "vm-1"));
    }

    #[test]
    fn the_next_command_for_a_volume_runs_after_the_last_has_ended() {
        let order = Order::default();
        let command = Command::Remove { volume: "vm-1-disk0".into() };
        for _ in 0..2 {
            drop(order.wait(&command));
        }
        assert!(order.running.lock().unwrap().is_empty());
    }
}
