//! Keeps pools from filling up: holds back rebuilds that cannot fit, and pauses VMs before Ceph stops their writes.
//!
//! Ceph marks an OSD out after ten minutes, and then copies its data without asking for room. The flag `noout` on that OSD
//! prevents it. Such an OSD is recorded before its flag is set, and forgotten after the flag is removed, so the flags of
//! operators are left alone.
//!
//! In a full pool, writes wait without an error, and guests time out. So VMs are suspended shortly before, and resumed when
//! there is room. A VM that a person resumes meanwhile keeps running, so that its files can be deleted.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use trilith_node::ceph::space::{Pressure, Room, Space, Writer};
use trilith_types::names::VmId;
use trilith_types::vms::{Disk, volumes};

use super::{Vm, disks};
use crate::records::format::{NEWEST, SECOND};
pub use crate::records::stored::vms::Measures;
use crate::records::stored::vms::running_start;
use crate::records::{Key, Snapshot, Transaction};

#[cfg(test)]
mod tests;

/// The problem of a VM that is paused here.
pub const PAUSED: &str = "it is paused because a pool of its disks is full, and continues when there is room: see `trilith pool list`";

/// The most VMs that one transaction changes.
const AT_ONCE: usize = 50;

/// The room in each pool, by its name.
pub type Rooms = BTreeMap<String, Room>;

/// The conclusions from one look at Ceph.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Finding {
    /// The room in the pools.
    pub rooms: Rooms,
    /// The OSDs that are down, and whose data would not fit on the others.
    unfit: BTreeSet<u64>,
    /// The OSDs with the flag `noout`.
    flagged: BTreeSet<u64>,
}

impl Finding {
    /// Judges the state of Ceph. Each OSD also counts alone: Ceph rebuilds nothing while a whole node is away, but would do
    /// so when that node returns without one of its disks.
    pub fn of(space: &Space) -> Self {
        let mut unfit = space.down();
        if space.shortage(&unfit).is_none() {
            unfit.retain(|osd| space.shortage(&[*osd].into()).is_some());
        }
        Self { rooms: space.rooms(), unfit, flagged: space.noout().clone() }
    }

    /// The commands that set and remove the flags of the recorded OSDs.
    pub fn commands(&self, measures: &Measures) -> Vec<Value> {
        let command = |osd: &u64| {
            let prefix = match (self.unfit.contains(osd), self.flagged.contains(osd)) {
                (true, false) => "osd set-group",
                (false, true) => "osd unset-group",
                (true, true) | (false, false) => return None,
            };
            Some(json!({ "prefix": prefix, "flags": "noout", "who": [format!("osd.{osd}")] }))
        };
        measures.held.iter().filter_map(command).collect()
    }

    /// Whether the next look should follow soon.
    pub fn is_urgent(&self, measures: &Measures) -> bool {
        let is_short = |room: &Room| room.spare == 0 && room.pressure < Pressure::Full;
        self.rooms.values().any(is_short)
            || !measures.paused.is_empty()
            || !self.unfit.is_subset(&self.flagged)
    }

    /// The next change of the records: first the measures, then the moves of disks that must end.
    pub fn next(&self, records: &Snapshot) -> Option<Transaction> {
        self.next_measures(records).or_else(|| {
            let vm = records.vms.values().find_map(|it| self.without_disk_move(&it.value))?;
            Some(records.put(&vm))
        })
    }

    /// The record of a VM whose disk move is given up, because the new pool is nearly full. QEMU does not ask for room while
    /// it copies. A move that only waited would keep its space, and still repeat each write of the guest.
    fn without_disk_move(&self, vm: &Vm) -> Option<Vm> {
        let work = vm.open_disk_work().filter(|it| it.is_revocable() && vm.format <= NEWEST)?;
        let pool = work.to.pool();
        let reason = self.rooms.get(pool)?.allowance(pool, Writer::Restore).err()?;
        Some(disks::abandoned(vm, &reason))
    }

    /// The next change of the measures, together with the records of the VMs that pause or continue.
    fn next_measures(&self, records: &Snapshot) -> Option<Transaction> {
        records.readable(&Key::space()).ok()?;
        let mut next = records.space.clone();
        next.held.retain(|osd| self.unfit.contains(osd) || self.flagged.contains(osd));
        next.held.extend(self.unfit.difference(&self.flagged));
        next.paused.retain(|id, start| {
            records.vm(id).and_then(|vm| running_start(&vm.value)) == Some(*start)
        });
        let vms = records.vms.values().map(|it| &it.value).filter(|vm| vm.format <= NEWEST);
        let followed = vms.filter_map(|vm| self.follow(vm, records, &mut next));
        let changes: Transaction = followed.take(AT_ONCE).map(|vm| records.put(&vm)).collect();
        (next != records.space).then(|| changes.and(records.put_at(&Key::space(), &next)))
    }

    /// The record of a VM that must pause or may continue. Notes that in the measures.
    fn follow(&self, vm: &Vm, records: &Snapshot, measures: &mut Measures) -> Option<Vm> {
        let start = running_start(vm)?;
        let pressure = rooms_of(&self.rooms, vm, records).map(|room| room.pressure).max()?;
        let suspended = match (pressure, measures.paused.contains_key(&vm.id)) {
            // With `Full`, QEMU would wait for its open writes, and block one of the few threads of libvirt until then.
            (Pressure::Critical, false) if !vm.control.suspended => {
                measures.paused.insert(vm.id.clone(), start);
                true
            }
            (Pressure::Low, true) => {
                measures.paused.remove(&vm.id);
                false
            }
            _ => return None,
        };
        let mut next = Vm { format: vm.format.max(SECOND), ..vm.clone() };
        next.control.suspended = suspended;
        Some(next)
    }

    /// The VMs whose schedules must take no snapshot now.
    pub fn without_snapshots(&self, records: &Snapshot) -> BTreeSet<VmId> {
        let vms = records.vms.values().map(|it| &it.value).filter(|vm| vm.spec.snapshots.is_some());
        let short = vms.filter(|vm| stops_snapshots(&self.rooms, vm, records));
        short.map(|vm| vm.id.clone()).collect()
    }
}

/// Whether the schedules and the replication of a VM must take no snapshot now.
pub fn stops_snapshots(rooms: &Rooms, vm: &Vm, records: &Snapshot) -> bool {
    rooms_of(rooms, vm, records).any(Room::stops_snapshots)
}

/// The room in the pools that a VM writes to. The metadata of all volumes is in the first pool.
pub fn rooms_of<'a>(
    rooms: &'a Rooms,
    vm: &'a Vm,
    records: &'a Snapshot,
) -> impl Iterator<Item = &'a Room> {
    let disks = vm.spec.disks.iter().chain(vm.open_disk_work().map(|work| &work.to));
    let attached = vm.attached.iter().filter_map(|it| records.volumes.get(it.name.as_str()));
    let pools = disks.map(Disk::pool).chain(attached.map(|it| it.value.pool.as_str()));
    let has_data = !vm.spec.disks.is_empty() || !vm.attached.is_empty();
    pools.chain(has_data.then_some(volumes::POOL)).filter_map(|pool| rooms.get(pool))
}
