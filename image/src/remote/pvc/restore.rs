//! `trilith pvc restore`: sends a backup folder of PVC to the cluster, with one round for each backup that it builds on.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use trilith_cluster::networks::api::NetworkList;
use trilith_endpoints as endpoints;
use trilith_pvc::backup::{Backup, FILES};
use trilith_pvc::domain::Domain;
use trilith_pvc::imports::{Import, ImportList, Round};
use trilith_pvc::names::Names;
use trilith_types::names::VmName;
use trilith_types::vms::Nic;
use uuid::Uuid;

use super::End;
use crate::exit::{self, Exit};
use crate::progress::Progress;
use crate::remote::api::Api;
use crate::remote::image::source::Upload;

/// Create a VM from a backup folder of PVC.
///
/// An incremental backup needs the folder of its full backup beside it.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Folder of one backup, such as /srv/backups/web1/ab20260301000000.
    folder: PathBuf,
    /// Restore a copy with this name, a new UUID and new Ethernet addresses.
    #[arg(long = "as", value_name = "NAME", value_parser = |it: &str| VmName::try_from(it.to_owned()))]
    name: Option<VmName>,
    /// Connect all NICs to this network; `none` leaves them out.
    #[arg(long, value_name = "NETWORK")]
    network: Option<String>,
    /// Restore the VM even if it has hardware that it cannot have here.
    #[arg(long)]
    other_hardware: bool,
    #[command(flatten)]
    end: End,
}

/// A backup with its folder.
type Folder = (PathBuf, Backup);

/// Runs `trilith pvc restore`.
pub(super) fn run(options: &Options) -> Result<Exit> {
    let newest = open(&options.folder)?;
    let chain = chain(newest.clone())?;
    options.end.output.reach.with(|api| {
        let (name, round) = options.describe(api, &newest.1)?;
        for (folder, backup) in &chain {
            for file in round.sources.iter().map(|source| folder.join(backup.file(source))) {
                File::open(&file).with_context(|| format!("cannot open {}", file.display()))?;
            }
        }
        let discard = format!("`trilith pvc discard {name}`");
        let ImportList { imports } = api.get(&endpoints::list_imports())?;
        ensure!(
            imports.iter().all(|it| it.name != name),
            "the cluster has a copy of {name} already: delete it with {discard}, or use `--as NAME`"
        );
        api.send(&endpoints::begin_import(&name).plan(), &round)?;
        round.spec.notes.lines().for_each(exit::note);
        send(api, &name, round, &chain).with_context(|| {
            format!("{name} is not restored; {discard} deletes the data that has arrived")
        })?;
        options.end.finish(api, &name)
    })
}

impl Options {
    fn describe(&self, api: &mut Api, backup: &Backup) -> Result<(VmName, Round)> {
        let mut domain = Domain::parse(&backup.vm()?.xml)?;
        if !self.other_hardware {
            domain
                .devices
                .check()
                .context("the OS may not start; --other-hardware restores it anyway")?;
        }
        if let Some(name) = &self.name {
            (domain.name, domain.id) =
                (name.to_string(), Some(Uuid::new_v4().to_string().try_into()?));
            domain.devices.cards.iter_mut().for_each(|card| card.mac = None);
        }
        let moved = self.network.as_ref().map(|to| (to, std::mem::take(&mut domain.devices.cards)));
        let NetworkList { networks, .. } = api.get(&endpoints::list_networks())?;
        let names = Names::new(&api.config()?.settings.pvc, networks.iter().map(|it| &it.network));
        let (name, mut round) = backup.vm()?.round(&domain, &backup.snapshot(), &names)?;
        if let Some((to, cards)) = moved.filter(|(to, _)| *to != "none") {
            round.spec.nics =
                cards.iter().map(|card| Nic { mac: card.mac, ..Nic::new(to) }).collect();
        }
        Ok((name, round))
    }
}

/// Reads the description of a backup that has not failed.
fn open(folder: &Path) -> Result<Folder> {
    let read = || -> Result<Folder> {
        let folder = folder.canonicalize()?;
        let file = FILES.iter().map(|name| folder.join(name)).find(|file| file.exists());
        let file = file.context(
            "it has no snapshot.json: name the folder of one backup, such as VM/SNAPSHOT",
        )?;
        let backup: Backup = serde_json::from_slice(&fs::read(file)?)?;
        backup.vm()?;
        Ok((folder, backup))
    };
    read().with_context(|| format!("cannot use the backup {}", folder.display()))
}

/// A backup and all that it builds on, the oldest first.
fn chain(newest: Folder) -> Result<Vec<Folder>> {
    let mut chain = vec![newest];
    while let Some((folder, Backup { incremental_parent: Some(name), .. })) = chain.first() {
        ensure!(!name.contains('/'), "{} names a backup that is not beside it", folder.display());
        let parent = open(&folder.with_file_name(name))
            .context("an incremental backup needs the one before it")?;
        ensure!(chain.iter().all(|it| it.0 != parent.0), "{} builds on itself", parent.0.display());
        chain.insert(0, parent);
    }
    Ok(chain)
}

fn send(api: &mut Api, name: &VmName, mut round: Round, chain: &[Folder]) -> Result<()> {
    let progress = Progress::start();
    for (folder, backup) in chain {
        round.snapshot = backup.snapshot();
        let import: Import = api.call(&endpoints::begin_import(&name), &round)?;
        for (disk, source) in round.sources.iter().enumerate() {
            let file = folder.join(backup.file(source));
            let write = endpoints::write_import(&import.name, &import.round_id, &(disk + 1));
            progress.step(&file.display().to_string());
            let sent = api.upload(&write, &[], || Upload::open(&file, progress));
            sent.with_context(|| format!("cannot restore {}", file.display()))?;
            api.run(&endpoints::seal_import(&import.name, &import.round_id, &(disk + 1)))?;
        }
        round.base = Some(backup.snapshot());
    }
    Ok(())
}
