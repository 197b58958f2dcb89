//! `trilith volume delete` and `undelete`: the trash for volumes.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use trilith_cluster::usage::Usage;
use trilith_cluster::vms::api::TrashVm;
use trilith_cluster::vms::volume::{VolumeList, VolumeView};
use trilith_endpoints as endpoints;
use trilith_types::names::{Period, VolumeName};

use super::list;
use crate::exit::{self, Exit};
use crate::progress::Progress;
use crate::remote::api::Api;
use crate::remote::show::{Output, print};
use crate::remote::token::period;
use crate::remote::vm::names;
use crate::terminal::confirmed;

/// The time between two questions whether the volumes are removed.
const AGAIN: Duration = Duration::from_millis(500);

/// Delete volumes that no VM has.
///
/// They stay in the trash for a time, under their names. `trilith volume undelete`
/// restores them.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Names of the volumes; `data{1..3}` and `data{a,b}` stand for several.
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// Time for which the volumes stay in the trash.
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = period)]
    keep: Period,
    /// Remove the volumes at once and for good, also from the trash.
    #[arg(long, conflicts_with = "keep")]
    purge: bool,
    /// Do not ask for a confirmation of --purge.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    output: Output,
}

/// Runs `trilith volume delete`.
pub(super) fn run(Options { names, keep, purge, yes, output }: &Options) -> Result<Exit> {
    let keep =
        u32::try_from(keep.as_duration().as_secs()).context("the time of --keep is too long")?;
    let names: Vec<VolumeName> = match names::expand(names) {
        Ok(names) => names,
        Err(reason) => return Ok(exit::usage(&reason)),
    };
    let all = |api: &mut Api, is_plan: bool| -> Result<Vec<VolumeView>> {
        let one = |name: &VolumeName| {
            if *purge {
                api.call(&endpoints::delete_volume(name).plan_if(is_plan), &())
            } else {
                api.call(&endpoints::trash_volume(name).plan_if(is_plan), &TrashVm { keep })
            }
        };
        names.iter().map(one).collect()
    };
    output.reach.with(|api| {
        // If the API refuses one of them, none is deleted.
        all(api, true)?;
        let question = format!("The data of {} will be lost for good.", super::joined(&names));
        if *purge && !yes && !confirmed(&question)? {
            exit::note("nothing is deleted");
            return Ok(Exit::Failed);
        }
        let deleted = all(api, false)?;
        if *purge {
            wait(api, &deleted)?;
        }
        print(deleted.as_slice(), output.json, |all| {
            if *purge { String::new() } else { list(all, &Usage::default()) }
        })
    })
}

/// Waits until volumes are removed.
fn wait(api: &mut Api, deleted: &[VolumeView]) -> Result<()> {
    let (progress, mut left) = (Progress::start(), deleted.to_vec());
    while !left.is_empty() {
        sleep(AGAIN);
        let VolumeList { volumes } = api.get(&endpoints::list_volumes())?;
        let now = |old: &VolumeView| volumes.iter().find(|it| it.id == old.id);
        for gone in left.extract_if(.., |old| now(old).is_none()) {
            progress.step(&format!("{} is removed", gone.name));
        }
        if let Some((name, problem)) =
            left.iter().find_map(|old| Some((&old.name, now(old)?.problem.as_ref()?)))
        {
            bail!("{name} is not removed yet, and the cluster tries again: {problem}");
        }
    }
    Ok(())
}

/// Takes a volume out of the trash.
pub(super) fn restore(api: &mut Api, name: &VolumeName) -> Result<()> {
    api.call(&endpoints::restore_volume(name), &()).map(drop)
}
