//! The transactions of an import, from its first round to its VM.

use trilith_cluster::networks::cards::check_nodes;
use trilith_cluster::networks::ports::{PortChanges as _, check_macs};
use trilith_cluster::records::{Key, Refusal, Snapshot, Table, Transaction, Versioned};
use trilith_cluster::vms::Vm;
use trilith_cluster::vms::api::check;
use trilith_cluster::vms::changes::{Cluster, Draft, places};
use trilith_protocol::volumes::SECTOR;
use trilith_types::names::{BadValue, VmName};
use trilith_types::vms::Power;

use super::{Import, Progress, Round};

/// The imports, by their names.
pub type Imports = Table<String, Versioned<Import>>;

/// The import with this name.
pub fn find<'a>(imports: &'a Imports, name: &str) -> Result<&'a Versioned<Import>, Refusal> {
    imports.get(name).ok_or_else(|| Refusal::missing("import", name))
}

/// Finds an import whose newest round has this ID.
pub fn present<'a>(
    imports: &'a Imports,
    name: &str,
    round: &str,
) -> Result<&'a Versioned<Import>, Refusal> {
    let found = Some(find(imports, name)?).filter(|it| it.value.round_id == round);
    found.ok_or_else(|| {
        Refusal::Conflict(format!("another transfer of {name} has begun: wait for its end"))
    })
}

/// Begins a round with this ID, if the VM could be created now. Also returns the new record.
pub fn begin(
    cluster: Cluster<'_>,
    imports: &Imports,
    name: &VmName,
    (round, id): (&Round, &str),
) -> Result<(Import, Transaction), Refusal> {
    let mut others = imports.values().map(|it| &it.value);
    if let Some(Import { name, .. }) = others.find(|it| it.round.id == round.id && it.name != *name)
    {
        return Err(Refusal::Conflict(format!(
            "the import {name} has this UUID: run `trilith pvc discard {name}`"
        )));
    }
    let old = imports.get(name.as_str()).map(|it| &it.value);
    let new = Import::begin(name, old, round.clone(), id.to_owned()).map_err(conflict)?;
    cluster.replace(&mut [placed(cluster, &new)?]).map(drop)?;
    // The second change keeps two imports from taking one UUID at the same time.
    let changes = cluster.records.put(&new).and(places::chosen(cluster.records));
    Ok((new, changes))
}

/// Records the next state of a disk, counted from 0, and its size in bytes. Also returns the new record.
pub fn advance(
    records: &Snapshot,
    imports: &Imports,
    (name, round, disk): (&str, &str, usize),
    (to, size): (Progress, Option<u64>),
) -> Result<(Import, Transaction), Refusal> {
    let mut import = present(imports, name, round)?.value.clone();
    is_new(records, &import)?;
    import.advance(disk, to).map_err(conflict)?;
    if let Some((disk, size)) = import.round.spec.disks.get_mut(disk).zip(size) {
        disk.size = size;
    }
    let changes = records.put(&import);
    Ok((import, changes))
}

/// The import whose volumes an upload in this round may change.
pub fn open(
    cluster: Cluster<'_>,
    imports: &Imports,
    name: &str,
    round: &str,
) -> Result<Import, Refusal> {
    let import = &present(imports, name, round)?.value;
    is_new(cluster.records, import).map(|()| import.clone())
}

/// Seals a disk, counted from 0, that an upload has filled, with its size in bytes. Also returns the new record.
pub fn filled(
    cluster: Cluster<'_>,
    imports: &Imports,
    (name, round, disk): (&str, &str, usize),
    size: u64,
) -> Result<(Import, Transaction), Refusal> {
    let mut import = open(cluster, imports, name, round)?;
    match import.disks.get_mut(disk).zip(import.round.spec.disks.get_mut(disk)) {
        Some((state @ (Progress::Empty | Progress::Sealed), disk)) => {
            (*state, disk.size) = (Progress::Sealed, size);
        }
        _ => return Err(Refusal::Conflict(format!("{name} has got other data: send it again"))),
    }
    let changes = cluster.records.put(&import);
    Ok((import, changes))
}

/// Turns an import into a VM. `now` is in seconds since 1970-01-01 UTC.
pub fn finish(
    cluster: Cluster<'_>,
    imports: &Imports,
    (import, power): (&Import, Power),
    (creator, now): (&str, u64),
) -> Result<Draft, Refusal> {
    let vm = Vm { power, created: now, creator: creator.to_owned(), ..placed(cluster, import)? };
    let reserve = Key::vm_name(&vm.name).put(&vm.id, None);
    let also = remove(imports, import)?.and(reserve).and(places::chosen(cluster.records));
    Ok(Draft { vms: vec![vm], also })
}

/// Replaces the round with this ID by the one in `ended`.
pub fn end(imports: &Imports, round: &str, ended: &Import) -> Result<Transaction, Refusal> {
    Ok(Transaction::replace(ended, present(imports, ended.name.as_str(), round)?.version))
}

/// Removes the record of an import, unless another round has begun.
pub fn remove(imports: &Imports, import: &Import) -> Result<Transaction, Refusal> {
    Ok(Key::of(import).delete(present(imports, import.name.as_str(), &import.round_id)?.version))
}

/// Checks the VM of an import like a new one, and chooses its node.
fn placed(cluster: Cluster<'_>, import: &Import) -> Result<Vm, Refusal> {
    let (records, mut spec) = (cluster.records, import.round.spec.clone());
    is_new(records, import)?;
    spec.disks.iter_mut().for_each(|disk| disk.size = disk.size.max(SECTOR));
    cluster.check(|known| check::new(&spec, known))?;
    let node = places::choose(cluster, (&spec, 1), &places::vms(records))?.pop();
    let node = node.unwrap_or(cluster.settings.node);
    let mut vm = Vm::new(import.round.id.clone(), import.name.clone(), spec, node);
    vm.confined = true;
    // A deleted VM may have had this ID, and nodes never repeat the number of a start.
    vm.place.starts = records.transaction.unsigned_abs();
    check_nodes(&[&vm], &cluster.settings.macs)?;
    check_macs(&[&vm], &records.all_vms())?;
    (*records.networks).clone().connect(&vm)?;
    places::keep_reserve(cluster, std::slice::from_ref(&vm))?;
    Ok(vm)
}

/// Refuses an import whose name or ID a VM has.
fn is_new(records: &Snapshot, import: &Import) -> Result<(), Refusal> {
    let other = records.vm(&import.round.id).or(records.vm_named(import.name.as_str()).ok());
    other.map_or(Ok(()), |other| {
        Err(Refusal::Conflict(format!(
            "the VM {} has this name or UUID already: delete it, also from the trash, or restore a copy with `--as NAME`",
            other.value.name
        )))
    })
}

fn conflict(BadValue(reason): BadValue) -> Refusal {
    Refusal::Conflict(reason)
}
