//! Exchanges the disks of a VM for restored ones ([`trilith_cluster::backups::changes::replace`]).

use trilith_cluster::backups::changes::replace::{self, Swap};
use trilith_cluster::backups::jobs::Purpose;
use trilith_cluster::backups::orders::Progress;
use trilith_cluster::backups::restore::Restore;
use trilith_cluster::records::Refusal;
use trilith_cluster::vms::Vm;
use trilith_cluster::vms::tasks::Goal;
use trilith_protocol::volumes::Command;
use trilith_types::vms::{Power, volumes};

use super::groups::PATIENCE;
use super::new_uuid;
use super::run::Run;
use crate::api::now;
use crate::programs;
use crate::records::Records;
use crate::work::{Stop, WorkError};

/// Stores the swap, once the present disks are at rest.
pub(super) async fn begin(run: &Run, vm: &Vm, plan: &Restore) -> Result<(), WorkError> {
    let (api, job) = (&run.writer.api, &run.job.view);
    let rests = |records: &Records| replace::present(records, vm).is_ok();
    api.records.wait(PATIENCE, |state| state.as_deref().is_ok_and(rests)).await;
    let version = |records: &Records| records.vms.get(&vm.id).map(|it| it.version);
    let before = version(&*run.writer.records()?);
    let listed = programs::volumes(&[Command::List { prefix: volumes::all(&vm.id) }]).await;
    let names: Vec<String> = listed
        .and_then(|mut it| Ok(serde_json::from_value(it.pop().unwrap_or_default())?))
        .map_err(|error| WorkError::failed(error.to_string()))?;
    let draft = |records: &Records| {
        if version(records) != before {
            return Err(Refusal::unavailable("the VM has changed while its disks were listed"));
        }
        replace::begin(api.cluster(records), (&job.id, plan), &names, (&new_uuid, now()))
    };
    run.writer.change((&job.action, Goal::of(Power::Off)), draft).await
}

/// Renames the volumes, and ends the job. A person can cancel that only if Ceph refuses it.
pub(super) async fn conclude(run: &Run, vm: &Vm) -> Result<(), Stop> {
    run.report("exchanging the disks", Progress::default()).await?;
    let job = run.writer.records().and_then(|it| run.present(&it)).map_err(Stop::lost)?;
    let Purpose::Replacement(Some(swap)) = &job.purpose else {
        return Err(Stop::lost(Refusal::unavailable("the records of this node are behind")));
    };
    if let Err(error) = run.while_own(async { Ok(rename(swap, vm).await) }).await? {
        let reason = format!("the disks are not all exchanged: {error}");
        run.report(&reason, Progress::default()).await?;
        let stop = if job.is_cancelled && matches!(error, programs::ProgramError::Refused(_)) {
            Stop::Failed
        } else {
            Stop::Lost
        };
        return Err(stop(WorkError::failed(reason)));
    }
    let complete =
        |it: &Records| replace::complete(run.writer.api.cluster(it), &job.view.id, now());
    run.write(complete).await.map_err(Stop::lost)
}

async fn rename(swap: &Swap, vm: &Vm) -> Result<(), programs::ProgramError> {
    for commands in swap.commands(&vm.id) {
        programs::volumes(&commands).await?;
    }
    Ok(())
}
