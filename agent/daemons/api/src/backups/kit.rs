//! Copies the recovery kit of this node to the targets.

use trilith_cluster::backups::orders::Order;
use trilith_cluster::problems::line;
use trilith_cluster::records::Key;
use trilith_config::recovery::Kit;
use trilith_node::services::owned::api::KIT;
use trilith_types::names::BackupName;

use super::worker::ask;
use crate::api::Api;
use crate::records::{Records, Writer};

/// Reads the kit. The agent replaces it without a restart of the API.
pub(crate) fn read() -> Option<Kit> {
    serde_json::from_slice(&trilith_host::fs::read(KIT).ok()?).ok()
}

/// Copies a kit to a target that this installation owns, and returns the reason for a failure.
pub(super) async fn copy(api: &Api, target: &BackupName, kit: &Kit) -> Option<String> {
    let stored = ask::<()>(api, target, &Order::KeepKit(kit.clone())).await;
    stored.err().map(|error| line(&error.to_string()))
}

/// Stores the result of [`copy`] in the inventory of the target, for the status.
pub(super) async fn report(writer: &Writer, target: &BackupName, problem: Option<&String>) {
    let change = |records: &Records| {
        let stored = records.inventories.get(target.as_str()).filter(|it| it.value.is_known())?;
        let new = stored.value.clone().with_kit_problem(problem.cloned());
        let key = Key::inventory(target.as_str());
        (new != stored.value).then(|| key.put(&new, Some(stored.version)))
    };
    // A failure means that ZooKeeper is away. The next listing tries again.
    let _ = writer.write(|records| Ok(change(records).into_iter().collect())).await;
}
