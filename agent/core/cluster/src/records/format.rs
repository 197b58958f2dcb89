//! The formats of a VM's record.
//!
//! A release leaves records alone whose format it does not know, and drops unknown fields from the others. So a record
//! has the lowest format that can hold it, and gets a newer one only when all nodes know that format.
//!
//! | format | adds |
//! |---|---|
//! | 1 | |
//! | 2 | Secure Boot, CD, boot order, limits, notes, VMs on one node, requests to running VMs, clones, the trash, schedules of snapshots, fallbacks of moves, pools of disks |
//! | 3 | attached volumes, TPM, devices of the node, limit of CPU time. Nodes that know it also add CPUs and network cards to running VMs |
//! | 4 | the order of starts, VMs without high availability |
//! | 5 | the port at which a VM is ready |
//! | 6 | cards in networks of VMs, SSH keys |
//! | 7 | cards with virtual functions |
//! | 8 | replication, given Ethernet addresses. Nodes that know it also take and remove the snapshots of backups, and apply the domains, reservations and ACLs of networks |
//! | 9 | the time for a shutdown, VMs that are never throttled or frozen, the targets of migrations. Nodes that know it also report the delivery of a request to shut down, and the result of a freeze |
//! | 10 | VMs that restart in an upgrade. Nodes that know it also take part in the shutdown of the whole cluster |
//! | 11 | nothing. Nodes that know it share the jobs of backups, back up volumes and images, restore in place, salvage and prove |
//! | 12 | the choice of hardware, any Ethernet address, unfiltered ports, protection, released memory, generations, operations with single disks, temporary snapshots, clones of snapshots, ECDSA keys, changes of UEFI variables, gateways of shares |
//! | 13 | nothing. Nodes that know it accept the sign-ins of people |
//! | 14 | `confined`, which new VMs get once all nodes have kept such a release, rollbacks to snapshots with attached volumes, cards outside of load balancers. Nodes that know it ask before they roll volumes back. Tokens and people have an `origin`, and peers `inviters` and `boots`, which older releases skip, as they do the entry `counters/rights`. Backups of `_state` have `users` and `peers`, which they skip as well. A replica has this format only while it has `kept`, and the inventory of a target only while it has `kit_problem`. Readings of the UPS have `flaws` and `full_runtime`, which older releases skip too. Nodes that know it keep to the entry `cpus`, refuse VMs without KVM, and report `without_kvm`, `missing_features`, `deficit` and `findings` |
//! | 15 | several boot disks. Nodes that know it report `writes` for a VM that shuts down |
//! | 16 | revision 3 of the hardware. Nodes that know it keep the entry `space`, which older releases skip |

use std::collections::BTreeMap;

use trilith_types::names::{NodeId, NodeName, SshKey};
use trilith_types::vms::hardware::SECOND_REVISION;
use trilith_types::vms::{CARD_PREFIX, Disk, Nic, Spec, is_default};

use super::stored::vms::{NodeVms, Vm};
use crate::records::Table;

/// The newest format that this release knows.
pub const NEWEST: u16 = SIXTEENTH;
/// The format that adds the trash, among others.
pub const SECOND: u16 = 2;
/// The format that adds volumes.
pub const THIRD: u16 = 3;
/// The format that adds the order of starts.
const FOURTH: u16 = 4;
/// The format that adds the port at which a VM is ready.
const FIFTH: u16 = 5;
/// The format that adds the networks of VMs.
const SIXTH: u16 = 6;
/// The format that adds virtual functions.
const SEVENTH: u16 = 7;
/// The format of the nodes that know backups and replication.
const EIGHTH: u16 = 8;
/// The format that adds the time for a shutdown, among others.
pub const NINTH: u16 = 9;
/// The format that adds the restart in an upgrade.
const TENTH: u16 = 10;
/// The format that adds the choice of hardware, and operations with single disks.
pub const TWELFTH: u16 = 12;
/// The format of the nodes that know people and their sign-ins.
pub const THIRTEENTH: u16 = 13;
/// The first format of release 0.4.
pub const FOURTEENTH: u16 = 14;
/// The second format of release 0.4.
pub const FIFTEENTH: u16 = 15;
/// The format that adds revision 3 of the hardware.
pub const SIXTEENTH: u16 = 16;

/// The lowest format that can hold a record.
pub fn least(vm: &Vm) -> u16 {
    let second = [
        !is_default(&vm.control),
        vm.moving.as_ref().is_some_and(|moving| !is_default(&moving.fallback)),
        vm.origin.is_some(),
        vm.kept_until.is_some(),
    ];
    // A generation has a meaning only in a revision that needs this format anyway.
    let twelfth = [
        vm.stale_variables,
        vm.enrolls,
        vm.keys.iter().any(SshKey::is_ecdsa),
        vm.open_disk_work().is_some(),
        !vm.temporary.is_empty(),
        vm.origin.as_ref().is_some_and(|origin| origin.snapshot.is_some()),
    ];
    let own = highest(&[
        (FOURTEENTH, &[vm.rolls_back() && vm.snapshot.iter().any(|it| it.snapshot.has_volumes())]),
        (FOURTEENTH, &[vm.confined]),
        (TWELFTH, &twelfth),
        (NINTH, &[!is_default(&vm.targets)]),
        (EIGHTH, &[vm.replicated.is_some()]),
        (SIXTH, &[!vm.keys.is_empty()]),
        (THIRD, &[!vm.attached.is_empty()]),
        (SECOND, &second),
    ]);
    own.max(of_spec(&vm.spec))
}

/// The lowest format that can hold a description.
pub fn of_spec(spec: &Spec) -> u16 {
    let Spec {
        cpus: _,
        memory: _,
        disks,
        nics,
        firmware: _,
        labels: _,
        placement,
        secure_boot,
        tpm,
        devices,
        iso,
        boot,
        limits,
        snapshots,
        startup,
        ha,
        shutdown_timeout,
        throttle,
        freeze,
        upgrade_restart,
        hardware,
        protect,
        release_memory,
        share,
        notes,
    } = spec;
    let has_pools = disks.iter().any(|disk| disk.pool.is_some());
    let has_new_devices = disks.iter().any(is_new_disk) || nics.iter().any(is_new_card);
    highest(&[
        (SIXTEENTH, &[hardware.revision > SECOND_REVISION]),
        (FIFTEENTH, &[!hardware.more_boot_disks.is_empty()]),
        (FOURTEENTH, &[nics.iter().any(|nic| nic.no_balancer)]),
        (TWELFTH, &[!is_default(hardware), *protect, *release_memory, has_new_devices]),
        (TWELFTH, &[share.is_some()]),
        (TENTH, &[*upgrade_restart]),
        (NINTH, &[shutdown_timeout.is_some(), !throttle, !freeze]),
        (EIGHTH, &[nics.iter().any(|nic| nic.mac.is_some())]),
        (SEVENTH, &[spec.functions().next().is_some()]),
        (SIXTH, &[spec.has_ports()]),
        (FIFTH, &[startup.port.is_some()]),
        (FOURTH, &[!is_default(startup), !ha]),
        (THIRD, &[*tpm, !devices.is_empty(), limits.cpu > 0]),
        (SECOND, &[placement.together.is_some(), has_pools, *secure_boot, iso.is_some()]),
        (SECOND, &[!boot.is_empty(), !is_default(limits), snapshots.is_some(), !notes.is_empty()]),
    ])
}

/// The first of these formats for which a condition holds.
fn highest(formats: &[(u16, &[bool])]) -> u16 {
    formats.iter().find(|(_, needs)| needs.contains(&true)).map_or(FORMAT, |(format, _)| *format)
}

/// Whether a disk needs [`TWELFTH`].
fn is_new_disk(disk: &Disk) -> bool {
    *disk != Disk { image: disk.image.clone(), pool: disk.pool.clone(), ..Disk::new(disk.size) }
}

/// Whether a card needs [`TWELFTH`].
fn is_new_card(nic: &Nic) -> bool {
    let Nic {
        network: _,
        groups: _,
        addresses: _,
        sriov: _,
        mac,
        model,
        unfiltered,
        down,
        rate,
        no_balancer: _,
    } = nic;
    mac.is_some_and(|mac| mac.0[0] != CARD_PREFIX)
        || !is_default(model)
        || unfiltered.is_some()
        || *down
        || *rate > 0
}

/// The nodes of the cluster file whose last report is from a release that does not know this format.
pub fn behind<'a>(
    format: u16,
    names: &'a BTreeMap<NodeId, NodeName>,
    reports: &Table<NodeId, NodeVms>,
) -> Vec<&'a str> {
    // The entry of a node that has never reported has no boot.
    let is_old = |report: &NodeVms| !report.boot.is_empty() && report.format.max(FORMAT) < format;
    let old = names.iter().filter(|(id, _)| reports.get(id).is_some_and(is_old));
    old.map(|(_, name)| name.as_str()).collect()
}

/// The format of new records. That of a VM can be higher: see [`mod@format`].
pub const FORMAT: u16 = 1;
