//! People whose certificates are revoked. `trilith-controller` reads their names in ZooKeeper, and writes them into a
//! file for the agent.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;

use trilith_config::operators::{Operator, person};

use crate::system::files;

/// The names of these people.
#[derive(Debug)]
pub(super) struct Revoked {
    file: &'static Path,
    /// The names when the file was read last. They remain valid while the controller restarts, and there is no file.
    names: RefCell<BTreeSet<String>>,
}

impl Revoked {
    pub(super) fn new(file: &'static Path) -> Self {
        Self { file, names: RefCell::default() }
    }

    /// Whether the certificates of this operator are revoked.
    pub(super) fn contains(&self, operator: &Operator) -> bool {
        let file = files::read(self.file).ok().flatten();
        if let Some(names) = file.and_then(|file| serde_json::from_str(&file.text).ok()) {
            *self.names.borrow_mut() = names;
        }
        self.names.borrow().contains(person(&operator.name))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use trilith_config::operators::Right;

    use super::*;

    #[test]
    fn last_known_names_remain_valid_without_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let file: &Path = folder.path().join("revoked.json").leak();
        let revoked = Revoked::new(file);
        let alice = Operator { name: "admin:alice".into(), right: Right::Upgrade };
        assert!(!revoked.contains(&alice));
        fs::write(file, r#"["alice"]"#).unwrap();
        assert!(revoked.contains(&alice));
        fs::remove_file(file).unwrap();
        assert!(revoked.contains(&alice));
        fs::write(file, "[]").unwrap();
        assert!(!revoked.contains(&alice));
    }
}
