//! Replicated VMs.

use trilith_cluster::replicas::api::{
    DemoteReplica, DrillReplica, MoveReplica, PromoteReplica, ReplicaList, ReplicaView,
    ReplicateVm, SyncReplica,
};

use crate::content::Optional;
use crate::declaration::{Value, answer, endpoints, text};

const NAME: Value = text("The name or the ID of the VM.");

endpoints! {
    tag: "replicas";

    /// List the replicated VMs.
    list_replicas {
        GET "/v1/replicas",
        role: Viewer,
        answer: ReplicaList,
        statuses: [answer(200, "The replicas.")],
    }

    /// Show a replicated VM.
    get_replica {
        GET "/v1/replicas/{name}",
        role: Viewer,
        path: { name: NAME },
        answer: ReplicaView,
        statuses: [answer(200, "The replica.")],
    }

    /// Replicate a VM to a peer, or change its schedule.
    replicate_vm {
        PUT "/v1/replicas/{name}",
        role: Admin,
        path: { name: text("The name of the VM.") },
        request: ReplicateVm,
        answer: ReplicaView,
        statuses: [answer(200, "The replica.")],
    }

    /// End the replication of a VM in this cluster.
    ///
    /// A standby deletes all its copies. A VM of this cluster stays, and no longer asks the peer before it starts.
    remove_replica {
        DELETE "/v1/replicas/{name}",
        role: Owner,
        path: { name: NAME },
        answer: ReplicaView,
        statuses: [answer(200, "The replica.")],
    }

    /// Send a round now, from the source.
    sync_replica {
        POST "/v1/replicas/{name}/sync",
        role: Admin,
        path: { name: NAME },
        request: Optional<SyncReplica>,
        answer: ReplicaView,
        statuses: [answer(200, "The replica.")],
    }

    /// Move a VM from the source to its peer.
    ///
    /// Rounds are sent until one is short. Then the VM shuts down, and starts there after a last round. This cluster becomes the standby.
    move_replica {
        POST "/v1/replicas/{name}/move",
        role: Admin,
        path: { name: NAME },
        request: Optional<MoveReplica>,
        answer: ReplicaView,
        statuses: [answer(200, "The replica.")],
    }

    /// Cancel a move before its handover.
    cancel_replica_move {
        DELETE "/v1/replicas/{name}/move",
        role: Admin,
        path: { name: NAME },
        answer: ReplicaView,
        statuses: [answer(200, "The replica.")],
    }

    /// Make this cluster the source, without the consent of the peer.
    ///
    /// The changes since the last complete copy are missing. If the peer still runs the VM, it does so until the clusters have contact.
    promote_replica {
        POST "/v1/replicas/{name}/promote",
        role: Admin,
        path: { name: NAME },
        request: Optional<PromoteReplica>,
        answer: ReplicaView,
        statuses: [answer(200, "The replica.")],
    }

    /// Confirm a promotion, which deletes the copies from before it.
    confirm_promotion {
        POST "/v1/replicas/{name}/confirm",
        role: Owner,
        path: { name: NAME },
        answer: ReplicaView,
        statuses: [answer(200, "The replica.")],
    }

    /// Start a VM that waits for the answer of its peer.
    ///
    /// If the peer has promoted its replica, both copies run until the clusters have contact.
    start_without_peer {
        POST "/v1/replicas/{name}/start",
        role: Admin,
        path: { name: NAME },
        answer: ReplicaView,
        statuses: [answer(200, "The replica.")],
    }

    /// Run a copy of a replica without networks, on the standby or before a promotion is confirmed.
    ///
    /// Replication goes on. The copy is deleted after its time, unless it was renamed.
    drill_replica {
        POST "/v1/replicas/{name}/drill",
        role: Admin,
        path: { name: NAME },
        request: Optional<DrillReplica>,
        answer: ReplicaView,
        statuses: [answer(200, "The replica.")],
    }

    /// Turn a superseded VM into the standby of its peer.
    ///
    /// The peer then sends only the blocks that differ.
    demote_replica {
        POST "/v1/replicas/{name}/demote",
        role: Admin,
        path: { name: NAME },
        request: Optional<DemoteReplica>,
        answer: ReplicaView,
        statuses: [answer(200, "The replica.")],
    }
}
