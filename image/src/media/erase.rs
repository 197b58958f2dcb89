//! `--erase-node` of `trilith usb` and `trilith netboot`: the only way to erase a node of this cluster. Both
//! commands ask before they give a server a permission to erase.

use clap::Args;
use trilith_cluster::apply::losses;
use trilith_config::cluster_file::{Config, Node};
use trilith_types::names::NodeId;

use crate::cluster::{Cluster, nodes};
use crate::terminal;

/// The node that a medium erases.
#[derive(Debug, Args)]
pub(super) struct Erasure {
    /// Erase the system disk or the disk for /var of this node, with all data of
    /// the cluster on it. This happens once, and only if the node has got no
    /// newer bundle meanwhile.
    #[arg(long, value_name = "NODE")]
    erase_node: Option<String>,
    /// Let --erase-node erase the only coordinator, although OSDs are encrypted
    /// or on other nodes. Their VMs return only from backups.
    #[arg(long, requires = "erase_node")]
    osds_are_lost: bool,
    /// Do not ask about --erase-node, or about disks in `wipe` and `overwrite`.
    #[arg(long)]
    yes: bool,
}

impl Erasure {
    /// Finds the node among those of the medium. The error is a message about the usage.
    pub(super) fn find(&self, cluster: &Cluster, all: &[NodeId]) -> Result<Option<NodeId>, String> {
        let Some(name) = &self.erase_node else { return Ok(None) };
        let node = nodes::find(&cluster.config, &cluster.file, name)?;
        let name = &node.name;
        if !all.contains(&node.id) {
            return Err(format!("--erase-node names {name}: add it to --nodes"));
        }
        if node.system_disk.is_none() && node.var_disk.is_none() {
            return Err(format!(
                "{name} has no `system_disk` or `var_disk`: leave out --erase-node"
            ));
        }
        self.check_osds(&cluster.config, node).map(|()| Some(node.id))
    }

    /// Refuses to erase the store that the OSDs depend on. `--yes` is not enough for that.
    fn check_osds(&self, config: &Config, node: &Node) -> Result<(), String> {
        if self.osds_are_lost || !config.has_irreplaceable_var(node.id) {
            return Ok(());
        }
        Err(format!(
            "{} is the only coordinator, and OSDs that are encrypted or on other nodes are lost with its /var: leave out \
             --erase-node, or give the cluster three coordinators first; to give up the data of all VMs, add --osds-are-lost",
            node.name
        ))
    }

    /// Asks if one of the nodes erases data when it boots. `erased` is the result of [`Self::find`].
    pub(super) fn agree(
        &self,
        config: &Config,
        all: &[NodeId],
        erased: Option<NodeId>,
    ) -> anyhow::Result<()> {
        question(config, all, erased).map_or(Ok(()), |text| terminal::agree(self.yes, &text))
    }
}

/// What the nodes can lose; `None`: nothing.
fn question(config: &Config, all: &[NodeId], erased: Option<NodeId>) -> Option<String> {
    let disks = losses::of_installation(all.iter().filter_map(|id| config.node(*id)));
    let mut lines: Vec<String> = disks.iter().map(|loss| format!("{loss}.")).collect();
    if let Some(node) = erased.and_then(|id| config.node(id)) {
        let coordinates = config.coordinator_nodes().any(|it| it.id == node.id);
        let has_osd = node.osds.iter().any(|osd| osd.system_size.is_some());
        let parts = [
            Some("its /var"),
            coordinates.then_some("its data of ZooKeeper, Postgres and the Ceph monitor"),
            has_osd.then_some("the OSD on its system disk, with the data of VMs"),
            config.has_irreplaceable_var(node.id).then_some("the data of all VMs in the cluster"),
        ];
        let parts = parts.into_iter().flatten().collect::<Vec<_>>().join("; ");
        lines.push(format!("When {} boots from this, it loses: {parts}.", node.name));
    }
    (!lines.is_empty()).then(|| lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use trilith_config::cluster_file::load;

    use super::*;

    #[test]
    fn each_permission_to_erase_is_in_the_question() {
        let plain = load(include_str!("../../../tests/clusters/valid/lab.yaml")).unwrap();
        let all: Vec<NodeId> = plain.nodes.keys().copied().collect();
        assert_eq!(question(&plain, &all, None), None);
        let text = question(&plain, &all, Some(all[0])).unwrap();
        assert!(text.contains("it loses: its /var"), "{text}");

        let mut named = plain;
        named.nodes.get_mut(&all[0]).unwrap().wipe.push("S1".into());
        let text = question(&named, &all, None).unwrap();
        assert!(text.contains("the disk S1 can be destroyed"), "{text}");
        assert_eq!(question(&named, &all[1..], None), None);
    }

    #[test]
    fn the_store_that_osds_depend_on_is_erased_only_with_the_flag() {
        let is_refused = |config: &Config, id: NodeId, osds_are_lost| {
            let options = Erasure { erase_node: None, osds_are_lost, yes: true };
            options.check_osds(config, config.node(id).unwrap()).is_err()
        };
        let mut config = load(include_str!("../../../tests/clusters/valid/lab.yaml")).unwrap();
        let all: Vec<NodeId> = config.nodes.keys().copied().collect();
        let first = all[0];
        assert!(!is_refused(&config, first, false), "other coordinators have a store");
        config.coordinators = [first].into();
        assert!(is_refused(&config, first, false), "other nodes have OSDs");
        assert!(!is_refused(&config, all[1], false));
        config.nodes.retain(|id, _| *id == first);
        assert!(!is_refused(&config, first, false), "the server rebuilds its store");
        config.nodes.get_mut(&first).unwrap().osds[0].encrypted = true;
        assert!(is_refused(&config, first, false) && !is_refused(&config, first, true));
        let text = question(&config, &[first], Some(first)).unwrap();
        assert!(text.contains("the data of all VMs"), "{text}");
    }
}
