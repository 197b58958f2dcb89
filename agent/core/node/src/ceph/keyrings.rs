//! The keyrings of Ceph, with the capabilities of each key.

use std::fmt::Write as _;

use trilith_config::secrets::Secret;
use trilith_config::secrets::replacement::VM_ENTITIES;

use super::pools::Capabilities;

/// The keyring of one entity.
pub(crate) fn keyring(entity: &str, key: &Secret) -> String {
    format!("[{entity}]\n\tkey = {}\n", key.reveal())
}

/// Capabilities of `client.bootstrap-osd` on monitors: a node creates and removes its OSDs. The key of any OSD, which the
/// profile can create, permits these commands as well.
const MANAGES_OSDS: &str = "profile bootstrap-osd, \
    allow command 'osd out', allow command 'osd in', allow command 'osd purge-actual'";

/// Capabilities of `client.trilith` on monitors.
const LOOKS: &str = "allow r, \
    allow command 'osd set-group' with flags=noout, allow command 'osd unset-group' with flags=noout";

/// An entity's section of a keyring, with these capabilities.
pub(crate) fn section(entity: &str, key: &Secret, may: &Capabilities) -> String {
    let mut text = keyring(entity, key);
    for (service, allowed) in may {
        let _ = writeln!(text, "\tcaps {service} = \"{allowed}\"");
    }
    text
}

/// Initial capabilities of an entity, by the kind of daemon.
pub(crate) fn allowed(entity: &str) -> Capabilities {
    capabilities(entity).iter().map(|(kind, may)| ((*kind).into(), (*may).into())).collect()
}

fn capabilities(entity: &str) -> &'static [(&'static str, &'static str)] {
    match entity {
        "mon." => &[("mon", "allow *")],
        "client.admin" => {
            &[("mon", "allow *"), ("mgr", "allow *"), ("osd", "allow *"), ("mds", "allow *")]
        }
        "client.bootstrap-osd" => &[("mon", MANAGES_OSDS)],
        vms if vms == "client.libvirt" || vms.starts_with(VM_ENTITIES) => {
            &[("mon", "profile rbd"), ("osd", "profile rbd"), ("mgr", "profile rbd")]
        }
        // Read access only, since nodes without Ceph daemons have this key, too. The rollout controller also sets
        // `noout` for the OSDs of a host that restarts, so that they are not copied.
        "client.trilith" => &[("mon", LOOKS), ("mgr", "allow r"), ("osd", "allow r")],
        mgr if mgr.starts_with("mgr.") => {
            &[("mon", "allow profile mgr"), ("osd", "allow *"), ("mds", "allow *")]
        }
        _ => &[],
    }
}
