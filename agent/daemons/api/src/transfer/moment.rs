//! A disk of a VM at one moment, for an export or an image.

use std::time::Duration;

use serde_json::Value;
use tokio::sync::oneshot::{Receiver, Sender, channel};
use tokio::time::timeout;
use tracing::warn;
use trilith_cluster::vms::Vm;
use trilith_cluster::vms::changes::snapshot::{
    LONGEST_CLEANING, keep_temporary, ready, take_temporary,
};
use trilith_cluster::vms::snapshots::temporary::LEASE;
use trilith_cluster::vms::storage::at_snapshot;
use trilith_host::task::spawn;
use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::snapshots::Snapshot;
use trilith_types::names::{SnapshotName, VmId};

use crate::api::now;
use crate::backups::groups::idle;
use crate::failure::Failure;
use crate::programs;
use crate::records::{Records, Writer};
use crate::routes::vms::snapshots::cleaned;

/// The time between two renewals of a temporary snapshot.
const RENEWAL: Duration = Duration::from_secs(LEASE / 3);
/// The longest wait until the records of this node have its own change.
const NOTED: Duration = Duration::from_mins(1);

/// A volume at a snapshot. A temporary snapshot stays as long as this value.
pub(crate) struct Moment {
    /// The name by which `trilith-rbd` reads it.
    pub(crate) source: String,
    /// Its size in bytes.
    pub(crate) size: u64,
    _lease: Sender<()>,
}

/// The volume and the size of a disk, by its number from 1.
pub(crate) fn disk(vm: &Vm, number: usize) -> Result<(String, u64), Failure> {
    let found = vm.spec.numbered_disks().find(|(own, _)| own + 1 == number);
    let (own, disk) = found.ok_or_else(|| Failure::missing("disk", &number.to_string()))?;
    Ok((disk.volume(&vm.id, own), disk.size))
}

impl Moment {
    /// Finds a volume of a VM in a snapshot. Without one, it takes a temporary snapshot.
    pub(crate) async fn of(
        writer: Writer,
        vm: &Vm,
        volume: &str,
        given: Option<Snapshot>,
    ) -> Result<Self, Failure> {
        let (snapshot, is_own) = match given {
            Some(snapshot) => (snapshot, false),
            None => (take(&writer, vm).await?, true),
        };
        let (source, (lease, ended)) = (at_snapshot(volume, &snapshot), channel());
        let missing = format!("the snapshot {} does not have this disk", snapshot.name);
        spawn(hold(writer, vm.id.clone(), snapshot, is_own, ended));
        let answers = programs::volumes(&[Command::Size { volume: source.clone() }]).await;
        let answers = answers.map_err(|error| Failure::internal(error.to_string()))?;
        let size =
            answers.first().and_then(Value::as_u64).ok_or_else(|| Failure::conflict(missing))?;
        Ok(Self { source, size, _lease: lease })
    }
}

/// Lets the controller take a temporary snapshot, and waits for the result.
async fn take(writer: &Writer, vm: &Vm) -> Result<Snapshot, Failure> {
    let (api, id) = (&writer.api, &vm.id);
    cleaned(api, vm.name.as_str(), LONGEST_CLEANING).await;
    let unique = trilith_host::uuid().to_string();
    let name = SnapshotName::try_from(format!("copy-{unique:.8}"))?;
    let snapshot = vm.new_snapshot(name, now());
    let begin =
        |it: &Records| take_temporary(api.cluster(it), ready(it, id)?, &snapshot, now() + LEASE);
    writer.write(begin).await?;
    let is_noted = |it: &Records| it.vm(id).is_none_or(|vm| vm.value.has_temporary(&snapshot));
    api.records.wait(NOTED, |state| state.as_deref().is_ok_and(is_noted)).await;
    let last = idle(writer, id, |_| true).await?.snapshot.filter(|it| it.snapshot == snapshot);
    last.and_then(|it| it.error).map_or(Ok(snapshot), |reason| Err(Failure::internal(reason)))
}

/// Renews a temporary snapshot until `ended`. `is_own`: it has no other readers, so its time ends then.
async fn hold(writer: Writer, id: VmId, snapshot: Snapshot, is_own: bool, mut ended: Receiver<()>) {
    loop {
        keep(&writer, &id, &snapshot, now() + LEASE).await;
        if timeout(RENEWAL, &mut ended).await.is_ok() {
            break;
        }
    }
    if is_own {
        keep(&writer, &id, &snapshot, 0).await;
    }
}

async fn keep(writer: &Writer, id: &VmId, snapshot: &Snapshot, until: u64) {
    let change = |it: &Records| keep_temporary(writer.api.cluster(it), id, snapshot, until);
    if let Err(error) = writer.write(change).await {
        warn!("cannot change the time of the temporary snapshot {}: {error}", snapshot.name);
    }
}
