//! Adds the key to the digests that release 0.3 has stored in labels, also after the restore of an old backup.

use std::time::Duration;

use tracing::warn;
use trilith_cluster::vms::seed::digest::conversion;

use crate::api::Shared;
use crate::records::{Records, State, Writer};

/// The pause after a transaction.
const PAUSE: Duration = Duration::from_secs(1);

/// Runs on coordinators until the program ends.
pub(crate) async fn convert(api: Shared) {
    let Some(key) = api.settings.sealer.as_ref().filter(|_| api.is_coordinator()) else { return };
    let changes = |records: &Records| conversion(api.cluster(records), key);
    let is_due = |state: &State| state.as_ref().is_ok_and(|records| !changes(records).is_empty());
    let writer = Writer::new(&api, "trilith");
    loop {
        api.records.wait(Duration::MAX, is_due).await;
        if let Err(error) = writer.write(|records| Ok(changes(records))).await {
            warn!("cannot add the key to the label trilith.seed of VMs: {error}");
        }
        tokio::time::sleep(PAUSE).await;
    }
}
