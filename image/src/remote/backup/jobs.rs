//! Follows and lists jobs.

use anyhow::{Context as _, Result};
use clap::Args;
use trilith_cluster::backups::jobs::JobView;
use trilith_cluster::vms::tasks::TaskState;
use trilith_endpoints as endpoints;
use trilith_types::names::{BackupName, size};

use super::Work;
use crate::exit::{self, Exit};
use crate::progress::Progress;
use crate::remote::api::{Api, time};
use crate::remote::poll::{Pace, poll_until};
use crate::remote::show::{self, Output, print};
use crate::remote::vm;

/// The options of a command for one job.
#[derive(Debug, Args)]
pub(crate) struct One {
    /// ID of the job.
    #[arg(value_parser = |id: &str| BackupName::try_from(id.to_owned()).map_err(|_| "`trilith backup jobs` lists the IDs"))]
    id: BackupName,
    #[command(flatten)]
    output: Output,
}

impl Work {
    /// Creates jobs on the target, and waits for them and for the VMs that they start.
    pub(super) fn run(
        &self,
        create: impl FnOnce(&mut Api, &str) -> Result<Vec<JobView>>,
    ) -> Result<Exit> {
        let json = self.place.output.json;
        self.place.with(|api, target| {
            let jobs = create(api, target)?;
            if self.detach {
                return print(&*jobs, json, table);
            }
            let names: Vec<_> = jobs.iter().filter_map(|job| job.starts.clone()).collect();
            match follow_all(api, jobs, json, TaskState::Done)? {
                Exit::Ok => {
                    names.iter().try_for_each(|name| vm::started(api, name)).map(|()| Exit::Ok)
                }
                failed => Ok(failed),
            }
        })
    }
}

pub(super) fn list(output: &Output) -> Result<Exit> {
    output.reach.with(|api| print(&*api.get(&endpoints::list_jobs())?.jobs, output.json, table))
}

pub(super) fn wait(One { id, output }: &One) -> Result<Exit> {
    output.reach.with(|api| {
        let job = api.get(&endpoints::get_job(id.as_str()))?;
        follow_all(api, vec![job], output.json, TaskState::Done)
    })
}

pub(super) fn cancel(One { id, output }: &One) -> Result<Exit> {
    output.reach.with(|api| {
        let job = api
            .run(&endpoints::cancel_job(id.as_str()))
            .and_then(|()| api.get(&endpoints::get_job(id.as_str())))?;
        follow_all(api, vec![job], output.json, TaskState::Cancelled)
    })
}

fn follow_all(
    api: &mut Api,
    mut jobs: Vec<JobView>,
    json: bool,
    wanted: TaskState,
) -> Result<Exit> {
    let progress = Progress::start();
    // They run in this order.
    jobs.sort_by_key(|job| (job.created, job.id.clone()));
    for job in &mut jobs {
        follow(api, job, progress).with_context(|| {
            format!("the job goes on: `trilith backup wait {}` shows it", job.id)
        })?;
    }
    print(&*jobs, json, rows)?;
    problems(&jobs).for_each(|line| exit::note(&line));
    Ok(if jobs.iter().all(|job| job.state == wanted) { Exit::Ok } else { Exit::Failed })
}

fn follow(api: &mut Api, job: &mut JobView, progress: Progress) -> Result<()> {
    let mut shown = String::new();
    let mut is_first = true;
    *job = poll_until(api, &endpoints::get_job(&job.id), Pace::Paused, job.clone(), |job| {
        let has_ended = job.finished.is_some();
        // The first state can be as old as the wait for the jobs before.
        if !has_ended && !is_first && detail(job) != shown {
            shown = detail(job);
            progress.step(&shown);
        }
        is_first = false;
        Ok(has_ended)
    })?;
    Ok(())
}

fn detail(JobView { detail, progress, added, finished, .. }: &JobView) -> String {
    match (progress.done, progress.total) {
        _ if finished.is_some() && *added > 0 => format!("{} added", size(*added)),
        (0, 0) => detail.clone(),
        (done, 0) => format!("{detail} ({})", size(done)),
        (done, total) => format!("{detail} ({} of {})", size(done), size(total)),
    }
}

fn problems(jobs: &[JobView]) -> impl Iterator<Item = String> {
    jobs.iter().flat_map(|job| {
        let more = (job.failures > job.problems.len())
            .then(|| format!("{} failures in all", job.failures));
        job.problems
            .iter()
            .cloned()
            .chain(more)
            .map(|it| format!("job {}: {}", job.id, it.replace(char::is_control, " ")))
    })
}

fn rows(jobs: &[JobView]) -> String {
    let row = |it: &JobView| {
        [
            it.id.clone(),
            time(it.created),
            it.target.to_string(),
            it.action.clone(),
            it.state.to_string(),
            detail(it),
        ]
    };
    show::list(
        ["job", "time", "target", "action", "state", "detail"],
        jobs.iter().map(row),
        "no jobs",
    )
}

fn table(jobs: &[JobView]) -> String {
    problems(jobs).fold(rows(jobs), |text, line| text + &line + "\n")
}
