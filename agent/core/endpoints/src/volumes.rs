//! Volumes that are no part of a VM.

use serde::{Deserialize, Serialize};
use trilith_cluster::vms::api::{TrashVm, VmView};
use trilith_cluster::vms::volume::{CreateVolume, ResizeVolume, VolumeList, VolumeView};
use trilith_types::names::VolumeName;
use utoipa::ToSchema;

use crate::content::File;
use crate::declaration::{Value, answer, empty, endpoints, header, problem, text};

const NAME: Value = text("The name of the volume.");

/// A request to rename a volume.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct RenameVolume {
    /// Its new name.
    #[schema(value_type = String)]
    pub name: VolumeName,
}

endpoints! {
    tag: "volumes";

    /// Attach a volume to a VM.
    ///
    /// A running VM is `changing` until it has the volume.
    attach_volume {
        PUT "/v1/vms/{name}/volumes/{volume}",
        role: Admin,
        path: { name: text("The name of the VM."), volume: NAME },
        answer: VmView,
        statuses: [
            answer(202, "The VM will have the volume."),
            problem(409, "Another VM has the volume."),
        ],
    }

    /// Detach a volume from a VM.
    ///
    /// A running VM loses it at once, like a disk that is pulled out. It is `changing` until QEMU has closed the volume.
    detach_volume {
        DELETE "/v1/vms/{name}/volumes/{volume}",
        role: Admin,
        path: { name: text("The name of the VM."), volume: NAME },
        answer: VmView,
        statuses: [answer(202, "The VM will lose the volume.")],
    }

    /// List the volumes.
    list_volumes {
        GET "/v1/volumes",
        role: Viewer,
        answer: VolumeList,
        statuses: [answer(200, "All volumes, sorted by name.")],
    }

    /// Show a volume.
    get_volume {
        GET "/v1/volumes/{name}",
        role: Viewer,
        path: { name: NAME },
        answer: VolumeView,
        statuses: [answer(200, "The volume.")],
    }

    /// Extend a volume.
    ///
    /// A running VM that has it sees the new size a moment later.
    resize_volume {
        PATCH "/v1/volumes/{name}",
        role: Admin,
        path: { name: NAME },
        request: ResizeVolume,
        answer: VolumeView,
        statuses: [answer(200, "The volume.")],
    }

    /// Read a volume that no VM has.
    ///
    /// The answer is the raw content. If the volume is attached or changed meanwhile, the connection ends before the last byte.
    /// With `Accept: application/vnd.trilith.extents`, the answer has only the extents with data.
    export_volume {
        GET "/v1/volumes/{name}/content",
        role: Admin,
        path: { name: NAME },
        answer: File,
        statuses: [
            answer(200, "The content."),
            empty(307, "A coordinator answers: `Location` has its URL."),
            problem(409, "A VM has the volume."),
        ],
    }

    /// Create a volume.
    ///
    /// A clone shares the unchanged blocks of its origin. If a running VM has the origin, the clone is like its disk after a
    /// power failure.
    create_volume {
        POST "/v1/volumes",
        role: Admin,
        request: CreateVolume,
        answer: VolumeView,
        statuses: [
            answer(200, "With `plan`: the volume that would be created."),
            answer(201, "The volume."),
            problem(409, "The name is in use."),
        ],
    }

    /// Create a volume from a file.
    ///
    /// The body is the file as it is: raw, qcow2, VMDK or VHDX. The answer comes when the volume can be used.
    import_volume {
        PUT "/v1/volumes/{name}/content",
        role: Admin,
        path: { name: text("The name of the new volume.") },
        parameters: [
            header("Trilith-Upload", text("`DIGEST SIZE KIND`: the body consists of extents, and \
                the upload can continue. With `plan`, the answer is 204 with `Trilith-Offset`.")),
            header("Trilith-Offset", text("The position in the file at which such an upload \
                continues.")),
            header("Trilith-Raw", text("`yes`: the file is a raw disk, even if its content is \
                unknown or seems cut short.")),
            header("Digest", text("The SHA-256 that the file must have, as `sha-256=BASE64` (RFC \
                3230).")),
            header("Trilith-Pool", text("The pool of its data; without one, it is `machines`.")),
        ],
        request: File = "The file.",
        answer: VolumeView,
        statuses: [
            answer(200, "With `plan`: the name is free."),
            answer(201, "The volume."),
            empty(204, "With `plan` and `Trilith-Upload`: the upload can begin or continue."),
            problem(409, "The name is in use."),
            problem(411, "The header `Content-Length` is missing."),
            problem(423, "With `Trilith-Upload`: an earlier request is still running."),
        ],
    }

    /// Rename a volume that no VM has.
    rename_volume {
        POST "/v1/volumes/{name}/rename",
        role: Admin,
        path: { name: NAME },
        request: RenameVolume,
        answer: VolumeView,
        statuses: [answer(200, "The volume.")],
    }

    /// Move a volume to the trash.
    ///
    /// It keeps its name there.
    trash_volume {
        POST "/v1/volumes/{name}/trash",
        role: Admin,
        path: { name: NAME },
        request: TrashVm,
        answer: VolumeView,
        statuses: [answer(200, "The volume is in the trash.")],
    }

    /// Take a volume out of the trash.
    restore_volume {
        POST "/v1/volumes/{name}/restore",
        role: Admin,
        path: { name: NAME },
        answer: VolumeView,
        statuses: [answer(200, "The volume.")],
    }

    /// Delete a volume for good.
    ///
    /// It is listed as `deleting` until its data is removed.
    delete_volume {
        DELETE "/v1/volumes/{name}",
        role: Admin,
        path: { name: NAME },
        answer: VolumeView,
        statuses: [answer(200, "The volume will be removed.")],
    }
}
