//! The cluster as a whole, its events, and the client as it sees it.

use serde::{Deserialize, Serialize};
use trilith_cluster::access::Role;
use trilith_cluster::vms::api::About;
use utoipa::ToSchema;

use crate::content::Events;
use crate::declaration::{answer, endpoints, header, integer};

/// A client of the API.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct IdentityView {
    /// The name in its certificate, `token:NAME`, `user:NAME` or `oidc:NAME~TAG`.
    pub name: String,
    /// Its role.
    pub role: Role,
}

endpoints! {
    tag: "cluster";

    /// Describe the cluster and this node.
    about {
        GET "/v1",
        role: Anyone,
        answer: About,
        statuses: [answer(200, "The cluster and this node.")],
    }

    /// Follow all changes.
    ///
    /// The data of each event is an `Event` in JSON. The first one has all VMs, images, volumes, templates, tasks and nodes, and the
    /// following ones have the changes. The stream ends if this node loses ZooKeeper: continue on any node, with the `id` of
    /// the last event.
    follow_events {
        GET "/v1/events",
        role: Viewer,
        parameters: [
            header("Last-Event-ID", integer("The `id` of the last event that the client has.")),
        ],
        answer: Events,
        statuses: [answer(200, "The stream.")],
    }

    /// Show the name and the role of this client.
    get_identity {
        GET "/v1/identity",
        role: Viewer,
        answer: IdentityView,
        statuses: [answer(200, "The client.")],
    }
}
