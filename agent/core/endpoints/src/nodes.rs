//! Nodes, their drain, and high availability.

use trilith_cluster::fencing::{Availability, Hold, NewHold};
use trilith_cluster::shutdown::site::Progress;
use trilith_cluster::vms::api::{DrainNode, NodeList, NodeView, VmList};
use trilith_cluster::vms::cpus::AcceptCpu;

use crate::content::Optional;
use crate::declaration::{Value, answer, empty, endpoints, problem, text};

const NAME: Value = text("The name of the node.");

endpoints! {
    tag: "nodes";

    /// Show the state of high availability.
    get_availability {
        GET "/v1/availability",
        role: Viewer,
        answer: Availability,
        statuses: [answer(200, "The present state.")],
    }

    /// Make a coordinator the primary.
    ///
    /// The floating addresses go to this node, which ends the connections to them.
    make_primary {
        POST "/v1/nodes/{name}/primary",
        role: Admin,
        path: { name: NAME },
        answer: Availability,
        statuses: [
            answer(200, "The node is the primary."),
            problem(409, "The node cannot be the primary."),
        ],
    }

    /// Confirm that a node is off.
    ///
    /// The node is fenced, and its VMs start on other nodes, also those with PCI devices. If the node still runs, they may be on the
    /// network twice. The node may be one that the cluster file no longer has.
    confirm_off {
        POST "/v1/nodes/{name}/confirm-off",
        role: Admin,
        path: { name: NAME },
        answer: Availability,
        statuses: [
            answer(200, "The node counts as off."),
            problem(409, "The node answers, or has never reported."),
        ],
    }

    /// Hold fencing and recovery for some time.
    ///
    /// No fence begins, no server is switched off, and no VM starts on another node by itself. The VMs of a node that is cut off still stand still. The
    /// hold ends by itself.
    hold {
        PUT "/v1/hold",
        role: Admin,
        request: NewHold,
        answer: Hold,
        statuses: [answer(200, "The hold."), problem(400, "The time is too short or too long.")],
    }

    /// End the hold.
    end_hold {
        DELETE "/v1/hold",
        role: Admin,
        statuses: [empty(204, "There is no hold any more.")],
    }

    /// Shut the whole cluster down.
    ///
    /// The VMs shut down in the reverse order of their starts, and then all nodes go off. When the servers are switched on again, the
    /// VMs start by themselves. `GET /v1/availability` shows the progress.
    shut_down_cluster {
        PUT "/v1/cluster/shutdown",
        role: Admin,
        answer: Progress,
        statuses: [
            answer(200, "The shutdown has begun."),
            problem(409, "The nodes are going off already."),
        ],
    }

    /// Cancel the shutdown of the cluster.
    ///
    /// The VMs start again. After a shutdown, this ends the wait for the battery and for missing nodes.
    cancel_cluster_shutdown {
        DELETE "/v1/cluster/shutdown",
        role: Admin,
        statuses: [
            empty(204, "There is no shutdown any more."),
            problem(409, "The nodes are going off already."),
        ],
    }

    /// List the nodes.
    ///
    /// Each node reports its free memory and its VMs.
    list_nodes {
        GET "/v1/nodes",
        role: Viewer,
        answer: NodeList,
        statuses: [answer(200, "All nodes, sorted by ID.")],
    }

    /// Accept the CPU of a node.
    ///
    /// A node that lacks some of the CPU features of VMs gets no VMs. After this request it does, and each VM on a CPU of the
    /// same vendor loses these features at its next start.
    accept_node_cpu {
        POST "/v1/nodes/{name}/accept-cpu",
        role: Admin,
        path: { name: NAME },
        request: AcceptCpu,
        answer: NodeView,
        statuses: [answer(200, "The node."), problem(409, "The node lacks other features.")],
    }

    /// Drain a node.
    ///
    /// The node gets no VMs any more, and its VMs move to other nodes, one after the other. If one of them cannot move,
    /// nothing changes, and the answer has the reasons.
    drain_node {
        POST "/v1/nodes/{name}/drain",
        role: Admin,
        path: { name: NAME },
        request: Optional<DrainNode>,
        answer: VmList,
        statuses: [
            answer(200, "The VMs as they would move."),
            answer(202, "The VMs that move."),
            problem(409, "A VM cannot move."),
        ],
    }

    /// End the drain of a node.
    ///
    /// The node can have VMs again. Those that have moved stay where they are, and those that still wait for their move stay
    /// on the node.
    undrain_node {
        POST "/v1/nodes/{name}/undrain",
        role: Admin,
        path: { name: NAME },
        answer: NodeView,
        statuses: [answer(200, "The node.")],
    }
}
