//! The better ways for the routes of PVC that the adapter does not offer.

use super::instead;
use crate::failure::Failure;

/// Beginnings of paths, each with the better way. The first match counts.
const WAYS: [(&str, &str); 17] = [
    ("login logout", "send a token in the header `X-Api-Key`"),
    ("initialize", "a cluster forms by itself from its cluster file"),
    ("restore", "use `trilith backup recover`"),
    ("faults", "a fault ends with its cause, and cannot be acknowledged or deleted"),
    ("metrics", "use `metrics` in the cluster file"),
    ("node/*/log", "use `trilith node NAME logs`"),
    (
        "vm/autobackup vm/*/backup vm/*/snapshot/export",
        "use `trilith backup`, and `backups` in the cluster file",
    ),
    ("vm/*/restore vm/*/snapshot/import", "use `trilith pvc restore FOLDER`"),
    (
        "vm/automirror vm/*/mirror vm/*/snapshot/send",
        "VMs cannot be sent to PVC; `trilith vm export` copies their disks",
    ),
    ("vm/*/console", "use `trilith vm console`"),
    ("vm/*/locks", "the cluster frees the disks of a VM by itself"),
    ("sriov", "use `virtual_functions` of a trunk in the cluster file"),
    (
        "storage/ceph/osd storage/ceph/osddb",
        "change `osds` in the cluster file, and run `trilith apply`",
    ),
    (
        "storage/ceph/pool",
        "pools follow from `ceph` in the cluster file, and `pvc.pools` gives them PVC's names",
    ),
    ("storage/ceph/volume/*/*/upload", "use `trilith volume import`"),
    ("storage", "run `ceph` or `rbd` on a coordinator"),
    (
        "provisioner",
        "use `trilith image add` and `trilith template save`; each template is a profile",
    ),
];

/// The answer for a path without a route.
pub(super) fn refusal(path: &str) -> Failure {
    let begins = |pattern: &str| {
        let mut parts = path.split('/');
        pattern.split('/').all(|want| parts.next().is_some_and(|it| want == "*" || it == want))
    };
    let way = WAYS.iter().find(|(patterns, _)| patterns.split(' ').any(begins));
    instead(way.map_or("use Trilith's own API on port 443", |(_, way)| way))
}
