//! Restores. A VM gets its record only after all of its data, so it never starts with a part of it.

use tokio::time::{Instant, sleep};
use trilith_core::cluster::backups::BackupId;
use trilith_core::cluster::backups::orders::Order;
use trilith_core::cluster::backups::restore::{Restore, SEED};
use trilith_core::cluster::vms::api::{SeedRequest, check};
use trilith_core::cluster::vms::storage::Command;
use trilith_core::cluster::vms::tasks::Goal;
use trilith_core::cluster::vms::volume::Volume;
use trilith_core::cluster::vms::{PURGED, Vm};
use trilith_core::types::vms::volumes;
use trilith_zookeeper::Change;

use super::put;
use super::run::{CLOSED, Run, Stop};
use crate::api::{Api, now};
use crate::call::Draft;
use crate::failure::Failure;
use crate::records::{Records, path};
use crate::routes::vms::create::choose;
use crate::{places, programs, seed};

/// Checks a restored VM like a new one, and chooses its node. It loses a CD that this cluster does not have.
pub(crate) fn placed(api: &Api, records: &Records, vm: &Vm) -> Result<Vm, Failure> {
    let (mut vm, copy) = (vm.clone(), "or restore a copy with `--as NAME`");
    let (name, mut others) = (&vm.name, records.vms.values().map(|it| &it.value));
    if let Some(other) = others.find(|it| it.name == *name || it.id == vm.id) {
        return Err(Failure::conflict(format!(
            "there is a VM {} already: delete it with `--purge`, {copy}",
            other.name
        )));
    }
    if records.trash.contains_key(&vm.id) {
        return Err(Failure::conflict(format!(
            "{name} is in the trash: run `trilith vm purge`, {copy}"
        )));
    }
    // A node never repeats the number of a start, and a VM with this ID may have run there. Each start takes a transaction.
    vm.place.starts = records.transaction.unsigned_abs();
    vm.spec.iso.take_if(|iso| !records.images.contains_key(iso));
    api.check(records, |known| check::new(&vm.spec, known))?;
    records.networks.clone().connect(&vm)?;
    vm.place.node =
        choose((&vm.spec, 1), &places::vms(records), records, api)?.pop().unwrap_or(vm.place.node);
    places::keep_reserve(api, records, std::slice::from_ref(&vm))?;
    Ok(vm)
}

/// Writes the data, and ends the job together with the new records. After a failure, nothing remains.
pub(super) async fn run(run: &Run, id: &BackupId, plan: &Restore) -> Result<(), Stop> {
    let records = run.call.records().map_err(Stop::Lost)?;
    if plan.vm.as_ref().is_some_and(|vm| records.vm(&vm.id).is_some()) {
        return Err(Stop::Failed(Failure::conflict("the VM exists already")));
    }
    let done = write(run, id, plan).await;
    if matches!(done, Ok(()) | Err(Stop::Lost(_))) {
        return done;
    }
    // The write of the job proves that no other node has finished it.
    let discard = |records: &Records| {
        let mut changes = edit(run, records, plan, |it| it.kept_until = Some(PURGED));
        changes.push(put(&run.call.api, records, &run.present(records)?));
        Ok(changes)
    };
    run.call.write(discard).await.map_err(Stop::Lost)?;
    let names = plan
        .parts
        .iter()
        .map(|it| it.volume.clone())
        .chain(plan.vm.iter().map(|vm| volumes::seed(&vm.id)));
    let commands: Vec<Command> = names.map(|volume| Command::Remove { volume }).collect();
    let end = Instant::now() + CLOSED;
    while let Err(error) = programs::volumes(&commands).await {
        if Instant::now() > end {
            return run
                .fail(&format!("its volumes remain: {error}"))
                .await
                .map_err(Stop::Lost)
                .and(done);
        }
        // Ceph does not report that a killed process has lost its volumes.
        sleep(super::PERIOD).await;
        run.update(|job| job.view.detail = "removing its volumes".into())
            .await
            .map_err(Stop::Lost)?;
    }
    done
}

async fn write(run: &Run, id: &BackupId, plan: &Restore) -> Result<(), Stop> {
    run.order::<()>("writing the disks", &Order::Restore(id.clone(), plan.parts.clone())).await?;
    write_seed(plan).await.map_err(Stop::Failed)?;
    run.check()?;
    let made = match &plan.vm {
        Some(vm) => run
            .call
            .change((&run.job.view.action, Goal::of(vm.power)), |it| draft(run, it, plan))
            .await
            .map(drop),
        None => run.call.write(|records| Ok(draft(run, records, plan)?.also)).await,
    };
    made.map_err(|error| match &error {
        Failure::Refused { status, .. } if status.is_client_error() => Stop::Failed(error),
        // ZooKeeper may have carried out a transaction that it has not confirmed.
        Failure::Refused { .. } | Failure::Elsewhere(_) => Stop::Lost(error),
    })
}

fn draft(run: &Run, records: &Records, plan: &Restore) -> Result<Draft, Failure> {
    let (api, mut job) = (&run.call.api, run.present(records)?);
    let mut also = edit(run, records, plan, |it| it.complete = true);
    if also.len() < plan.volumes.len() {
        return Err(Failure::conflict("one of its new volumes was deleted"));
    }
    job.is_cancelled = false;
    job.finish(now());
    let vm = plan.vm.as_ref().map(|vm| placed(api, records, vm)).transpose()?;
    also.extend([put(api, records, &job), places::chosen(api, records)]);
    also.extend(vm.iter().map(|vm| api.put(path("names", &vm.name), &vm.id, None)));
    Ok(Draft { vms: vm.into_iter().collect(), also })
}

/// Changes the records of those new volumes that are not deleted.
fn edit(run: &Run, records: &Records, plan: &Restore, edit: fn(&mut Volume)) -> Vec<Change> {
    let change = |new: &Volume| {
        let mut own = records.volumes.get(new.name.as_str()).filter(|it| it.value == *new)?.clone();
        edit(&mut own.value);
        Some(run.call.api.put(path("volumes", &new.name), &own.value, Some(own.version)))
    };
    plan.volumes.iter().filter_map(change).collect()
}

/// Gives a copy of a VM its own first settings.
pub(crate) async fn write_seed(plan: &Restore) -> Result<(), Failure> {
    let Some(vm) = plan.vm.as_ref().filter(|_| plan.parts.iter().all(|it| it.part != SEED)) else {
        return Ok(());
    };
    let request = SeedRequest { ssh_keys: vm.keys.clone(), ..SeedRequest::default() };
    let written = programs::volumes(&seed::commands(plan.vm.as_slice(), &request)?).await;
    written.map(drop).map_err(|error| Failure::internal(error.to_string()))
}
