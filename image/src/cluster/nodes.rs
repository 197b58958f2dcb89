//! Finds the nodes that a command line names.

use std::collections::BTreeSet;
use std::path::Path;

use trilith_config::cluster_file::{Config, Node};
use trilith_types::names::NodeId;

/// Maximum number of nodes that the message about an unknown one lists.
const LISTED: usize = 10;

/// Returns the node with this ID or name. The name may include the cluster's domain.
///
/// # Errors
/// The cluster file, whose path is `file`, has no such node. The message lists its nodes.
pub(crate) fn find<'a>(config: &'a Config, file: &Path, given: &str) -> Result<&'a Node, String> {
    let given = given.trim();
    let id = given.parse::<u16>().ok().and_then(|id| NodeId::try_from(id).ok());
    let is_named = |node: &&Node| {
        let name = node.name.as_str();
        given.eq_ignore_ascii_case(name)
            || given.eq_ignore_ascii_case(&format!("{name}.{}", config.domain))
    };
    let by_id = id.and_then(|id| config.node(id));
    by_id.or_else(|| config.nodes.values().find(is_named)).ok_or_else(|| {
        let nodes = config.nodes.values().take(LISTED);
        let mut all: Vec<String> = nodes.map(|it| format!("{} ({})", it.id, it.name)).collect();
        if config.nodes.len() > LISTED {
            all.push("…".to_owned());
        }
        let (file, all) = (file.display(), all.join(", "));
        format!("{file} has no node with the ID or name {given}: it has {all}")
    })
}

/// Returns the IDs of the nodes with these IDs or names, each once; without any, the IDs of all nodes.
///
/// # Errors
/// The cluster file lacks one of them.
pub(crate) fn find_all(
    config: &Config,
    file: &Path,
    given: &[String],
) -> Result<Vec<NodeId>, String> {
    if given.is_empty() {
        return Ok(config.nodes.keys().copied().collect());
    }
    let found = given.iter().map(|one| Ok(find(config, file, one)?.id));
    let found: BTreeSet<NodeId> = found.collect::<Result<_, String>>()?;
    Ok(found.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use trilith_config::cluster_file;

    use super::*;

    #[test]
    fn a_node_is_found_by_id_and_by_name() {
        let config = cluster_file::load(include_str!("../../../tests/clusters/valid/homelab.yaml"));
        let config = config.unwrap();
        let find = |given: &str| find(&config, Path::new("a.yaml"), given).map(|node| node.id);
        for given in ["2", "02", "hv2", "HV2", " hv2", "hv2.home.example.net"] {
            assert_eq!(find(given), Ok(NodeId::try_from(2).unwrap()), "{given}");
        }
        for given in ["0", "4", "70000", "hv", "hv2.example.net", ""] {
            let expected = format!(
                "a.yaml has no node with the ID or name {given}: it has 1 (hv1), 2 (hv2), 3 (hv3)"
            );
            assert_eq!(find(given), Err(expected));
        }
        let find_all = |given: &[&str]| {
            let given: Vec<String> = given.iter().map(|one| (*one).to_owned()).collect();
            let found = find_all(&config, Path::new("a.yaml"), &given)?;
            Ok::<Vec<u16>, String>(found.into_iter().map(Into::into).collect())
        };
        assert_eq!(find_all(&["hv3", "1", "3"]), Ok(vec![1, 3]));
        assert_eq!(find_all(&[]), Ok(vec![1, 2, 3]));
        assert!(find_all(&["1", "9"]).is_err());
    }
}
