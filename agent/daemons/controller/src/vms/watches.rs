//! Keeps work away from the volumes of a VM whose QEMU may not have its watches in Ceph back.
//!
//! The keepers call its node late for that time ([`watches`]), but that counts only from coordinators whose release knows
//! it. So this controller also remembers the nodes that it has missed.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use trilith_cluster::vms::decision::View;
use trilith_cluster::vms::snapshots;
use trilith_protocol::keeper::watches;
use trilith_types::names::VmId;

/// The longest wait.
const LONGEST: Duration = Duration::from_millis(watches::LONGEST);

/// The QEMUs that have been without contact lately, by their VMs and the numbers of their starts.
#[derive(Default)]
pub(super) struct Watches(BTreeMap<(VmId, u64), Silence>);

struct Silence {
    began: Instant,
    /// The time at which it is over and the watches are back.
    over: Instant,
}

impl Watches {
    /// Notes the VMs that are without contact now.
    pub(super) fn look(&mut self, view: &View) {
        let now = Instant::now();
        self.0.retain(|_, silence| now <= silence.over);
        // Without the keepers' reports, because their wait would be doubled.
        let is_alive = |id| view.nodes.get(&id).is_some_and(|node| node.alive);
        for vm in view
            .vms
            .values()
            .filter(|vm| !snapshots::has_contact(vm, is_alive, &[], view.witnesses))
        {
            self.note((vm.id.clone(), vm.place.starts), now);
        }
    }

    fn note(&mut self, qemu: (VmId, u64), now: Instant) {
        /// The time until a silence is noticed, with the time until the next look.
        const UNSEEN: Duration = Duration::from_secs(4);
        let silence = self.0.entry(qemu).or_insert(Silence { began: now, over: now });
        silence.over = now + LONGEST.min(2 * (now - silence.began + UNSEEN));
    }

    /// Whether the QEMU of this start of a VM may lack its watches.
    pub(super) fn may_lack(&self, vm: &VmId, start: u64) -> bool {
        self.0.contains_key(&(vm.clone(), start))
    }
}
