//! Carries out the removals of disks, as [`decide`] plans them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use tempfile::NamedTempFile;
use trilith_disks::block::Device;
use trilith_disks::exec;
use trilith_node::ceph::osds::activation::Known;
use trilith_node::ceph::osds::crashes::{DOWN, MEMORY};
use trilith_node::ceph::osds::erasure::{self, Erasure, Hindrance, TRIGGER};
use trilith_node::ceph::osds::outcome::Outcome;
use trilith_node::ceph::osds::records::{EXTENSION, Identity, RECORDS, Record};
use trilith_node::ceph::osds::removal::{Action, Facts, Need, PROGRESS, Removal, Stage, decide};
use trilith_node::ceph::osds::{FOLDER, PREFIX, UNITS};
use trilith_node::ceph::pools::Step;
use trilith_types::yaml;

use crate::eraser::Eraser;
use crate::{ceph, delete, encryption, folder, partitions, publish};

/// The time between two steps. OSDs report their placement groups every 5 s, so each step sees the effect of the last.
const PAUSE: Duration = Duration::from_secs(8);

/// The memory of the open removals.
#[derive(Default)]
struct Remover {
    /// By the ID of each disk, when one of its OSDs was last seen running; during its erasure, when the disk was last seen.
    last_seen: BTreeMap<String, Instant>,
    eraser: Eraser,
}

/// Works until no removal is left. A failed step is reported and tried again.
pub(crate) fn run() -> Result<()> {
    fs::create_dir_all(FOLDER)?;
    let mut remover = Remover::default();
    loop {
        let open = open()?;
        if open.is_empty() && remover.eraser.is_idle() {
            return Ok(());
        }
        remover.last_seen.retain(|id, _| open.contains_key(id));
        for (id, stage) in open {
            let progress = Path::new(FOLDER).join(format!("{PROGRESS}{id}"));
            let waits = match stage {
                Stage::Removed => remover.erase(&id),
                Stage::Draining | Stage::Purging | Stage::Returning => remover.step(stage, &id),
            };
            match waits.unwrap_or_else(|error| Some(format!("{error:#}"))) {
                Some(reason) => publish(&progress, &reason)?,
                None => delete(&progress)?,
            }
        }
        remover.eraser.cancel_unpolled();
        #[expect(clippy::disallowed_methods, reason = "Ceph has no event for copied data")]
        // See `PAUSE`.
        std::thread::sleep(PAUSE);
    }
}

/// The stages of the removals with work left, by the ID of their disk. A new removal replaces the erasure after a former one.
fn open() -> Result<BTreeMap<String, Stage>> {
    let mut open = BTreeMap::new();
    for entry in fs::read_dir(RECORDS)?.flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let Some((id, extension)) = name.rsplit_once('.') else { continue };
        if let Some(stage) = Stage::of(&name).filter(|stage| *stage != Stage::Removed) {
            open.insert(id.to_owned(), stage);
        } else if extension == TRIGGER {
            open.entry(id.to_owned()).or_insert(Stage::Removed);
        }
    }
    Ok(open)
}

impl Remover {
    /// Carries out the next step of a removal. Returns what it waits for.
    fn step(&mut self, stage: Stage, id: &str) -> Result<Option<String>> {
        let file = Path::new(RECORDS).join(stage.file(id));
        let removal = load(&file)?;
        let map = ceph::map()?;
        let facts = self.facts(stage, &removal, &map)?;
        let action = decide(stage, &removal, &facts);
        let mut osds = facts.osds.chunks(1);
        match &action {
            Action::Wait(reason) => return Ok(Some(reason.clone())),
            Action::Out => drop(ceph::ask(&ceph::on_all("osd out", &facts.osds))?),
            Action::Return => {
                osds.try_for_each(|osd| ceph::ask(&ceph::on_all("osd in", osd)).map(drop))?;
                delete(&file)?;
            }
            Action::Advance => fs::rename(&file, file.with_file_name(Stage::Purging.file(id)))?,
            Action::Stop => folders(&removal, &facts.osds).into_iter().try_for_each(stop)?,
            Action::Purge => facts.osds.iter().try_for_each(|osd| {
                ceph::ask(&Step::Forget(osd.number.into()).command()).map(drop)
            })?,
            Action::Finish => {
                if let Some(progress) = self.erase_for_encryption(&removal, &map)? {
                    return Ok(Some(progress));
                }
                finish(&removal, &file, &map)?;
                self.last_seen.remove(id);
            }
        }
        eprintln!("{id}: step {action:?} is done");
        File::open(RECORDS)?.sync_all()?;
        Ok(None)
    }

    fn facts(&mut self, stage: Stage, removal: &Removal, map: &[Known]) -> Result<Facts> {
        let mut osds = Vec::new();
        for osd in removal.osds(map.to_vec()) {
            // A missing disk may work in another node.
            osds.extend((!ceph::is_elsewhere(&osd)?).then_some(osd));
        }
        let disk = &removal.record.disk;
        let down_for = self.unseen_for(&disk.id, osds.iter().any(|osd| osd.is_up));
        let has_unit = present(disk).is_some_and(|Device { name, .. }| {
            Path::new(FOLDER).join(format!("{PREFIX}{name}")).exists()
                || Path::new(UNITS).join(name).exists()
        });
        let is_active = has_unit || !folders(removal, &osds).is_empty();
        let status = ceph::status()?;
        let need = if osds.is_empty() { Need::Nothing } else { ceph::need(&osds, &status)? };
        let objects = |key| status["pgmap"][key].as_u64().unwrap_or(0);
        let objects_left = objects("misplaced_objects") + objects("degraded_objects");
        let shortage = if stage == Stage::Draining { ceph::shortage(&osds)? } else { None };
        let is_awaited = !removal.record.db.is_empty() && has_waiting_osd();
        Ok(Facts { osds, need, down_for, is_active, shortage, is_awaited, objects_left })
    }

    fn unseen_for(&mut self, id: &str, is_seen: bool) -> Duration {
        let last_seen = self.last_seen.entry(id.to_owned()).or_insert_with(Instant::now);
        if is_seen {
            *last_seen = Instant::now();
        }
        last_seen.elapsed()
    }

    /// Erases a disk that gets encrypted OSDs, so that no unencrypted data stays below them. Returns the progress.
    fn erase_for_encryption(&mut self, removal: &Removal, map: &[Known]) -> Result<Option<String>> {
        let Record { disk, uuids, .. } = &removal.record;
        let Some(device) = present(disk).filter(|_| removal.reuse && removal.encrypts) else {
            return Ok(None);
        };
        match self.eraser.poll(&disk.id) {
            None => {
                uuids.iter().try_for_each(|uuid| encryption::close(uuid))?;
                self.eraser.begin(removal, device, map.to_vec())?;
                return Ok(Some("the disk is erased".into()));
            }
            Some(Err(Hindrance::Wait(progress))) => return Ok(Some(progress)),
            Some(Err(Hindrance::Fail(why))) => eprintln!("{} is not erased: {why}", disk.id),
            Some(Ok(())) => {}
        }
        Ok(None)
    }

    /// Continues the erasure of a removed disk. Returns its progress.
    fn erase(&mut self, id: &str) -> Result<Option<String>> {
        let file = Path::new(RECORDS).join(Stage::Removed.file(id));
        let removal = file.exists().then(|| load(&file)).transpose()?;
        let Some(removal) = removal.filter(|it| it.erasure == Some(Erasure::Pending)) else {
            return delete(&file.with_extension(TRIGGER)).map(|()| None);
        };
        let disk = present(&removal.record.disk);
        let missing_for = self.unseen_for(id, disk.is_some());
        let result = match (self.eraser.poll(id), disk) {
            (Some(result), _) => result,
            (None, None) => Err(Hindrance::missing(missing_for)),
            (None, Some(disk)) => {
                // The status comes last, so that it shows the effect of each OSD that the map lacks.
                let map = ceph::map()?;
                let confirmed = erasure::confirm(&ceph::status()?);
                if confirmed.is_ok() {
                    return self.eraser.begin(&removal, disk, map).map(|()| None);
                }
                confirmed
            }
        };
        let erasure = match result {
            Ok(()) => Erasure::Done,
            Err(Hindrance::Fail(why)) => Erasure::Failed(why),
            Err(Hindrance::Wait(progress)) => return Ok(Some(progress)),
        };
        eprintln!("{id}: the erasure has ended: {erasure:?}");
        let erased = present(&removal.record.disk).filter(|_| erasure == Erasure::Done);
        store(&file, &Removal { erasure: Some(erasure), ..removal })?;
        if let Some(Device { name, .. }) = erased {
            // Many bays have no light.
            drop(exec::tell("/usr/lib/trilith/disk-light", &[], &format!("locate {name}\n")));
        }
        Ok(None)
    }
}

/// Whether a new OSD waits for space for its metadata.
fn has_waiting_osd() -> bool {
    let mut folders = fs::read_dir(FOLDER).into_iter().flatten().flatten();
    folders.any(|folder| {
        fs::read_to_string(folder.path().join("state")).is_ok_and(|it| Outcome::parse(&it).waits)
    })
}

fn load(file: &Path) -> Result<Removal> {
    yaml::from_str(&fs::read_to_string(file)?)
        .with_context(|| format!("cannot parse {}", file.display()))
}

/// Replaces the file of a removal atomically and durably.
fn store(file: &Path, removal: &Removal) -> Result<()> {
    let new = NamedTempFile::new_in(RECORDS)?;
    fs::write(&new, yaml::to_string(removal)?)?;
    new.as_file().sync_all()?;
    new.persist(file)?;
    Ok(File::open(RECORDS)?.sync_all()?)
}

fn present(disk: &Identity) -> Option<Device> {
    Device::at(&Path::new("/dev/disk/by-id").join(&disk.id)).ok().filter(|it| it.about().size > 0)
}

/// The numbers of the removal's OSDs that have a data folder. Only the UUID counts: another OSD may have got the number of a
/// purged one, and a purged one is opened again when a second command finds its label still on the disk.
fn folders(Removal { record, .. }: &Removal, osds: &[Known]) -> Vec<u32> {
    let is_own =
        |uuid: String| record.uuids.contains(&uuid) || osds.iter().any(|osd| osd.uuid == uuid);
    folder::numbers()
        .into_iter()
        .filter(|number| folder::uuid(*number).is_some_and(is_own))
        .collect()
}

fn stop(number: u32) -> Result<()> {
    folder::remove(number)?;
    [DOWN, MEMORY]
        .iter()
        .try_for_each(|prefix| delete(&Path::new(FOLDER).join(format!("{prefix}{number}"))))
}

fn finish(removal: &Removal, file: &Path, map: &[Known]) -> Result<()> {
    let Removal { record, reuse, .. } = removal;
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
    let erasure = match disk {
        Some(disk) if *reuse => return partitions::erase(&disk, map).and_then(|()| delete(file)),
        // The disk works in another node, and may return.
        None if purged.len() < record.uuids.len() => return delete(file),
        None => Some(Erasure::Failed("it was missing".into())),
        // Only the confirmed plan permits an erasure.
        Some(_) => removal.erasure.clone(),
    };
    File::create(file.with_extension(TRIGGER))?;
    store(file, &Removal { erasure, ..removal.clone() })?;
    Ok(fs::rename(file, file.with_file_name(Stage::Removed.file(id)))?)
}
