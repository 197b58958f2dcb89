//! Reads and changes the owner of a target ([`trilith_cluster::backups::owner`]).

use trilith_cluster::backups::Backup;
use trilith_cluster::backups::changes::request::Description;
use trilith_cluster::backups::orders::Order;
use trilith_cluster::backups::owner::{self, FOREIGN};
use trilith_cluster::records::Refusal;
use trilith_types::names::BackupName;

use super::worker::ask;
use super::{PERIOD, new_id};
use crate::records::Writer;
use crate::work::WorkError;

/// The number of backups that are read in search of one that this installation has made.
const SAMPLES: usize = 5;

/// Whether this installation owns a target. `stored`: the answer to [`Order::Owner`]. It adopts a target without an owner
/// that is new, or that it has used with an earlier release.
pub(super) async fn settle(
    writer: &Writer,
    target: &BackupName,
    stored: Option<String>,
) -> Result<bool, WorkError> {
    let id = identity(writer).await?;
    let is_own = match &stored {
        Some(stored) => *stored == id,
        None => may_adopt(writer, target).await?,
    };
    if is_own && stored.is_none() {
        // A full target must still permit deletions. The next look tries this again.
        let _ = ask::<()>(&writer.api, target, &Order::TakeOver).await;
    }
    writer.write(|records| Ok(owner::note(records, target, !is_own))).await.map(|()| is_own)
}

/// Like [`settle`], but another owner is an error.
pub(crate) async fn require(
    writer: &Writer,
    target: &BackupName,
    stored: Option<String>,
) -> Result<(), WorkError> {
    let is_own = settle(writer, target, stored).await?;
    is_own.then_some(()).ok_or_else(|| Refusal::conflict(FOREIGN).into())
}

/// Makes this installation the owner. The former one stops before its next step.
pub(crate) async fn take_over(writer: &Writer, target: &BackupName) -> Result<(), WorkError> {
    identity(writer).await?;
    ask::<()>(&writer.api, target, &Order::TakeOver).await?;
    writer.write(|records| Ok(owner::note(records, target, false))).await
}

async fn identity(writer: &Writer) -> Result<String, WorkError> {
    let new = new_id();
    writer.write(|records| Ok(owner::identify(records, &new))).await?;
    let records = &writer.api.records;
    records.wait(PERIOD, |state| state.as_ref().is_ok_and(|it| owner::id(it).is_some())).await;
    let id = owner::id(&*writer.records()?).map(str::to_owned);
    Ok(id.ok_or_else(|| Refusal::unavailable("the records of this node are behind"))?)
}

async fn may_adopt(writer: &Writer, target: &BackupName) -> Result<bool, WorkError> {
    let newest: Vec<Backup> = ask(&writer.api, target, &Order::List(Vec::new())).await?;
    let records = writer.records()?;
    if owner::may_adopt(&records, &newest) {
        return Ok(true);
    }
    let has_vm = |it: &Backup| records.vms.keys().any(|id| id.as_str() == it.id.series);
    let samples: Vec<Backup> =
        newest.into_iter().filter(|it| it.problem.is_none() && has_vm(it)).take(SAMPLES).collect();
    for Backup { id, .. } in samples {
        let (header, _): Description = ask(&writer.api, target, &Order::Describe(id)).await?;
        if owner::has_made(&records, &header) {
            return Ok(true);
        }
    }
    Ok(false)
}
