//! The rules for shares, beyond those for all VMs.

use std::collections::BTreeSet;

use ipnet::IpNet;
use trilith_config::secrets::Secret;
use trilith_types::architecture::Architecture;
use trilith_types::names::VmId;
use trilith_types::vms::hardware::Bus;
use trilith_types::vms::share::{ShareKind, ShareSpec};
use trilith_types::vms::{Disk, Firmware, Nic, Power, Spec, UPSTREAM, is_default};

use super::{ChangeShare, CreateShare, SERVING, ShareView, configuration, find, gateways};
use crate::records::{Refusal, Snapshot};
use crate::vms::api::{ChangeVm, CreateVms, Fault, SeedRequest};
use crate::vms::changes::gateways::{CHOOSE, LEAST, check_address};
use crate::vms::changes::{Cluster, Draft, edit, places};
use crate::vms::{Vm, Volumes, stops};

/// Seconds for the shutdown of a gateway. Its clients wait meanwhile.
const SHUTDOWN: u64 = 30;

/// The request for the gateway of a new share. `release`: that of all nodes, if they have the same.
pub fn gateway(
    records: &Snapshot,
    request: &CreateShare,
    (id, secret): (&VmId, &Secret),
    release: Option<String>,
) -> CreateVms {
    let CreateShare { kind, size, address, router, mtu, cpus, memory, .. } = *request;
    let (name, clients) = (request.name.clone(), lower(&request.clients));
    let share = ShareSpec { kind, name, address, router, mtu, clients, release, copy: false };
    let user_data = Some(configuration(id, &share, secret));
    let disk = |size, pool| Disk { bus: Bus::Virtio, pool, ..Disk::new(size) };
    let mut spec = Spec {
        // The second disk keeps reservations and locks.
        disks: vec![disk(size, request.pool.clone()), disk(LEAST, None)],
        nics: vec![Nic::new(request.network.as_deref().unwrap_or(UPSTREAM))],
        shutdown_timeout: Some(SHUTDOWN),
        share: Some(Box::new(share)),
        ..Spec::new(cpus.unwrap_or(2), memory.unwrap_or(2 << 30))
    };
    if Architecture::NATIVE == Architecture::Amd64 {
        spec.firmware = Firmware::Bios;
    }
    // After a failure, it gets room first and waits for no other class.
    spec.startup.class = 0;
    give_address(records, &mut spec, address);
    let (names, seed) =
        (vec![request.name.clone()], SeedRequest { user_data, ..SeedRequest::default() });
    CreateVms { names, spec, seed, power: Power::On, from: None, snapshot: None }
}

/// Names of initiators are compared in lower case (RFC 3722).
fn lower(clients: &BTreeSet<String>) -> BTreeSet<String> {
    clients.iter().map(|it| it.to_ascii_lowercase()).collect()
}

/// In a network with subnets, a port passes only its own addresses.
fn give_address(records: &Snapshot, spec: &mut Spec, address: IpNet) {
    let Some(nic) = spec.nics.first_mut() else { return };
    let mut networks = records.networks.networks.values();
    if networks.any(|it| it.name.as_str() == nic.network && !it.subnets.is_empty()) {
        nic.addresses = vec![address.addr()];
    }
}

/// The record of a gateway after a change.
pub fn changed(cluster: Cluster<'_>, name: &str, change: &ChangeShare) -> Result<Draft, Refusal> {
    let (vm, old) = find(cluster.records, name)?;
    edit::remains(vm)?;
    if change.new_secret && old.kind == ShareKind::Nfs {
        return Err(Refusal::Faults(vec![Fault::new("/new_secret", "NFS has no secret")]));
    }
    let address = change.address.unwrap_or(old.address);
    let mut vm = vm.clone();
    vm.spec.share = Some(Box::new(ShareSpec {
        address,
        router: change.router.unwrap_or(old.router),
        mtu: change.mtu.unwrap_or(old.mtu),
        clients: lower(change.clients.as_ref().unwrap_or(&old.clients)),
        copy: old.copy && change.address.is_none(),
        ..old.clone()
    }));
    let mut spec = vm.spec.clone();
    if let Some((disk, size)) = spec.disks.first_mut().zip(change.size) {
        disk.size = size;
    }
    if change.address.is_some() {
        give_address(cluster.records, &mut spec, address);
        check_address(cluster, &spec, Some(&vm.id), CHOOSE)?;
    }
    edit::changed(cluster, &vm, &ChangeVm { spec: Some(spec), ..ChangeVm::default() })
}

/// The next gateway that follows a release: it restarts, unless it is off. None does while one that has followed does not
/// serve, so a faulty release takes only one share down.
pub fn upgraded(cluster: Cluster<'_>, release: &str) -> Option<Draft> {
    let records = cluster.records;
    let serves = |vm: &Vm| ShareView::of(vm, cluster.nodes()).is_some_and(|it| it.state == SERVING);
    let should_run =
        |vm: &Vm| vm.power == Power::On || vm.history.stop.as_ref().is_some_and(|it| it.restart);
    let (new, mut old): (Vec<_>, Vec<_>) = gateways(records)
        .filter(|(vm, _)| vm.volumes != Volumes::Deleted)
        .partition(|(_, share)| share.release.as_deref() == Some(release));
    let is_down = new.into_iter().any(|(vm, share)| !share.copy && should_run(vm) && !serves(vm));
    if records.shutdown.is_some() || is_down {
        return None;
    }
    // A gateway with a fault of its own must not hold up the others.
    old.sort_by_key(|(vm, _)| !serves(vm));
    old.into_iter().find_map(|(vm, _)| {
        let mut next = if vm.is_off() {
            vm.clone()
        } else {
            can_restart(cluster, vm).then(|| stops::requested(vm, None, true))?
        };
        next.spec.share.as_mut()?.release = Some(release.to_owned());
        let mut vms = vec![vm.refuses(&next).is_none().then_some(next)?];
        cluster.replace(&mut vms).map(drop).ok()?;
        // Of two decisions at the same moment, only one can change the number of choices.
        Some(Draft { vms, also: places::chosen(records) })
    })
}

/// Whether a restart would disturb no other work, and its start would wait for no peer cluster.
fn can_restart(cluster: Cluster<'_>, vm: &Vm) -> bool {
    vm.power == Power::On
        && !vm.control.suspended
        && vm.volumes == Volumes::Ready
        && vm.open_move().is_none()
        && is_default(&vm.targets)
        && vm.open_disk_work().is_none()
        && vm.queued_snapshot().is_none()
        && vm.replicated.is_none()
        && cluster.records.alive.contains(&vm.place.node)
}
