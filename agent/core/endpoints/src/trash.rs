//! Deleted VMs that can be restored.

use trilith_cluster::vms::api::{RestoreVm, TrashVm, VmList, VmView};

use crate::declaration::{answer, endpoints, text};

endpoints! {
    tag: "trash";

    /// Move a VM to the trash.
    ///
    /// It is switched off at once if it runs.
    trash_vm {
        POST "/v1/vms/{name}/trash",
        role: Admin,
        path: { name: text("The name of the VM.") },
        request: TrashVm,
        answer: VmView,
        statuses: [answer(202, "The VM will be in the trash.")],
    }

    /// List the VMs in the trash.
    list_trash {
        GET "/v1/trash",
        role: Viewer,
        answer: VmList,
        statuses: [answer(200, "The VMs, sorted by name. Several can have the same name.")],
    }

    /// Take a VM out of the trash.
    ///
    /// It is off afterwards.
    restore_vm {
        POST "/v1/trash/{id}/restore",
        role: Admin,
        path: { id: text("The ID of the VM.") },
        request: RestoreVm,
        answer: VmView,
        statuses: [answer(202, "The VM.")],
    }

    /// Remove a VM in the trash, and its disks, for good.
    purge_vm {
        DELETE "/v1/trash/{id}",
        role: Admin,
        path: { id: text("The ID of the VM.") },
        answer: VmView,
        statuses: [answer(202, "The VM and its disks will be removed.")],
    }
}
