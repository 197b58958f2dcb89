//! Carries out one order. It reaches Ceph through the model of `trilith-rbd`, so it waits and fails as that program does.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use tokio::time::sleep;
use trilith_cluster::backups::items::{DATA, Object};
use trilith_cluster::backups::orders::{Destination, Order, Prepared, Progress, Reply};
use trilith_cluster::backups::owner::FOREIGN;
use trilith_cluster::backups::restore::SEED;
use trilith_cluster::backups::{BackupId, Header, RECORDS};
use trilith_cluster::vms::storage::PROGRAM;
use trilith_host::program::Program;
use trilith_node::ceph::pools::answer;
use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::snapshots::Snapshot;
use trilith_types::names::VmId;
use trilith_types::vms::volumes;

use super::target::Parts;
use super::{Part, Stored, with};
use crate::ceph::{self, Client};
use crate::world::process::Process;
use crate::world::world;

/// The result of a step, or the last reply.
type Done<T> = Result<T, Reply>;

/// Finds the content that a volume has in a snapshot.
type Source = fn(&str, &Snapshot) -> Option<u64>;

/// The most seconds that a copy takes.
const LONGEST: u64 = 30;

/// An instance of the program.
pub(super) struct Worker {
    process: Arc<Process>,
    pub(super) progress: Cell<Progress>,
}

impl Worker {
    pub(super) fn new() -> Self {
        Self { process: Process::current(), progress: Cell::default() }
    }

    pub(super) async fn carry_out(
        &self,
        order: Order,
        installation: Option<String>,
    ) -> Done<Value> {
        sleep(world().millis(20..=300)).await;
        self.reach_target().await?;
        let owner = with(|target| target.owner.clone());
        if order == Order::TakeOver {
            with(|target| target.owner = installation);
        } else if order.writes() && owner.is_some() && owner != installation {
            return Err(refused(FOREIGN));
        }
        self.answer(order).await
    }

    async fn answer(&self, order: Order) -> Done<Value> {
        Ok(match order {
            Order::Owner => with(|target| json!(target.owner)),
            Order::TakeOver | Order::KeepKit(_) => Value::Null,
            Order::CopyObject(header) => json!(self.copy_object(*header).await?),
            Order::Changed(names, _) => json!(names.iter().any(|it| has_changed(it))),
            Order::Salvage(id, parts) => self.restore(&id, &parts).await.map(|()| json!({}))?,
            Order::List(wanted) => with(|target| json!(target.list(&wanted))),
            Order::Survey => with(|target| json!(target.survey())),
            Order::Describe(id) => {
                let Stored { header, parts, .. } = find(&id)?;
                let sizes: BTreeMap<_, _> =
                    parts.iter().map(|(name, it)| (name, it.size)).collect();
                json!((header, sizes))
            }
            Order::State(id) => records(&find(&id)?)?,
            Order::Prepare(series, names, job) => json!(self.prepare(&series, names, &job).await?),
            Order::Copy(header, snapshot) => json!(self.copy(*header, snapshot, in_group).await?),
            Order::CopyBases(header, snapshot) => {
                json!(self.copy(*header, snapshot, in_base).await?)
            }
            Order::Forget(names, _) => self.change_bases(names).await.map(Value::from)?,
            Order::Store(header, files) => {
                let round = with(|target| target.begin(&header, Parts::new()));
                let added = with(|target| target.seal(round, *header, None, files));
                json!((added, Value::Null))
            }
            Order::Prune(series, schedule, keep) => {
                with(|target| target.prune(&series, schedule.as_ref(), keep));
                Value::Null
            }
            Order::Restore(id, parts) => self.restore(&id, &parts).await.map(Value::from)?,
            Order::Verify(time) => {
                self.transfer(with(|it| it.sealed.values().map(|it| it.backup.size).sum())).await?;
                with(|target| target.verify(time));
                json!([])
            }
            Order::Delete(id) => {
                with(|target| target.sealed.remove(&id));
                Value::Null
            }
        })
    }

    /// Fails after the time limit of the mount, unless the target answers.
    async fn reach_target(&self) -> Done<()> {
        let (world, node) = (world(), Some(self.process.server.id));
        let passes = |from, to| world.network.outside_delay(from, to).is_some();
        let answers = || !with(|target| target.is_cut) && passes(node, None) && passes(None, node);
        if !answers() {
            sleep(world.millis(5000..=30_000)).await;
        }
        if answers() { Ok(()) } else { Err(failed("the target does not answer")) }
    }

    /// Spends the time for so many bytes from or to the target.
    async fn transfer(&self, total: u64) -> Done<()> {
        let seconds = world().random(|rng| rng.u64(2..=LONGEST));
        for second in 1..=seconds {
            sleep(Duration::from_secs(1)).await;
            self.reach_target().await?;
            self.progress.set(Progress { done: total * second / seconds, total });
        }
        Ok(())
    }

    async fn prepare(&self, series: &str, mut names: Vec<String>, job: &str) -> Done<Prepared> {
        if with(|it| it.series(series).last().is_some_and(|it| it.id.job == job)) {
            return Ok(Prepared::Sealed);
        }
        self.change_bases(names.clone()).await?;
        names.retain(|name| !ceph::take_base(name, job));
        Ok(if names.is_empty() { Prepared::Fresh } else { Prepared::Kept })
    }

    async fn change_bases(&self, names: Vec<String>) -> Done<()> {
        for name in &names {
            reach(name).await?;
        }
        ceph::borrow_locks(&self.process, names).await.map_err(Reply::Failed)
    }

    /// Copies the snapshot of a VM, and returns the added bytes.
    async fn copy(&self, header: Header, snapshot: Snapshot, source: Source) -> Done<u64> {
        let sealed = with(|target| {
            let all = target.series(&header.series);
            all.iter().find(|it| it.id.job == header.job).map(|it| it.added)
        });
        if let Some(added) = sealed {
            return Ok(added);
        }
        let vm = VmId::try_from(header.series.clone()).map_err(failed)?;
        let first = read(&vm, &snapshot, source).await?;
        let (id, mut parts) = with(|target| target.begin(&header, first));
        self.transfer(parts.values().map(|it| it.size).sum()).await?;
        for (name, last) in read(&vm, &snapshot, source).await? {
            parts.entry(name).and_modify(|it| it.in_snapshot = last.content);
        }
        self.reach_target().await?;
        with(|target| target.senders.insert(self.process.server.id));
        world().note(format_args!("backup {} of {} is stored", id.number, header.name()));
        Ok(with(|target| target.seal((id, parts), header, Some(snapshot), BTreeMap::new())))
    }

    /// Copies a volume or an image, and returns the added bytes.
    async fn copy_object(&self, header: Header) -> Done<u64> {
        if with(|it| it.series(&header.series).iter().any(|it| it.id.job == header.job)) {
            return Ok(0);
        }
        let volume = header.object.as_ref().map_or_default(Object::volume);
        reach(&volume).await?;
        let image = ceph::image(&volume).ok_or_else(|| refused("the volume was deleted"))?;
        let part =
            Part { volume, size: image.size, content: image.content, in_snapshot: image.content };
        let round = with(|target| target.begin(&header, [(DATA.to_owned(), part)].into()));
        self.transfer(image.size).await?;
        Ok(with(|target| target.seal(round, header, None, BTreeMap::new())))
    }

    /// Writes parts of a backup into new volumes, or into those of an interrupted try.
    async fn restore(&self, id: &BackupId, destinations: &[Destination]) -> Done<()> {
        let (stored, mut all) = (find(id)?, Vec::new());
        for Destination { part, volume, pool } in destinations {
            let part = stored.parts.get(part).ok_or_else(|| refused("the backup lacks a part"))?;
            let watchers = rbd(Command::Watchers { volume: volume.clone() }).await?;
            if watchers.as_u64() != Some(0) {
                return Err(failed("an earlier try still has it open"));
            }
            rbd(Command::Create { volume: volume.clone(), size: part.size, pool: pool.clone() })
                .await?;
            all.push((volume.clone(), part));
        }
        let (process, names) = (Arc::clone(&self.process), all.iter().map(|it| it.0.clone()));
        let is_active = Box::new(move || process.is_running());
        let client =
            Client::open(self.process.server.id, names.collect(), is_active).map_err(failed)?;
        // Until the end, the volumes have a part of the data.
        client.write();
        let written = self.write(id, &all).await;
        client.close();
        written
    }

    async fn write(&self, id: &BackupId, all: &[(String, &Part)]) -> Done<()> {
        self.transfer(all.iter().map(|(_, part)| part.size).sum()).await?;
        find(id)?;
        for (volume, part) in all {
            reach(volume).await?;
            ceph::set_content(volume, part.content);
        }
        Ok(())
    }
}

/// Whether a restored volume was written to, so that no backup has its content.
fn has_changed(volume: &str) -> bool {
    let content = ceph::image(volume).map(|it| it.content);
    with(|it| {
        it.sealed.values().flat_map(|it| it.parts.values()).all(|it| Some(it.content) != content)
    })
}

fn failed(reason: impl Display) -> Reply {
    Reply::Failed(reason.to_string())
}

fn refused(reason: &str) -> Reply {
    Reply::Refused(reason.to_owned())
}

fn find(id: &BackupId) -> Done<Stored> {
    with(|target| target.sealed.get(id).cloned()).ok_or(Reply::Missing)
}

/// The records in a backup of the cluster's state.
fn records(stored: &Stored) -> Done<Value> {
    let file = stored.files.get(RECORDS).ok_or_else(|| refused("the backup lacks the records"))?;
    serde_json::from_slice(&BASE64_STANDARD.decode(file).map_err(failed)?).map_err(failed)
}

fn in_group(volume: &str, snapshot: &Snapshot) -> Option<u64> {
    ceph::image(volume)?.snapshots.get(&snapshot.label()).copied()
}

fn in_base(volume: &str, _: &Snapshot) -> Option<u64> {
    ceph::image(volume)?.base.map(|(_, content)| content)
}

/// Reads the volumes of a snapshot, and the seed volume, which has no snapshots.
async fn read(vm: &VmId, snapshot: &Snapshot, source: Source) -> Done<Parts> {
    let mut parts = Parts::new();
    let deleted = || refused("the volume or its snapshot was deleted");
    for name in snapshot.volumes.iter().map(String::as_str).chain([SEED]) {
        let volume = volumes::part(vm, name);
        reach(&volume).await?;
        let image = ceph::image(&volume).ok_or_else(deleted)?;
        let content = if name == SEED { Some(image.content) } else { source(&volume, snapshot) };
        let content = content.ok_or_else(deleted)?;
        let part = Part { volume, size: image.size, content, in_snapshot: content };
        parts.insert(name.to_owned(), part);
    }
    Ok(parts)
}

/// Waits until Ceph answers for a volume.
async fn reach(volume: &str) -> Done<()> {
    rbd(Command::Size { volume: volume.to_owned() }).await.map(drop)
}

async fn rbd(command: Command) -> Done<Value> {
    let line = format!("{}\n", json!(command));
    let output =
        Program::new(PROGRAM, ["libvirt"]).output(line.as_bytes()).await.map_err(failed)?;
    match serde_json::from_slice(&output.stdout) {
        Ok(answer::Reply::Answer(answer)) => Ok(answer),
        Ok(answer::Reply::Refusal(reason)) => Err(failed(reason)),
        Err(_) => Err(failed(String::from_utf8_lossy(&output.stderr).trim())),
    }
}
