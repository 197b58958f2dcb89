//! Restores. A VM gets its record only after all of its data, so it never starts with a part of it.

use tokio::time::{Instant, sleep};
use trilith_core::cluster::backups::BackupId;
use trilith_core::cluster::backups::changes::restore::{complete, discard};
use trilith_core::cluster::backups::orders::Order;
use trilith_core::cluster::backups::restore::{Restore, SEED};
use trilith_core::cluster::records::Refusal;
use trilith_core::cluster::vms::api::SeedRequest;
use trilith_core::cluster::vms::storage::Command;
use trilith_core::cluster::vms::tasks::Goal;
use trilith_core::types::vms::volumes;

use super::run::{CLOSED, Run};
use crate::api::now;
use crate::records::Records;
use crate::work::{Stop, WorkError};
use crate::{programs, seed};

/// Writes the data, and ends the job together with the new records. After a failure, nothing remains.
pub(super) async fn run(run: &Run, id: &BackupId, plan: &Restore) -> Result<(), Stop> {
    let records = run.writer.records().map_err(Stop::lost)?;
    if plan.vm.as_ref().is_some_and(|vm| records.vm(&vm.id).is_some()) {
        return Err(Stop::failed(Refusal::conflict("the VM exists already")));
    }
    let done = write(run, id, plan).await;
    if matches!(done, Ok(()) | Err(Stop::Lost(_))) {
        return done;
    }
    let discarded =
        |records: &Records| discard(run.writer.api.cluster(records), &run.job.view.id, plan);
    run.writer.write(discarded).await.map_err(Stop::lost)?;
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
    run.order::<()>("writing the disks", &Order::Restore(id.clone(), plan.parts.clone())).await?;
    write_seed(plan).await.map_err(Stop::failed)?;
    run.check()?;
    let (writer, job) = (&run.writer, &run.job.view);
    let draft = |records: &Records| complete(writer.api.cluster(records), &job.id, plan, now());
    let made = match &plan.vm {
        Some(vm) => writer.change((&job.action, Goal::of(vm.power)), draft).await,
        None => writer.write(|records| Ok(draft(records)?.also)).await,
    };
    // ZooKeeper may have carried out a transaction that it has not confirmed.
    made.map_err(|it| if it.is_refusal() { Stop::Failed(it) } else { Stop::Lost(it) })
}

/// Gives a copy of a VM its own first settings.
pub(crate) async fn write_seed(plan: &Restore) -> Result<(), WorkError> {
    let Some(vm) = plan.vm.as_ref().filter(|_| plan.parts.iter().all(|it| it.part != SEED)) else {
        return Ok(());
    };
    let request = SeedRequest { ssh_keys: vm.keys.clone(), ..SeedRequest::default() };
    let written = programs::volumes(&seed::commands(plan.vm.as_slice(), &request)?).await;
    written.map(drop).map_err(|error| WorkError::failed(error.to_string()))
}
