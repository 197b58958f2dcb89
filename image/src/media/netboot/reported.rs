//! Stores which nodes have confirmed their bundles in a file beside the cluster file, so that a restarted server does
//! not send these bundles again.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use trilith_types::names::NodeId;
use trilith_types::yaml;

use crate::output::write_private;

/// The file and its content.
pub(crate) struct Reported {
    path: PathBuf,
    /// The nodes, each with the fingerprint of the server's key.
    nodes: BTreeMap<NodeId, String>,
}

impl Reported {
    /// Reads the file `CLUSTER.yaml.netboot` beside the cluster file.
    pub(crate) fn open(cluster: &Path) -> Result<Self> {
        let mut name = cluster.file_name().unwrap_or_default().to_owned();
        name.push(".netboot");
        let path = cluster.with_file_name(name);
        let reading = || {
            format!(
                "cannot read {}, the list of nodes that have their bundles; remove it to start again",
                path.display()
            )
        };
        let nodes = match std::fs::read_to_string(&path) {
            Ok(text) => yaml::from_str(&text).with_context(reading)?,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => BTreeMap::new(),
            Err(error) => return Err(error).with_context(reading),
        };
        Ok(Self { path, nodes })
    }

    /// Returns the nodes.
    pub(crate) fn nodes(&self) -> &BTreeMap<NodeId, String> {
        &self.nodes
    }

    /// Adds a node and saves the file.
    pub(crate) fn add(&mut self, node: NodeId, fingerprint: String) -> Result<()> {
        self.nodes.insert(node, fingerprint);
        let text =
            yaml::to_string(&self.nodes).context("cannot write the list of nodes as YAML")?;
        write_private(&self.path, text.as_bytes())
            .with_context(|| format!("cannot write {}", self.path.display()))
    }
}
