//! Describes changes of major versions: what happens, how long writes stop, and until when one can go back.

use std::collections::BTreeMap;

use trilith_lifecycle::release::Format;
use trilith_lifecycle::versions::Major;
use trilith_types::version::Version;

use super::command::in_use;
use super::{Service, coordinators, name, postgres};
use crate::rollout::View;

/// The data formats of a release, by component.
pub type Formats = BTreeMap<String, Format>;

/// A consequence of the upgrade to Ceph 20.
const OLD_KEYS: &str =
    "   then:     Ceph reports HEALTH_ERR until you run `trilith cluster replace-ceph-keys`\n";

/// Describes the upgrade of a service from one version to another.
pub fn service(view: &View, service: Service, (from, to): (Major, Major)) -> String {
    let title =
        format!("{service} {from} to {to}, by `trilith upgrade --major {}`", service.name());
    match service {
        Service::Ceph => {
            let names: Vec<String> = coordinators(view).map(|(id, _)| name(view, id)).collect();
            let steps = format!(
                "the monitors on {} restart one at a time, then the managers, then the OSDs of each node; \
                 at last require-osd-release is set",
                names.join(", ")
            );
            let writes =
                "pause for some seconds when the OSDs of a node stop, and when they return";
            section(&title, [&steps, writes, "none once the first monitor has restarted"])
                + if from < 20 { OLD_KEYS } else { "" }
        }
        Service::Postgresql => {
            let leader = postgres::leader(view).map(|id| format!(" (now {})", name(view, id)));
            let steps = format!(
                "the replicas stop, the leader{} converts a copy of its database with pg_upgrade, and the replicas \
                 copy the result",
                leader.unwrap_or_default()
            );
            let writes = "stop for up to a minute plus the time to copy the database on its disk; VMs are not affected";
            let back = "--back until you give --confirm; it loses the writes since the conversion";
            section(&title, [&steps, writes, back])
        }
    }
}

/// Describes the major versions that differ between the running release and the next one. Empty if there are none.
pub fn release(view: &View, running: &Formats, next: &Formats) -> String {
    let change = |component: &str| {
        let (from, to) = (&running.get(component)?.writes, &next.get(component)?.writes);
        (from != to).then(|| format!("{from} to {to}, with the rollout"))
    };
    let zookeeper = change("zookeeper").map(|change| {
        let steps = "each server restarts with its node, the leader last";
        let back = "only by the health check of a node, before that node has kept the release";
        section(
            &format!("ZooKeeper {change}"),
            [steps, "pause for some seconds during an election", back],
        )
    });
    let qemu = change("qemu").map(|change| {
        let steps = "running VMs move to upgraded nodes and keep their machine type; each gets the newest at its next start. \
                     If QEMU refuses a move, as 11.1.2 does from 10.0.13, the rollout stops until that VM is shut down";
        let back = "a VM must stop to get back to the older QEMU";
        section(&format!("QEMU {change}"), [steps, "pause for a moment at the end of each move", back])
    });
    let later = Service::ALL.into_iter().filter_map(|it| {
        let (from, format) = (in_use(view, it)?, next.get(it.name())?);
        if !format.reads.has(&Version::number(from.into())) {
            return Some(format!(
                "{it} {from} is not in the new release, so the nodes will refuse it: upgrade {it} first, in a release with both versions\n"
            ));
        }
        let to = format.writes.as_str().parse().ok().filter(|to| *to > from)?;
        Some(format!("after the rollout: {}", service(view, it, (from, to))))
    });
    zookeeper.into_iter().chain(qemu).chain(later).collect()
}

/// Describes the change from one release of Debian to another.
pub fn debian(from: Major, to: Major) -> String {
    let steps = "each node restarts with the new release; Ceph and PostgreSQL keep their versions";
    let back = "until Ceph or PostgreSQL is upgraded; on a node with a TPM, only until the next `trilith apply`";
    section(
        &format!("Debian {from} to {to}, with the rollout"),
        [steps, "pause for some seconds at each restart", back],
    )
}

fn section(title: &str, [steps, writes, back]: [&str; 3]) -> String {
    format!("{title}\n   steps:    {steps}\n   writes:   {writes}\n   way back: {back}\n")
}
