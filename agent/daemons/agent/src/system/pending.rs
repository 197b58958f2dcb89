//! The pending bundles that this node stores for other nodes, one file for each.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use trilith_config::pending_bundle::PendingBundle;
use trilith_types::names::NodeId;

use super::files::{self, FileError, Ids, Staged};

/// The folder with the files.
#[derive(Debug, Clone)]
pub(crate) struct PendingBundles {
    folder: PathBuf,
}

impl PendingBundles {
    pub(crate) fn new(folder: &Path) -> Self {
        Self { folder: folder.to_owned() }
    }

    /// The name of a node's file.
    fn name(node: NodeId) -> String {
        format!("{node}.json")
    }

    /// Reads the pending bundle of a node. A file that cannot be parsed counts as missing.
    pub(crate) fn get(&self, node: NodeId) -> Result<Option<PendingBundle>, FileError> {
        let found = files::read(&self.folder.join(Self::name(node)))?;
        Ok(found.and_then(|found| serde_json::from_str(&found.text).ok()))
    }

    /// Stores a pending bundle in place of the former one of the same node.
    pub(crate) fn put(&self, bundle: &PendingBundle) -> Result<(), FileError> {
        // Serializing plain values cannot fail.
        let text = serde_json::to_string(bundle).unwrap_or_default();
        let path = self.folder.join(Self::name(bundle.node));
        Staged::new(&path, &text, 0o600, Ids::us())?.replace()
    }

    /// Removes the files of all other nodes.
    pub(crate) fn retain(&self, nodes: &BTreeSet<NodeId>) -> Result<(), FileError> {
        let names: BTreeSet<String> = nodes.iter().copied().map(Self::name).collect();
        for (name, _) in files::list(&self.folder)? {
            if !names.contains(&name) {
                files::remove(&self.folder.join(name))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use trilith_config::edition::Edition;

    use super::*;

    #[test]
    fn each_node_has_one_pending_bundle_until_it_leaves_the_cluster() {
        let folder = tempfile::tempdir().unwrap();
        let bundles = PendingBundles::new(&folder.path().join("pending"));
        let [three, four] = [3_u16, 4].map(|id| NodeId::try_from(id).unwrap());
        let bundle = |node, edition: &str| PendingBundle {
            node,
            edition: Edition::parse(edition).unwrap(),
            sealed: "AAAA".into(),
        };
        bundles.retain(&BTreeSet::new()).unwrap();
        assert_eq!(bundles.get(three).unwrap(), None);
        for new in [bundle(three, "1"), bundle(four, "1"), bundle(four, "2")] {
            bundles.put(&new).unwrap();
            assert_eq!(bundles.get(new.node).unwrap(), Some(new));
        }
        bundles.retain(&BTreeSet::from([four])).unwrap();
        assert_eq!(bundles.get(three).unwrap(), None);
        assert_eq!(bundles.get(four).unwrap(), Some(bundle(four, "2")));
    }
}
