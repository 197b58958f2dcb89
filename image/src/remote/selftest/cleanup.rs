//! Removes the objects of tests. It asks the cluster for them, so it also finds those of a request without an answer, and those
//! of a run that was killed.
//!
//! | object | proof that a test has created it |
//! |---|---|
//! | VM, with its disks and snapshots | its name and its label have the same ID of a run |
//! | backup | it is of such a VM, which therefore stays until its backups are gone |
//! | image | its name has the ID of a run, and its hash is that of the guest |

use anyhow::{Context as _, Result, ensure};
use hyper::Method;
use sha2::{Digest as _, Sha256};
use trilith_core::cluster::backups::api::{BackupList, JobList, path};
use trilith_core::cluster::backups::jobs::JobView;
use trilith_core::cluster::backups::{Backup, BackupId};
use trilith_core::cluster::selftest::guest;
use trilith_core::cluster::vms::api::{ImageList, ViewState, VmList, VmView};
use trilith_core::cluster::vms::tasks::TaskState;

use super::services::Target;
use super::{STEP, until};
use crate::build::hex;
use crate::remote::api::{Api, Refusal, is_missing};

/// Removes the objects of one run, or of all. After an error it continues with the others, and returns the first error.
pub(super) fn remove(api: &mut Api, targets: &[Target], run: Option<&str>) -> Result<()> {
    let is_meant = |found: Option<&str>| found.is_some() && (run.is_none() || found == run);
    let own = |api: &mut Api| -> Result<Vec<VmView>> {
        let VmList { mut vms } = api.get("/v1/vms")?;
        vms.retain(|vm| is_meant(guest::run_of(vm.name.as_str(), &vm.spec)));
        Ok(vms)
    };
    let mut results = Vec::new();
    // A restore that is still running would create a VM.
    for vm in own(api)? {
        results.push(settle(api, vm.name.as_str()));
    }
    for vm in own(api)? {
        let forgotten = forget(api, targets, &vm);
        results.push(
            forgotten
                .and_then(|()| delete(api, vm.name.as_str()))
                .with_context(|| format!("VM {}", vm.name)),
        );
    }
    let hash = hex(&Sha256::digest(guest::disk()));
    for image in api.get::<ImageList>("/v1/images")?.images {
        if is_meant(guest::run_in(image.name.as_str())) && image.sha256.to_string() == hash {
            let deleted = api.delete(&format!("/v1/images/{}", image.name));
            results.push(deleted.with_context(|| format!("image {}", image.name)));
        }
    }
    results.into_iter().collect()
}

/// The backups of a VM on a target, by its name or ID.
pub(super) fn backups(api: &mut Api, target: &str, vm: &str) -> Result<Vec<Backup>> {
    Ok(api.get::<BackupList>(&format!("/v1/targets/{target}/backups?name={vm}"))?.backups)
}

/// Deletes a VM for good if it exists, and waits until its disks are gone.
pub(super) fn delete(api: &mut Api, name: &str) -> Result<()> {
    let (path, mut refusal) = (format!("/v1/vms/{name}"), String::new());
    let gone = until(api, STEP, |api| {
        let deleted = match api.get::<VmView>(&path) {
            Err(error) if is_missing(&error) => return Ok(Some(())),
            Ok(vm) if vm.state == ViewState::Deleting => Ok(()),
            answer => answer.and_then(|_| api.delete(&path)),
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
    let JobList { mut jobs } = api.get("/v1/jobs")?;
    jobs.retain(|job| {
        job.action == action || job.starts.as_ref().is_some_and(|it| it.as_str() == copy)
    });
    Ok(jobs)
}

/// Waits for the end of a job; `None`: it still runs.
fn end(api: &mut Api, job: &JobView) -> Result<Option<JobView>> {
    let path = format!("/v1/jobs/{}", job.id);
    until(api, STEP, |api| Ok(Some(api.get::<JobView>(&path)?).filter(|it| it.finished.is_some())))
}

/// Cancels the open jobs of a VM, and waits for their end.
fn settle(api: &mut Api, name: &str) -> Result<()> {
    for job in jobs(api, name)?.iter().filter(|job| job.finished.is_none()) {
        // This is refused if the job has just ended.
        let cancelled = api.delete(&format!("/v1/jobs/{}", job.id));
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
            let job: JobView = api.change(&Method::DELETE, &path(name, id), &())?;
            let is_done = end(api, &job)?.is_some_and(|it| it.state == TaskState::Done);
            ensure!(is_done, "its backup on {name} is not deleted: see `trilith backup jobs`");
        }
    }
    Ok(())
}
