//! Finds the QEMUs and their ports in the kernel. libvirt shows a frozen QEMU as running.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use trilith_node::vm_networks::names::{self, BRIDGED, SHARED};
use trilith_protocol::drain::STATE;
use trilith_types::names::MacAddr;
use trilith_types::vms::CARD_PREFIX;

use super::samples::{entries, read};

/// Whether each QEMU is stopped or frozen, by the ID of its VM. Reading a command line can wait for its process.
pub(super) fn qemus(root: &Path) -> BTreeMap<String, bool> {
    let qemu = |(_, folder): (String, PathBuf)| {
        let stat = Some(read(folder.join("stat"))).filter(|it| it.contains(" (qemu-system"))?;
        let line = read(folder.join("cmdline"));
        let id = line.split('\0').skip_while(|word| *word != "-uuid").nth(1)?;
        let groups = read(folder.join("cgroup"));
        let group = groups.lines().find_map(|line| line.strip_prefix("0::/"));
        let is_stopped = stat.rsplit_once(") ").is_some_and(|it| it.1.starts_with(['T', 't']));
        Some((
            id.to_owned(),
            is_stopped || group.is_some_and(|it| is_frozen(&root.join("sys/fs/cgroup").join(it))),
        ))
    };
    entries(root.join("proc")).into_iter().filter_map(qemu).collect()
}

/// Whether a control group is frozen, also by one above it.
pub(super) fn is_frozen(group: &Path) -> bool {
    read(group.join("cgroup.events")).lines().any(|line| line == "frozen 1")
}

/// The cards whose interface is up, and in a bridge or on the upstream link.
pub(super) fn ports(root: &Path) -> BTreeSet<MacAddr> {
    let port = |(name, link): (String, PathBuf)| {
        let mac = names::mac(&name).or_else(|| upstream(&name, &link))?;
        let is_connected = name.starts_with(SHARED) || link.join("master").exists();
        (is_connected && read(link.join("operstate")) != "down").then_some(mac)
    };
    entries(root.join("sys/class/net")).into_iter().filter_map(port).collect()
}

/// The card of an interface in the upstream network. libvirt gives a tap the card's address with another first byte, so
/// that byte is unknown, and reported as [`CARD_PREFIX`].
fn upstream(name: &str, link: &Path) -> Option<MacAddr> {
    if !name.starts_with(SHARED) && !name.starts_with(BRIDGED) {
        return None;
    }
    let MacAddr(mut bytes) = MacAddr::try_from(read(link.join("address"))).ok()?;
    if name.starts_with(BRIDGED) {
        bytes[0] = CARD_PREFIX;
    }
    Some(MacAddr(bytes))
}

/// When the drain program has last replaced its state file. Only root may read the file, but its folder shows the time.
pub(super) fn drain_reported(root: &Path) -> Option<i64> {
    let file = root.join(STATE.trim_start_matches('/'));
    Some(file.parent()?.metadata().ok()?.mtime())
}
