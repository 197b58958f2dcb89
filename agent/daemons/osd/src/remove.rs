//! Carries out the removals of disks, as [`decide`] plans them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use trilith_core::node::ceph::osds::activation::Known;
use trilith_core::node::ceph::osds::crashes::{DOWN, MEMORY};
use trilith_core::node::ceph::osds::records::{EXTENSION, Identity, RECORDS};
use trilith_core::node::ceph::osds::removal::{
    Action, Facts, Need, PROGRESS, Removal, Stage, decide,
};
use trilith_core::node::ceph::osds::{FOLDER, PREFIX, UNITS};
use trilith_core::node::ceph::pools::Step;
use trilith_disks::block::Device;
use trilith_disks::exec;

use crate::{ceph, delete, encryption, folder, partitions, publish};

/// The time between two steps. OSDs report their placement groups every 5 s, so each step sees the effect of the last.
const PAUSE: Duration = Duration::from_secs(8);

/// Works until no removal is left. A failed step is reported and tried again.
pub(crate) fn run() -> Result<()> {
    fs::create_dir_all(FOLDER)?;
    let mut last_up = BTreeMap::new();
    loop {
        let names = fs::read_dir(RECORDS)?
            .flatten()
            .filter_map(|entry| entry.file_name().into_string().ok());
        let open =
            names.filter_map(|name| Some((Stage::of(&name)?, name.rsplit_once('.')?.0.to_owned())));
        let open: Vec<_> = open.filter(|(stage, _)| *stage != Stage::Removed).collect();
        if open.is_empty() {
            return Ok(());
        }
        last_up.retain(|id, _| open.iter().any(|(_, it)| it == id));
        for (stage, id) in open {
            let progress = Path::new(FOLDER).join(format!("{PROGRESS}{id}"));
            match step(stage, &id, last_up.entry(id.clone()).or_insert_with(Instant::now)) {
                Ok(Action::Wait(reason)) => publish(&progress, reason)?,
                Ok(action) => {
                    eprintln!("{id}: step {action:?} is done");
                    delete(&progress)?;
                }
                Err(error) => publish(&progress, &format!("{error:#}"))?,
            }
        }
        #[expect(clippy::disallowed_methods, reason = "Ceph has no event for copied data")]
        // See `PAUSE`.
        std::thread::sleep(PAUSE);
    }
}

/// Carries out the next step of a removal. `last_up`: when one of its OSDs was last seen running.
fn step(stage: Stage, id: &str, last_up: &mut Instant) -> Result<Action> {
    let file = Path::new(RECORDS).join(stage.file(id));
    let removal: Removal = serde_yaml::from_str(&fs::read_to_string(&file)?)
        .with_context(|| format!("cannot parse {}", file.display()))?;
    let (map, mut osds) = (ceph::map()?, Vec::new());
    for osd in removal.osds(map.clone()) {
        // A missing disk may work in another node.
        osds.extend((!ceph::is_elsewhere(&osd)?).then_some(osd));
    }
    if osds.iter().any(|osd| osd.is_up) {
        *last_up = Instant::now();
    }
    let folders = folders(&removal, &osds);
    let has_unit = present(&removal.record.disk).is_some_and(|Device { name, .. }| {
        Path::new(FOLDER).join(format!("{PREFIX}{name}")).exists()
            || Path::new(UNITS).join(name).exists()
    });
    let need = if osds.is_empty() { Need::Nothing } else { ceph::need(&osds)? };
    let facts = Facts {
        osds,
        need,
        down_for: last_up.elapsed(),
        is_active: has_unit || !folders.is_empty(),
    };
    let action = decide(stage, &removal, &facts);
    let mut osds = facts.osds.chunks(1);
    match action {
        Action::Wait(_) => {}
        Action::Out => drop(ceph::ask(&ceph::on_all("osd out", &facts.osds))?),
        Action::Return => {
            osds.try_for_each(|osd| ceph::ask(&ceph::on_all("osd in", osd)).map(drop))?;
            delete(&file)?;
        }
        Action::Advance => fs::rename(&file, file.with_file_name(Stage::Purging.file(id)))?,
        Action::Stop => folders.into_iter().try_for_each(stop)?,
        Action::Purge => facts
            .osds
            .iter()
            .try_for_each(|osd| ceph::ask(&Step::Forget(osd.number.into()).command()).map(drop))?,
        Action::Finish => finish(&removal, &file, &map)?,
    }
    File::open(RECORDS)?.sync_all()?;
    Ok(action)
}

fn present(disk: &Identity) -> Option<Device> {
    Device::at(&Path::new("/dev/disk/by-id").join(&disk.id)).ok().filter(|it| it.about().size > 0)
}

/// The numbers of the removal's OSDs that have a data folder. Another OSD may have got the number of a purged one.
fn folders(Removal { record, .. }: &Removal, osds: &[Known]) -> Vec<u32> {
    let mut numbers = record.osds.clone();
    numbers.extend(osds.iter().map(|osd| osd.number));
    let is_own =
        |uuid: String| record.uuids.contains(&uuid) || osds.iter().any(|osd| osd.uuid == uuid);
    numbers.into_iter().filter(|number| folder::uuid(*number).is_some_and(is_own)).collect()
}

fn stop(number: u32) -> Result<()> {
    folder::remove(number)?;
    [DOWN, MEMORY]
        .iter()
        .try_for_each(|prefix| delete(&Path::new(FOLDER).join(format!("{prefix}{number}"))))
}

fn finish(Removal { record, reuse, .. }: &Removal, file: &Path, map: &[Known]) -> Result<()> {
    let (id, disk) = (&record.disk.id, present(&record.disk));
    let purged: Vec<_> =
        record.uuids.iter().filter(|uuid| map.iter().all(|osd| osd.uuid != **uuid)).collect();
    for uuid in &purged {
        encryption::close(uuid)?;
        record.db.iter().filter_map(present).try_for_each(|fast| partitions::free(&fast, uuid))?;
    }
    for other in [format!("{id}.{EXTENSION}"), Stage::Draining.file(id), Stage::Removed.file(id)] {
        delete(&file.with_file_name(other))?;
    }
    match disk {
        Some(disk) if *reuse => return partitions::erase(&disk, map).and_then(|()| delete(file)),
        // The disk works in another node, and may return.
        None if purged.len() < record.uuids.len() => return delete(file),
        // Many bays have no light. A disk without OSDs may still have metadata that is in use.
        Some(disk) if !purged.is_empty() => {
            drop(exec::tell(
                "/usr/lib/trilith/disk-light",
                &[],
                &format!("locate {}\n", disk.name),
            ));
        }
        Some(_) | None => {}
    }
    Ok(fs::rename(file, file.with_file_name(Stage::Removed.file(id)))?)
}
