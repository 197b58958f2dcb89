//! Peer clusters.

use trilith_cluster::replicas::api::{InvitePeer, JoinPeer, PeerInvitation, PeerList, PeerView};
use trilith_cluster::replicas::peers::PeerRules;

use crate::content::Optional;
use crate::declaration::{Value, answer, empty, endpoints, text};

const NAME: Value = text("The name of the peer.");

endpoints! {
    tag: "peers";

    /// List the peers.
    list_peers {
        GET "/v1/peers",
        role: Viewer,
        answer: PeerList,
        statuses: [answer(200, "The peers.")],
    }

    /// Invite a cluster.
    ///
    /// Only this answer contains the invitation. The other cluster connects to TCP port 29816 of a coordinator.
    invite_peer {
        POST "/v1/peers/{name}/invite",
        role: Owner,
        path: { name: NAME },
        request: Optional<InvitePeer>,
        answer: PeerInvitation,
        statuses: [answer(200, "The invitation.")],
    }

    /// Join a cluster with its invitation.
    join_peer {
        POST "/v1/peers/{name}/join",
        role: Owner,
        path: { name: NAME },
        request: JoinPeer,
        answer: PeerView,
        statuses: [answer(200, "The peer.")],
    }

    /// Replace the rules for a peer.
    ///
    /// A disk that has a replica here stays in its pool.
    set_peer {
        PUT "/v1/peers/{name}",
        role: Owner,
        path: { name: NAME },
        request: PeerRules,
        answer: PeerView,
        statuses: [answer(200, "The peer.")],
    }

    /// Remove a peer that has no replicas.
    remove_peer {
        DELETE "/v1/peers/{name}",
        role: Owner,
        path: { name: NAME },
        statuses: [empty(204, "The peer can no longer connect.")],
    }
}
