//! Restores. A VM gets its record only after all of its data, so it never starts with a part of it.

use tokio::time::{Instant, sleep};
use trilith_cluster::backups::BackupId;
use trilith_cluster::backups::changes::restore::{complete, discard};
use trilith_cluster::backups::jobs::Purpose;
use trilith_cluster::backups::orders::{Lost, Order};
use trilith_cluster::backups::restore::{Restore, SEED};
use trilith_cluster::records::Refusal;
use trilith_cluster::vms::api::SeedRequest;
use trilith_cluster::vms::tasks::Goal;
use trilith_protocol::volumes::Command;
use trilith_types::vms::volumes;

use super::run::{CLOSED, Run};
use super::{proof, replace};
use crate::api::now;
use crate::records::Records;
use crate::work::{Stop, WorkError};
use crate::{programs, seed};

/// Restores the data, puts it to its use, and ends the job.
pub(super) async fn run(run: &Run, id: &BackupId, plan: &Restore) -> Result<(), Stop> {
    let exists = run.writer.records().map_err(Stop::lost).map(|records| {
        plan.vm.as_ref().is_some_and(|vm| records.vm(&vm.id).is_some())
            || run.job.restores_image().is_some_and(|it| records.images.contains_key(&it.name))
    })?;
    match (&run.job.purpose, &plan.vm) {
        (Purpose::Replacement(swap), Some(vm)) => {
            if swap.is_none() {
                create(run, id, plan).await?;
            }
            replace::conclude(run, vm).await
        }
        (Purpose::Proof(_), Some(vm)) => {
            if !exists && !run.job.is_proved {
                create(run, id, plan).await?;
            }
            proof::conclude(run, vm, plan).await
        }
        _ if exists => Err(Stop::failed(Refusal::conflict("it exists already"))),
        _ => create(run, id, plan).await,
    }
}

/// Writes the data, and then the new records. After a failure, nothing remains.
async fn create(run: &Run, id: &BackupId, plan: &Restore) -> Result<(), Stop> {
    let done = Box::pin(write(run, id, plan)).await;
    if matches!(done, Ok(()) | Err(Stop::Lost(_))) {
        return done;
    }
    let discarded =
        |records: &Records| discard(run.writer.api.cluster(records), &run.job.view.id, plan);
    run.writer.write(discarded).await.map_err(Stop::lost)?;
    let names = plan.parts.iter().map(|it| it.volume.clone()).chain(
        plan.vm
            .iter()
            .filter(|_| run.job.purpose != Purpose::Replacement(None))
            .map(|vm| volumes::seed(&vm.id)),
    );
    let commands: Vec<Command> = names.map(|volume| Command::Remove { volume }).collect();
    let end = Instant::now() + CLOSED;
    while let Err(error) = programs::volumes(&commands).await {
        if Instant::now() > end {
            return run
                .fail(&format!("its volumes remain: {error}"))
                .await
                .map_err(Stop::lost)
                .and(done);
        }
        // Ceph does not report that a killed process has lost its volumes.
        sleep(super::PERIOD).await;
        run.update(|job| job.view.detail = "removing its volumes".into())
            .await
            .map_err(Stop::lost)?;
    }
    done
}

async fn write(run: &Run, id: &BackupId, plan: &Restore) -> Result<(), Stop> {
    let (detail, parts) = ("writing the disks", plan.parts.clone());
    // An earlier image with this name may have left its snapshot.
    change_image(run, |volume| Command::Remove { volume }).await?;
    if run.job.salvages {
        let lost: Lost = run.order(detail, &Order::Salvage(id.clone(), parts)).await?;
        run.update(|job| job.lose(&lost)).await.map_err(Stop::lost)?;
    } else {
        run.order::<()>(detail, &Order::Restore(id.clone(), parts)).await?;
    }
    change_image(run, |volume| Command::Snapshot { volume }).await?;
    write_seed(plan).await.map_err(Stop::failed)?;
    if let Some(vm) = plan.vm.as_ref().filter(|_| run.job.is_proof()) {
        proof::mark(run, vm, plan).await?;
    }
    run.check()?;
    let (writer, job) = (&run.writer, &run.job.view);
    let draft = |records: &Records| complete(writer.api.cluster(records), &job.id, plan, now());
    let made = match &plan.vm {
        Some(vm) if run.job.purpose == Purpose::Replacement(None) => {
            replace::begin(run, vm, plan).await
        }
        Some(vm) => writer.change((&job.action, Goal::of(vm.power)), draft).await,
        None => writer.write(|records| Ok(draft(records)?.also)).await,
    };
    // ZooKeeper may have carried out a transaction that it has not confirmed.
    made.map_err(|it| if it.is_refusal() { Stop::Failed(it) } else { Stop::Lost(it) })
}

/// Carries out a command for the image that a job restores, if there is one. A killed process may still have it open.
async fn change_image(run: &Run, command: fn(String) -> Command) -> Result<(), Stop> {
    let Some(image) = run.job.restores_image() else { return Ok(()) };
    let end = Instant::now() + CLOSED;
    let commands = [command(volumes::image(&image.name))];
    while let Err(error) = run.while_own(async { Ok(programs::volumes(&commands).await) }).await? {
        if Instant::now() > end {
            return Err(Stop::Failed(WorkError::failed(error.to_string())));
        }
        run.pause(super::PERIOD).await;
        run.check()?;
    }
    Ok(())
}

/// Gives a copy of a VM its own first settings.
pub(crate) async fn write_seed(plan: &Restore) -> Result<(), WorkError> {
    let Some(vm) = plan.vm.as_ref().filter(|_| plan.parts.iter().all(|it| it.part != SEED)) else {
        return Ok(());
    };
    let request = SeedRequest { ssh_keys: vm.keys.clone(), ..SeedRequest::default() };
    let written = programs::volumes(&seed::commands(plan.vm.as_slice(), &request, true)?).await;
    written.map(drop).map_err(|error| WorkError::failed(error.to_string()))
}
