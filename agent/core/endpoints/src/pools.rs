//! The space in Ceph.

use trilith_cluster::usage::Usage;
use trilith_cluster::vms::pools::PoolList;

use crate::declaration::{answer, empty, endpoints, text};

endpoints! {
    tag: "pools";

    /// List the pools with their space.
    list_pools {
        GET "/v1/pools",
        role: Viewer,
        answer: PoolList,
        statuses: [
            answer(200, "The pools, sorted by name."),
            empty(307, "A coordinator answers: `Location` has its URL."),
        ],
    }

    /// List the space of each VM, volume, image and snapshot, and the data that no record needs.
    get_usage {
        GET "/v1/usage",
        role: Viewer,
        answer: Usage,
        statuses: [
            answer(200, "The last measurements."),
            empty(307, "A coordinator answers: `Location` has its URL."),
        ],
    }

    /// Remove data that no record needs.
    ///
    /// This cannot be undone.
    delete_leftover {
        DELETE "/v1/leftovers/{name}",
        role: Owner,
        path: { name: text("The name of a leftover in `/v1/usage`.") },
        statuses: [empty(202, "The removal continues."), empty(204, "The data is gone.")],
    }
}
