//! VMs that arrive from PVC or from another hypervisor.

use trilith_cluster::vms::api::VmView;
use trilith_pvc::imports::firmware::ImportFirmware;
use trilith_pvc::imports::{FinishImport, Import, ImportList, Round};
use trilith_pvc::objects::Replace;

use crate::content::File;
use crate::declaration::{Value, answer, empty, endpoints, header, positive, text};

const NAME: Value = text("The name of the VM.");
const ROUND: Value = text("The ID of the round.");
const NUMBER: Value = positive("The number of the disk, from 1.");

endpoints! {
    tag: "imports";

    /// List the VMs that arrive from PVC or from another hypervisor.
    list_imports {
        GET "/v1/imports",
        role: Viewer,
        answer: ImportList,
        statuses: [answer(200, "All imports, sorted by name.")],
    }

    /// Begin a round of an import.
    ///
    /// A round brings one snapshot of all disks, and ends any round before it. It is refused if the VM could not be created now.
    begin_import {
        PUT "/v1/imports/{name}",
        role: Admin,
        path: { name: NAME },
        request: Round,
        answer: Import,
        statuses: [answer(200, "The import.")],
    }

    /// Turn a complete import into a VM.
    finish_import {
        POST "/v1/imports/{name}/finish",
        role: Admin,
        path: { name: NAME },
        request: FinishImport,
        answer: VmView,
        statuses: [answer(202, "The VM.")],
    }

    /// Delete an import with its data.
    discard_import {
        DELETE "/v1/imports/{name}",
        role: Admin,
        path: { name: NAME },
        statuses: [empty(204, "The import is deleted.")],
    }

    /// Write data to a disk of an import.
    ///
    /// The body is the output of `rbd export-diff` or of `rbd export --export-format 2`. It must lead from the base of the round
    /// to its snapshot. Several requests can each bring a part. After an error, the round cannot be completed.
    write_import {
        PUT "/v1/imports/{name}/rounds/{round}/disks/{number}",
        role: Admin,
        path: { name: NAME, round: ROUND, number: NUMBER },
        request: File = "The export.",
        answer: Import,
        statuses: [answer(200, "The data is stored.")],
    }

    /// Confirm that a disk of an import has all data of the round.
    seal_import {
        POST "/v1/imports/{name}/rounds/{round}/disks/{number}/seal",
        role: Admin,
        path: { name: NAME, round: ROUND, number: NUMBER },
        answer: Import,
        statuses: [answer(200, "The import.")],
    }

    /// Fill a disk of an import from a file.
    ///
    /// The body consists of extents, as for an image. The disk is sealed at its end. A later round with the same file continues
    /// the upload.
    fill_import {
        PUT "/v1/imports/{name}/rounds/{round}/disks/{number}/content",
        role: Admin,
        path: { name: NAME, round: ROUND, number: NUMBER },
        parameters: [
            header("Trilith-Upload", text("`DIGEST SIZE KIND`. With `plan`, the answer is 204 with \
                `Trilith-Offset`: the end of the last stored extent, or more than the size if the \
                disk is complete.").required()),
            header("Trilith-Offset", text("The position in the file at which the upload \
                continues.")),
            header("Trilith-More", text("With any value: further requests bring more extents, and \
                the disk is not sealed.")),
        ],
        request: File = "The extents.",
        answer: Import,
        statuses: [
            answer(200, "The data is stored."),
            empty(204, "With `plan`: the upload can begin or continue."),
        ],
    }

    /// Set the UEFI variables and the state of the TPM of an import.
    set_import_firmware {
        PUT "/v1/imports/{name}/rounds/{round}/firmware",
        role: Admin,
        path: { name: NAME, round: ROUND },
        request: ImportFirmware,
        statuses: [empty(204, "The state is stored.")],
    }

    /// Create, replace or delete an object of PVC's clients.
    ///
    /// The adapter for PVC's API stores the parts of profiles and further names of pools with this request, and lists them.
    replace_pvc_object {
        POST "/v1/pvc-objects",
        role: Admin,
        request: Replace,
        statuses: [empty(204, "The object is changed.")],
    }
}
