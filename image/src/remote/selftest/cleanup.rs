//! Removes the objects of tests. It asks the cluster for them, so it also finds those of a request without an answer, and those
//! of a run that was killed. Nothing proves that another run is over, so its objects are removed only on request.
//!
//! | object | proof that a test has created it |
//! |---|---|
//! | VM, with its disks and snapshots | its name and its label have the same ID of a run |
//! | backup | it is of such a VM, which therefore stays until its backups are gone |
//! | image | its name has the ID of a run, and its hash is that of the guest |

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::backups::api::JobList;
use trilith_cluster::backups::jobs::JobView;
use trilith_cluster::backups::{Backup, BackupId};
use trilith_cluster::selftest::{Check, Fault, Line, Outcome, Reason, guest};
use trilith_cluster::vms::Image;
use trilith_cluster::vms::api::{ImageList, ViewState, VmPage, VmView};
use trilith_cluster::vms::tasks::TaskState;
use trilith_endpoints as endpoints;
use trilith_types::names::sha256_hex;

use super::patience::Subject;
use super::report::Report;
use super::services::Target;
use super::{STEP, until};
use crate::remote::api::{Api, Refusal, is_missing};

/// Removes the objects of one run, or of all, and adds the lines for that.
pub(super) fn finish(api: &mut Api, report: &mut Report, targets: &[Target], run: Option<&str>) {
    report.step("removing the objects of the test");
    let (outcome, detail) = match remove(api, targets, run) {
        Ok(()) => (Outcome::Passed, String::new()),
        Err(error) => (Outcome::Failed(Fault::Remains), format!("{error:#}")),
    };
    report.explain(Line::new(Check::Cleanup, outcome), &detail);
    let is_foreign = |found: &str| run.is_some_and(|own| own != found);
    if vms(api, is_foreign).is_ok_and(|it| !it.is_empty())
        || images(api, is_foreign).is_ok_and(|it| !it.is_empty())
    {
        report.skip(Check::Cleanup, Reason::SecondRun);
    }
}

/// The VMs of the runs with certain IDs.
fn vms(api: &mut Api, is_meant: impl Fn(&str) -> bool) -> Result<Vec<VmView>> {
    let VmPage { mut vms, .. } = api.get(&endpoints::list_vms())?;
    vms.retain(|vm| guest::run_of(vm.name.as_str(), &vm.spec).is_some_and(&is_meant));
    Ok(vms)
}

/// Their images.
fn images(api: &mut Api, is_meant: impl Fn(&str) -> bool) -> Result<Vec<Image>> {
    let ImageList { mut images, .. } = api.get(&endpoints::list_images())?;
    let hash = sha256_hex(&guest::disk());
    images.retain(|it| {
        guest::run_in(it.name.as_str()).is_some_and(&is_meant) && it.sha256.to_string() == hash
    });
    Ok(images)
}

/// After an error it continues with the other objects, and returns the first error.
fn remove(api: &mut Api, targets: &[Target], run: Option<&str>) -> Result<()> {
    let is_meant = |found: &str| run.is_none_or(|own| own == found);
    let mut results = Vec::new();
    // A restore that is still running would create a VM.
    for vm in vms(api, is_meant)? {
        results.push(settle(api, vm.name.as_str()));
    }
    for vm in vms(api, is_meant)? {
        let forgotten = forget(api, targets, &vm);
        results.push(
            forgotten
                .and_then(|()| delete(api, vm.name.as_str()))
                .with_context(|| format!("VM {}", vm.name)),
        );
    }
    for image in images(api, is_meant)? {
        let deleted = api.run(&endpoints::delete_image(&image.name));
        results.push(deleted.with_context(|| format!("image {}", image.name)));
    }
    results.into_iter().collect()
}

/// The backups of a VM on a target, by its name or ID.
pub(super) fn backups(api: &mut Api, target: &str, vm: &str) -> Result<Vec<Backup>> {
    Ok(api.get(&endpoints::list_backups(&target).query("name", &vm))?.backups)
}

/// Deletes a VM for good if it exists, and waits until its disks are gone.
pub(super) fn delete(api: &mut Api, name: &str) -> Result<()> {
    let mut refusal = String::new();
    let gone = until(api, STEP, Subject::Vm(name), |api| {
        let deleted = match api.get(&endpoints::get_vm(name)) {
            Err(error) if is_missing(&error) => return Ok(Some(())),
            Ok(vm) if vm.state == ViewState::Deleting => Ok(()),
            answer => answer.and_then(|_| api.run(&endpoints::delete_vm(name))),
        };
        match deleted {
            // The VM may be in the middle of a move or a rollback.
            Err(error) if error.is::<Refusal>() => refusal = format!(": {error}"),
            deleted => deleted?,
        }
        Ok(None)
    })?;
    gone.with_context(|| format!("it is not deleted in time{refusal}"))
}

/// The jobs that back up a VM, and those that restore its copy. A cluster without targets has none.
fn jobs(api: &mut Api, name: &str) -> Result<Vec<JobView>> {
    let (action, copy) = (format!("back up {name}"), format!("{name}{}", guest::COPY));
    let JobList { mut jobs } = api.get(&endpoints::list_jobs())?;
    jobs.retain(|job| {
        job.action == action || job.starts.as_ref().is_some_and(|it| it.as_str() == copy)
    });
    Ok(jobs)
}

/// Waits for the end of a job; `None`: it still runs.
fn end(api: &mut Api, job: &JobView) -> Result<Option<JobView>> {
    until(api, STEP, Subject::Job(job), |api| {
        Ok(Some(api.get(&endpoints::get_job(&job.id))?).filter(|it| it.finished.is_some()))
    })
}

/// Cancels the open jobs of a VM, and waits for their end.
fn settle(api: &mut Api, name: &str) -> Result<()> {
    for job in jobs(api, name)?.iter().filter(|job| job.finished.is_none()) {
        // This is refused if the job has just ended.
        let cancelled = api.run(&endpoints::cancel_job(&job.id));
        if end(api, job)?.is_none() {
            cancelled?;
            anyhow::bail!("job {} does not end", job.id);
        }
    }
    Ok(())
}

/// Deletes the backups of a VM on all targets, and the data of those that are incomplete.
fn forget(api: &mut Api, targets: &[Target], vm: &VmView) -> Result<()> {
    let (jobs, series) = (jobs(api, vm.name.as_str())?, vm.id.to_string());
    for Target { name, obstacle, .. } in targets {
        let begun = jobs.iter().find(|job| job.target.as_str() == name.as_str());
        if obstacle.is_some() && begun.is_none() {
            continue;
        }
        let mut ids: Vec<BackupId> =
            backups(api, name, &series)?.into_iter().map(|it| it.id).collect();
        ids.retain(|id| id.series == series);
        // The deletion of a backup that does not exist still removes the data with its number.
        let unlisted = begun.filter(|_| ids.is_empty());
        ids.extend(unlisted.map(|job| BackupId {
            series: series.clone(),
            number: 1,
            created: job.created,
            job: job.id.clone(),
        }));
        for id in &ids {
            let job: JobView = api.call(&endpoints::delete_backup(name, id), &())?;
            let is_done = end(api, &job)?.is_some_and(|it| it.state == TaskState::Done);
            ensure!(is_done, "its backup on {name} is not deleted: see `trilith backup jobs`");
        }
    }
    Ok(())
}
