//! Restores VMs, disks and whole clusters.

use anyhow::{Context as _, Result};
use clap::Args;
use trilith_cluster::backups::api::{RestoreBackup, RestoreDisk, RestoredState};
use trilith_cluster::backups::jobs::JobView;
use trilith_cluster::backups::{BackupId, STATE};
use trilith_endpoints as endpoints;
use trilith_types::names::{VmName, VolumeName};
use trilith_types::vms::Power;

use super::{Choice, Work, list};
use crate::exit::{self, Exit};
use crate::remote::api::{Api, time};
use crate::remote::apply::lost_keys;
use crate::remote::vm::copies::summarise;
use crate::remote::vm::switch_on;
use crate::terminal::agree;

/// Restore a VM with its disks and volumes, or volume/NAME, or image/NAME.
///
/// It returns with its name and its addresses, so it must not exist any more, unless you give --replace. With --as, it becomes a new VM, like a clone.
#[expect(clippy::struct_excessive_bools, reason = "flags of a command line")]
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    choice: Choice,
    /// Name for a copy.
    #[arg(long = "as", value_name = "NAME", value_parser = |it: &str| VmName::try_from(it.to_owned()))]
    copy: Option<VmName>,
    /// Replace the disks and the settings of the VM, which must be off. Its present disks and its snapshots stay in the trash for a week.
    #[arg(long, conflicts_with = "copy")]
    replace: bool,
    /// Do not ask before --replace.
    #[arg(long)]
    yes: bool,
    /// Restore all that is left of a damaged backup, and list the lost bytes.
    #[arg(long)]
    salvage: bool,
    /// Start it.
    #[arg(long)]
    start: bool,
    #[command(flatten)]
    changes: Changes,
    #[command(flatten)]
    work: Work,
}

/// Restore one disk of a VM as a new volume.
#[derive(Debug, Args)]
pub(crate) struct DiskOptions {
    #[command(flatten)]
    choice: Choice,
    /// Name of the new volume.
    #[arg(value_parser = |it: &str| VolumeName::try_from(it.to_owned()))]
    volume: VolumeName,
    /// Number of the disk, or name of a volume that the VM had.
    #[arg(long, default_value = "1")]
    disk: String,
    /// Pool for the volume [default: that of the disk]
    #[arg(long, value_name = "NAME")]
    pool: Option<String>,
    /// Restore all that is left of a damaged backup, and list the lost bytes.
    #[arg(long)]
    salvage: bool,
    #[command(flatten)]
    work: Work,
}

/// Restore a whole cluster: its networks, templates, people, peers, images, volumes and VMs.
///
/// Each VM that the cluster lacks returns from its newest intact backup. The command can run again. A new installation only reads the
/// target until `trilith backup take-over`.
#[derive(Debug, Args)]
pub(crate) struct RecoverOptions {
    /// Use the backup of _state from this time, and no later backups of VMs.
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// Start the VMs that were on.
    #[arg(long)]
    start: bool,
    #[command(flatten)]
    changes: Changes,
    #[command(flatten)]
    work: Work,
}

/// The options for a cluster that differs from that of the backup.
#[derive(Debug, Args)]
struct Changes {
    /// Pool for all disks [default: their former ones]
    #[arg(long, value_name = "NAME")]
    pool: Option<String>,
    /// Network for all NICs, or none [default: their former ones]
    #[arg(long, value_name = "NAME")]
    network: Option<String>,
    /// Leave out rules of placement and PCI devices.
    #[arg(long)]
    anywhere: bool,
}

impl Changes {
    fn of_object(&self, name: &str) -> RestoreBackup {
        let pool = self.pool.clone().filter(|_| name.starts_with("volume/"));
        RestoreBackup { pool, ..RestoreBackup::default() }
    }

    fn request(&self, name: Option<VmName>, start: bool) -> RestoreBackup {
        RestoreBackup {
            name,
            pool: self.pool.clone(),
            network: self.network.clone(),
            anywhere: self.anywhere,
            start,
            ..RestoreBackup::default()
        }
    }
}

pub(super) fn vm(
    Options { choice, copy, replace, yes, salvage, start, changes, work }: &Options,
) -> Result<Exit> {
    let mut request = RestoreBackup {
        replace: *replace,
        salvage: *salvage,
        ..changes.request(copy.clone(), *start)
    };
    // The name of a volume or an image has a slash.
    let is_vm = !choice.name.contains('/');
    let mut has_lost_keys = false;
    let exit = work.run(|api, target| {
        has_lost_keys = is_vm && lost_keys::file(api).is_some();
        // The VM must not boot before its keys are replaced.
        request.start &= !has_lost_keys || work.detach;
        let id = choice.among(&list(api, target, Some(&choice.name))?)?;
        if *replace && is_vm {
            let loss = format!(
                "{} returns to its state of {}: its disks, its volumes and all its settings. Its \
                 present disks and all its snapshots go to the trash for 7 days.",
                choice.name,
                time(id.created)
            );
            agree(*yes, &loss)?;
        }
        Ok(vec![begin(api, target, (&choice.name, &id), &request)?])
    })?;
    if has_lost_keys && exit == Exit::Ok && !work.detach {
        let name = copy.as_ref().map_or(choice.name.as_str(), VmName::as_str);
        work.place.output.reach.with(|api| {
            lost_keys::replace_in_restored(api, name)?;
            if *start {
                switch_on(api, name)?;
            }
            Ok(Exit::Ok)
        })?;
    } else if has_lost_keys {
        exit::note(lost_keys::REMINDER);
    }
    match (exit, copy) {
        (Exit::Ok, Some(copy)) if is_vm && !work.detach => {
            work.place.output.reach.with(|api| summarise(api, copy, &choice.name))
        }
        (exit, _) => Ok(exit),
    }
}

pub(super) fn disk(
    DiskOptions { choice, volume, disk, pool, salvage, work }: &DiskOptions,
) -> Result<Exit> {
    let disk = Some(RestoreDisk { from: disk.clone(), volume: volume.clone() });
    let request =
        RestoreBackup { disk, pool: pool.clone(), salvage: *salvage, ..RestoreBackup::default() };
    work.run(|api, target| {
        let id = choice.among(&list(api, target, Some(&choice.name))?)?;
        Ok(vec![begin(api, target, (&choice.name, &id), &request)?])
    })
}

fn begin(
    api: &mut Api,
    target: &str,
    (name, id): (&str, &BackupId),
    request: &RestoreBackup,
) -> Result<JobView> {
    let job = api.call(&endpoints::restore_backup(target, id), request)?;
    exit::note(&format!("restoring {name} from {}", time(id.created)));
    Ok(job)
}

pub(super) fn cluster(
    RecoverOptions { at, start, changes, work }: &RecoverOptions,
) -> Result<Exit> {
    let mut left = Vec::new();
    let mut reminder = None;
    let exit = work.run(|api, target| {
        reminder = lost_keys::file(api).map(|_| lost_keys::REMINDER);
        // The schedules are needed below, when records have been restored already.
        api.config()?;
        let state = Choice { name: STATE.into(), at: at.clone() }.among(&list(
            api,
            target,
            Some(STATE),
        )?)?;
        let ask = |api: &mut Api| -> Result<RestoredState> {
            api.call(&endpoints::restore_records(target, &state), &())
        };
        let RestoredState { records, missing, objects, .. } = ask(api)?;
        let result = if records {
            "are restored"
        } else {
            "are left out, because the cluster has VMs or networks"
        };
        exit::note(&format!(
            "the networks, templates, people and peers from {} {result}",
            time(state.created)
        ));
        let (mut jobs, until) = (Vec::new(), at.as_ref().map_or(u64::MAX, |_| state.created));
        let mut restore = |api: &mut Api, item: (&str, &str), request: &RestoreBackup| {
            let begun = newest(api, target, item, until, request).map(|job| jobs.extend(job));
            begun.map_err(|it| left.push(format!("{} is not restored: {it:#}", item.1))).is_ok()
        };
        for (series, name) in &objects {
            restore(api, (series, name), &changes.of_object(name));
        }
        let mut has_all = true;
        for vm in &missing {
            let request = changes.request(None, *start && vm.power == Power::On);
            has_all &= restore(api, (vm.id.as_str(), vm.name.as_str()), &request);
        }
        // A VM that is left may have a newer state of such a volume.
        for (series, name) in ask(api)?.attached.iter().filter(|_| has_all) {
            restore(api, (series, name), &changes.of_object(name));
        }
        Ok(jobs)
    })?;
    for line in left.iter().map(String::as_str).chain(reminder) {
        exit::note(line);
    }
    Ok(if left.is_empty() { exit } else { Exit::Failed })
}

/// Restores the newest intact backup of a series up to a time. Schedules with labels leave out all volumes and images, so with
/// only such schedules, one of those without any backup is no failure.
fn newest(
    api: &mut Api,
    target: &str,
    (series, name): (&str, &str),
    until: u64,
    request: &RestoreBackup,
) -> Result<Option<JobView>> {
    let all = list(api, target, Some(series))?;
    let mut schedules = api.config()?.settings.backups.schedules.values();
    let includes_all = schedules.any(|it| it.to.as_str() == target && it.labels.is_empty());
    if all.is_empty() && !includes_all && name.contains('/') {
        exit::note(&format!("{name} is not restored: it has no backup on this target"));
        return Ok(None);
    }
    let intact = all.iter().rfind(|it| it.problem.is_none() && it.id.created <= until);
    let id = &intact.context("it has no intact backup on this target")?.id;
    begin(api, target, (name, id), request).map(Some)
}
