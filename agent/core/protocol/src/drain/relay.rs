//! Live migration by a coordinator, for a node whose certificate opens no other libvirt.
//!
//! The drain program of the node asks its controller. That one asks the agent of a coordinator,
//! which knows the node by its certificate and passes the request on to its own controller. The
//! coordinator is then a client of libvirt on both nodes. The memory of the VM still goes directly
//! from QEMU to QEMU. On a node that needs no coordinator, its own controller is the client.

use serde::{Deserialize, Serialize};
use trilith_node::render::rollout::settings::{NodeEntry, Settings};
use trilith_types::names::{NodeId, NodeName, VmId};

/// The route for a [`Migration`] of a VM of the caller: on the controller's socket, and on the agents' port.
pub const PATH: &str = "/v1/migrations";
/// The route on the controller's socket for a [`Migration`] of another node's VM. The ID of that node follows.
pub const FROM: &str = "/v1/migrations/from";

/// The request to migrate a running VM. The answer is an [`Outcome`], when the migration is over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Migration {
    /// The UUID of the VM.
    pub vm: VmId,
    /// Its new node.
    pub to: NodeName,
    /// [`super::Move::steady`]. Coordinators of earlier releases skip it, and slow no VM down.
    #[serde(default)]
    pub steady: bool,
}

/// The result of a [`Migration`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The VM runs on its new node.
    Moved,
    /// The VM has not moved, for this reason.
    Failed(String),
    /// The connection to the coordinator has ended, for this reason. The migration must be aborted.
    Interrupted(String),
}

/// The coordinators that this node asks to migrate a VM, in this order; none if it needs none. The
/// new node is first if it is a coordinator, because then the migration depends on no third node.
/// Otherwise the nodes begin with different ones.
pub fn coordinators<'a>(settings: &'a Settings, to: &NodeName) -> Vec<&'a NodeName> {
    if settings.relays { ordered(settings.node, settings.nodes.values(), to) } else { Vec::new() }
}

fn ordered<'a>(
    me: NodeId,
    nodes: impl Iterator<Item = &'a NodeEntry>,
    to: &NodeName,
) -> Vec<&'a NodeName> {
    let mut all: Vec<_> = nodes.filter(|node| node.coordinator).map(|node| &node.name).collect();
    let first = usize::from(u16::from(me)).checked_rem(all.len()).unwrap_or_default();
    all.rotate_left(first);
    all.sort_by_key(|name| *name != to);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_node_is_asked_first_and_other_requests_are_spread() {
        let name = |number: u16| NodeName::try_from(format!("n{number}")).unwrap();
        let node = |it| serde_json::json!({ "name": name(it), "coordinator": it <= 3 });
        let nodes: Vec<NodeEntry> = serde_json::from_value((1..=5).map(node).collect()).unwrap();
        let asked = |me: u16, to| {
            let all = ordered(me.try_into().unwrap(), nodes.iter(), &name(to));
            all.iter().map(|it| it.as_str()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!([asked(4, 5), asked(5, 4), asked(4, 1)], ["n2 n3 n1", "n3 n1 n2", "n1 n2 n3"]);
    }
}
