//! Storage for other hosts.

use trilith_cluster::shares::{ChangeShare, Chap, CreateShare, ShareList, ShareView};
use trilith_cluster::vms::api::TrashVm;

use crate::declaration::{Value, answer, empty, endpoints, text};

const NAME: Value = text("The name of the share.");

endpoints! {
    tag: "shares";

    /// List the shares.
    list_shares {
        GET "/v1/shares",
        role: Viewer,
        answer: ShareList,
        statuses: [answer(200, "The shares.")],
    }

    /// Read a share.
    get_share {
        GET "/v1/shares/{name}",
        role: Viewer,
        path: { name: NAME },
        answer: ShareView,
        statuses: [answer(200, "The share.")],
    }

    /// Create a share.
    ///
    /// The task is done when its gateway runs. The share is `serving` after the boot.
    create_share {
        POST "/v1/shares",
        role: Admin,
        request: CreateShare,
        answer: ShareView,
        statuses: [answer(202, "The share.")],
    }

    /// Change a share.
    ///
    /// Size, clients and secret change while it serves. For other changes, its gateway reboots.
    change_share {
        PATCH "/v1/shares/{name}",
        role: Admin,
        path: { name: NAME },
        request: ChangeShare,
        answer: ShareView,
        statuses: [answer(202, "The share.")],
    }

    /// Move a share to the trash of VMs.
    trash_share {
        POST "/v1/shares/{name}/trash",
        role: Admin,
        path: { name: NAME },
        request: TrashVm,
        answer: ShareView,
        statuses: [answer(202, "The share will be in the trash.")],
    }

    /// Delete a share and its data for good.
    delete_share {
        DELETE "/v1/shares/{name}",
        role: Admin,
        path: { name: NAME },
        answer: ShareView,
        statuses: [answer(202, "The share will be removed.")],
    }

    /// Read the CHAP login of an iSCSI share.
    get_share_secret {
        GET "/v1/shares/{name}/secret",
        role: Admin,
        path: { name: NAME },
        answer: Chap,
        statuses: [
            answer(200, "The login."),
            empty(307, "A coordinator answers this: `Location` has its URL."),
        ],
    }
}
