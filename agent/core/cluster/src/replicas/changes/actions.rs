//! Moves, promotions and drills. `name` is the name or the ID by which the request has found the replica.

use trilith_protocol::volumes::snapshots::{REPLICA, Snapshot};

use super::copies::{check, isolated, promotion};
use super::{Author, Edit, peers};
use crate::backups::snapshots;
use crate::records::{self, Refusal};
use crate::replicas::api::{DemoteReplica, DrillReplica, PromoteReplica};
use crate::replicas::promotion::DRILL;
use crate::replicas::steps::awaits_permission;
use crate::replicas::{Copy, Replica, Role, Seal};
use crate::vms::Vm;
use crate::vms::changes::Cluster;
use crate::vms::changes::edit::resting;
use crate::vms::changes::snapshot::saved;

/// The usual seconds until the VM of a drill is deleted.
const KEEP: u32 = 3600;

/// A new seal with the present volumes of a VM, and the snapshot of the VM's group for it.
pub fn new_seal(
    records: &records::Snapshot,
    vm: &Vm,
    by: Author<'_>,
) -> Result<(Seal, Snapshot), Refusal> {
    let name = format!("{REPLICA}{}", (by.new_id)());
    let group = snapshots::new(vm, name.clone(), by.now)?;
    Ok((Seal::new(saved(vm.clone(), &group, records), name, by.now), group))
}

/// Cancels a move before its handover.
pub fn cancel_move(it: &mut Edit, name: &str) -> Result<(), Refusal> {
    it.replica.stage().ok_or_else(|| {
        Refusal::conflict(format!("{name} does not move, or is handed over already"))
    })?;
    it.both().map(|(replica, vm)| replica.give_up(vm, "the move was cancelled"))
}

/// Refuses a move to this cluster that is not permitted, or whose VM could not run here.
pub fn check_move(cluster: Cluster<'_>, by: Author<'_>, replica: &Replica) -> Result<(), Refusal> {
    let peer = &replica.peer;
    if !peers::find(cluster.records, peer.as_str())?.rules.moves {
        return Err(Refusal::conflict(format!(
            "it takes no moves: run `trilith peer set {peer} --moves allow` there"
        )));
    }
    if replica.seals.is_empty() {
        Ok(())
    } else {
        promotion(cluster, by, replica, &PromoteReplica::default()).map(drop)
    }
}

/// Makes this cluster the source, without the consent of the peer.
pub fn promote(
    cluster: Cluster<'_>,
    it: &mut Edit,
    name: &str,
    request: &PromoteReplica,
    by: Author<'_>,
) -> Result<(), Refusal> {
    match it.replica.role {
        Role::Standby | Role::Promoting(_) => promotion(cluster, by, &it.replica, request)
            .map(|copy| it.replica.promote(copy, false, by.now)),
        Role::Superseded { .. } | Role::HandingOver { .. }
            if *request
                == (PromoteReplica { stopped: request.stopped, ..PromoteReplica::default() }) =>
        {
            it.both().map(|(replica, vm)| replica.take_back(vm, !request.stopped, by.now))
        }
        Role::Superseded { .. } | Role::HandingOver { .. } => Err(Refusal::conflict(format!(
            "this cluster still has {name}, so its time, name and networks cannot be chosen"
        ))),
        Role::Source(_) | Role::Demoting | Role::Removing => Err(no_standby(name)),
    }
}

/// Permits the start of a VM that waits for the answer of its peer. The epoch stays, so a promotion in the peer still wins.
pub fn start(it: &mut Edit, name: &str) -> Result<(), Refusal> {
    let (_, vm) = it.both()?;
    let (waits, next) = (awaits_permission(vm), vm.place.starts + 1);
    let replicated = vm.replicated.as_mut().filter(|_| waits).ok_or_else(|| {
        Refusal::conflict(format!(
            "{name} does not wait for its peer: see `trilith vm show {name}`"
        ))
    })?;
    replicated.permitted = next;
    Ok(())
}

/// Plans the VM of a drill.
pub fn drill(
    cluster: Cluster<'_>,
    it: &mut Edit,
    name: &str,
    request: DrillReplica,
    by: Author<'_>,
) -> Result<(), Refusal> {
    let is_standby = it.replica.role == Role::Standby;
    let kept = it
        .replica
        .kept_seals()
        .rfind(|seal| request.at.map_or(!is_standby, |at| seal.created == at));
    let seal = match kept {
        Some(seal) if it.replica.role != Role::Removing => seal,
        _ if is_standby => it.replica.seal_at(request.at)?,
        _ => return Err(no_standby(name)),
    };
    if it.replica.is_cloning() {
        return Err(Refusal::conflict(format!(
            "a copy of {name} is being created: see `trilith replica show {name}`"
        )));
    }
    let copy = isolated(cluster, by, (&it.replica, seal), DRILL, true)?;
    check(cluster, &copy.plan)?;
    // The VM of an earlier drill is deleted or renamed.
    it.replica.copies.iter_mut().for_each(|it| it.until = Some(0));
    it.replica
        .copies
        .push(Copy { until: Some(by.now + u64::from(request.keep.unwrap_or(KEEP))), ..copy });
    Ok(())
}

/// Turns a superseded VM into the standby of its peer.
pub fn demote(
    cluster: Cluster<'_>,
    it: &mut Edit,
    name: &str,
    request: DemoteReplica,
    by: Author<'_>,
) -> Result<(), Refusal> {
    if !matches!(it.replica.role, Role::Superseded { .. }) {
        return Err(Refusal::conflict(format!(
            "{name} is not superseded: `trilith replica move` gives a VM to the peer"
        )));
    }
    let (replica, vm) = it.both()?;
    let (seal, _) =
        new_seal(cluster.records, &resting(cluster.records, vm.name.as_str())?.value, by)?;
    replica.demote(seal.clone(), by.new_store());
    if !request.discard {
        let copy = isolated(
            cluster,
            by,
            (replica, &seal),
            &format!("left-{}", replica.terms.epoch.saturating_sub(1)),
            false,
        )?;
        replica.copies.push(copy);
    }
    Ok(())
}

fn no_standby(name: &str) -> Refusal {
    Refusal::conflict(format!(
        "this cluster is not the standby of {name}: see `trilith replica list`"
    ))
}
