//! Other names of commands, which the help does not show.
//!
//! Some are absent on purpose. `vm snapshot list` and `upgrade pause` already name a VM and a version. `template create`
//! would overwrite a template, and `operator delete` could mean `revoke` or `restore`.

use std::ffi::OsString;

use clap::{ArgMatches, Command};

/// Commands, each with an alias for its last word.
pub(super) const ALIASES: [(&str, &str); 31] = [
    ("vm create", "add"),
    ("vm delete", "remove"),
    ("vm snapshot", "create-snapshot"),
    ("vm snapshots", "list-snapshots"),
    ("vm delete-snapshot", "remove-snapshot"),
    ("vm trash", "list-trash"),
    ("volume create", "add"),
    ("volume delete", "remove"),
    ("image add", "create"),
    ("image delete", "remove"),
    ("template delete", "remove"),
    ("network create", "add"),
    ("network delete", "remove"),
    ("network acl add", "create"),
    ("network acl remove", "delete"),
    ("network group delete", "remove"),
    ("network public create", "add"),
    ("network public delete", "remove"),
    ("network tenant create", "add"),
    ("network tenant delete", "remove"),
    ("backup create", "add"),
    ("backup delete", "remove"),
    ("backup jobs", "list-jobs"),
    ("backup jobs", "tasks"),
    ("peer remove", "delete"),
    ("replica remove", "delete"),
    ("pvc discard", "delete"),
    ("pvc discard", "remove"),
    ("token create", "add"),
    ("token revoke", "delete"),
    ("token revoke", "remove"),
];

/// Commands, each with an alias in another place of the tree. clap has no such aliases.
pub(super) const ELSEWHERE: [(&str, [&str; 2]); 3] = [
    ("status", ["node", "list"]),
    ("cluster operator", ["operator", "create"]),
    ("cluster operator", ["operator", "add"]),
];

/// Adds [`ALIASES`] to a command tree.
pub(super) fn accept(root: Command) -> Command {
    below("", root)
}

fn below(above: &str, command: Command) -> Command {
    command.mut_subcommands(|inner| {
        let path = format!("{above} {}", inner.get_name());
        let own = ALIASES.iter().filter(|(name, _)| *name == path.trim_start());
        below(&path, inner.aliases(own.map(|(_, alias)| *alias)))
    })
}

/// Parses a command line. [`ELSEWHERE`] applies only to a line that is wrong as it is, so `trilith node list status` still
/// shows the node `list`.
pub(super) fn matches(mut tree: Command, words: &[OsString]) -> Result<ArgMatches, clap::Error> {
    match (tree.try_get_matches_from_mut(words), original(words)) {
        (Err(error), Some(original)) if error.use_stderr() => tree.try_get_matches_from(original),
        (parsed, _) => parsed,
    }
}

/// Returns the command line with the command in place of its alias in [`ELSEWHERE`]. An option or nothing must follow the
/// alias, because the commands would take another word for the cluster file.
fn original(words: &[OsString]) -> Option<Vec<OsString>> {
    let [program, first, second, rest @ ..] = words else { return None };
    let given = [first.to_str()?, second.to_str()?];
    let (command, _) = ELSEWHERE.iter().find(|(_, alias)| *alias == given)?;
    let mut all = vec![program.clone()];
    all.extend(command.split(' ').map(OsString::from));
    all.extend_from_slice(rest);
    rest.first().is_none_or(|word| word.to_string_lossy().starts_with('-')).then_some(all)
}
