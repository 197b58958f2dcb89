//! Names of VMs, images, snapshots, templates, tasks and volumes.

use super::hosts::is_label;
use super::{nearest, require, text_value};

text_value! {
    /// The name of a VM, which is also its host name: one DNS label in lower case (RFC 1123, 2.1).
    VmName: "string" like "^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$",
    str::to_owned,
    |name| require(
        is_label(name),
        "the name of a VM has 1 to 63 characters of a-z, 0-9 and '-', and neither begins nor ends with '-'",
    )
    .map_err(|bad| bad.instead(nearest::label(name)))
}

text_value! {
    /// The name of an image, such as `debian-13`.
    ImageName: "string" like r"^[a-z0-9][a-z0-9._-]{0,62}$",
    str::to_owned,
    |name| require(
        is_word(name),
        "the name of an image has 1 to 63 characters of a-z, 0-9, '-', '_' and '.', and begins with a letter or digit",
    )
    .map_err(|bad| bad.instead(nearest::word(name, "_.").filter(|name| is_word(name))))
}

text_value! {
    /// The name of a snapshot of a VM, such as `before-upgrade`.
    SnapshotName: "string" like r"^[a-z0-9][a-z0-9._-]{0,62}$",
    str::to_owned,
    |name| require(
        is_word(name),
        "the name of a snapshot has 1 to 63 characters of a-z, 0-9, '-', '_' and '.', and begins with a letter or digit",
    )
    .map_err(|bad| bad.instead(nearest::word(name, "_.").filter(|name| is_word(name))))
}

text_value! {
    /// The ID of a VM: a random UUID in lower case, the same in libvirt on every node.
    VmId: "string" like "^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$",
    str::to_ascii_lowercase,
    |id| require(super::is_uuid(id), "the ID of a VM is a UUID")
}

text_value! {
    /// The name of a template for VMs, such as `small`.
    TemplateName: "string" like r"^[a-z0-9][a-z0-9._-]{0,62}$",
    str::to_owned,
    |name| require(
        is_word(name),
        "the name of a template has 1 to 63 characters of a-z, 0-9, '-', '_' and '.', and begins with a letter or digit",
    )
    .map_err(|bad| bad.instead(nearest::word(name, "_.").filter(|name| is_word(name))))
}

text_value! {
    /// The ID of a task: a UUID in lower case.
    TaskId: "string" like "^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$",
    str::to_ascii_lowercase,
    |id| require(super::is_uuid(id), "the ID of a task is a UUID")
}

text_value! {
    /// The name of a volume, such as `db-data`. It is also the serial number of its disk, which SCSI limits to 36 bytes.
    VolumeName: "string" like "^[a-z0-9]([a-z0-9-]{0,34}[a-z0-9])?$",
    str::to_owned,
    |name| require(
        is_label(name) && name.len() <= 36,
        "the name of a volume has 1 to 36 characters of a-z, 0-9 and '-', and neither begins nor ends with '-'",
    )
    .map_err(|bad| bad.instead(nearest::label(name).filter(|name| name.len() <= 36)))
}

text_value! {
    /// The ID of a volume: a UUID in lower case.
    VolumeId: "string" like "^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$",
    str::to_ascii_lowercase,
    |id| require(super::is_uuid(id), "the ID of a volume is a UUID")
}

/// Whether a text can be the name of an image, a snapshot or a template.
fn is_word(name: &str) -> bool {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_.".contains(c);
    let first = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    (1..=63).contains(&name.len()) && name.starts_with(first) && name.chars().all(allowed)
}
