//! Finds the public SSH keys of the person who runs the command, and marks them in the cluster file.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use nix::unistd::User;
use trilith_types::names::SshKey;

/// The files that `ssh` uses by default. Other keys in its folder may belong to other people or programs.
/// Nodes take no ECDSA keys.
const NAMES: [&str; 3] = ["id_ed25519.pub", "id_ed25519_sk.pub", "id_rsa.pub"];

/// The comment after a key that belongs to the operator's computer. Stored cluster files have this text.
const MARK: &str = "# from ~/.ssh; a recovery replaces it";

/// A key as a marked item of `ssh.keys`, without the dash.
pub(super) fn item(key: &str) -> String {
    // The key's comment can have characters with a meaning in YAML, which reads JSON's strings.
    format!("{} {MARK}", serde_json::Value::from(key))
}

/// Puts these keys in place of the marked ones of a cluster file. `None`: it has no marked key.
pub(in crate::cluster) fn replaced(text: &str, own: &[(PathBuf, String)]) -> Option<String> {
    let is_marked =
        |line: &str| line.trim_start().starts_with("- ") && line.trim_end().ends_with(MARK);
    let mut lines: Vec<&str> = text.split_inclusive('\n').collect();
    let at = lines.iter().position(|line| is_marked(line))?;
    let (indent, _) = lines.get(at)?.split_once('-')?;
    lines.retain(|line| !is_marked(line));
    let is_listed = |key: &str| {
        let mut active = lines.iter().filter(|line| !line.trim_start().starts_with('#'));
        key.split(' ').nth(1).is_some_and(|data| active.any(|line| line.contains(data)))
    };
    let new = own.iter().filter(|(_, key)| !is_listed(key));
    let new: Vec<String> = new.map(|(_, key)| format!("{indent}- {}\n", item(key))).collect();
    let (before, after) = lines.split_at(at);
    Some([before.concat(), new.concat(), after.concat()].concat())
}

/// The keys with their files: those of this user, and of the one who has called sudo.
pub(crate) fn find() -> Vec<(PathBuf, String)> {
    let caller = std::env::var("SUDO_USER").ok().and_then(|name| User::from_name(&name).ok()?);
    of(caller.map(|user| user.dir).into_iter().chain(std::env::home_dir()))
}

/// The keys in these home folders that a cluster file accepts, each once.
fn of(homes: impl Iterator<Item = PathBuf>) -> Vec<(PathBuf, String)> {
    let paths = homes.flat_map(|home| NAMES.map(|name| home.join(".ssh").join(name)));
    let mut seen = BTreeSet::new();
    let keys = paths.filter_map(|path| read(&path).map(|key| (path, key)));
    keys.filter(|(_, key)| seen.insert(key.split(' ').nth(1).map(str::to_owned))).collect()
}

fn read(path: &Path) -> Option<String> {
    let line = fs::read_to_string(path).ok()?.lines().next()?.trim().to_owned();
    SshKey::try_from(line.clone()).is_ok().then_some(line)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::make;

    const ECDSA: &str = "ecdsa-sha2-nistp256 AAAAE2VjZHNhLXNoYTItbmlzdHAyNTYAAAAIbmlzdHAyNTYAAABBBKeD1Db0inSO1uAsrMsuFNEnHjKiurWIv1PAtj3rKpTItY5QBCLZuL5Jz8xOJ32TQRsyVibr9KFMcUS4fpbVcHc= me";

    #[test]
    fn only_marked_keys_are_replaced_and_none_is_listed_twice() {
        let file = |keys: &[&str]| format!("ssh:\n  keys:\n  - {}\nvms: 1\n", keys.join("\n  - "));
        let old = file(&["a ADMIN", &item("a LOST #1"), "a BOB", &item("a ROOT")]);
        let own = ["a NEW", "a BOB other"].map(|key| (PathBuf::new(), key.to_owned()));
        assert_eq!(replaced(&old, &own), Some(file(&["a ADMIN", &item("a NEW"), "a BOB"])));
        assert_eq!(replaced(&old, &[]), Some(file(&["a ADMIN", "a BOB"])));
        assert_eq!(replaced(&file(&["a ADMIN"]), &own), None);
    }

    #[test]
    fn the_default_keys_of_both_users_are_found_once() {
        let folder = tempfile::tempdir().unwrap();
        let [alice, root, other] =
            ["alice", "root", "other"].map(|it| make::ssh_key(it).unwrap().1);
        for (home, name, key) in [
            ("alice", "id_ed25519.pub", &*alice),
            ("alice", "id_rsa.pub", "no key"),
            ("alice", "colleague.pub", &other),
            ("root", "id_ed25519.pub", &root),
            ("root", "id_rsa.pub", &alice),
            ("root", "id_ecdsa.pub", ECDSA),
        ] {
            let ssh = folder.path().join(home).join(".ssh");
            fs::create_dir_all(&ssh).unwrap();
            fs::write(ssh.join(name), format!("{key}\r\n")).unwrap();
        }
        let found = of(["alice", "root", "none"].into_iter().map(|it| folder.path().join(it)));
        assert!(found.into_iter().map(|(_, key)| key).eq([alice, root]));
    }
}
