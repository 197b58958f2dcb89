//! Passes requests and records from the part for VMs to the rollout.

use std::future::pending;
use std::sync::Arc;

use tokio::sync::watch;
use trilith_cluster::records::Snapshot;
use trilith_cluster::vms::moves::Requests;
use trilith_cluster::vms::placement::rollout::Records;
use trilith_node::render::rollout::settings::Settings;

/// Replaces the requests and the records. A change of the records alone begins no round: otherwise each change of a VM
/// would make every node read the reports of all others.
pub(crate) fn send(
    news: &watch::Sender<Option<Requests>>,
    settings: &Settings,
    requests: &Requests,
    snapshot: &Snapshot,
) {
    let labels = settings.nodes.iter().map(|(id, node)| (*id, node.labels.clone())).collect();
    let devices = settings.nodes.iter().map(|(id, node)| (*id, node.devices.clone())).collect();
    let (vms, networks) = (snapshot.vms.clone(), Arc::clone(&snapshot.networks));
    let (reports, alive) = (snapshot.nodes.clone(), snapshot.alive.clone());
    let records =
        Arc::new(Records { vms, reports, alive, networks, labels, devices, ..Records::default() });
    news.send_if_modified(|last| {
        let before = last.replace(Requests { records, ..requests.clone() });
        before
            .is_none_or(|it| Requests { records: Arc::clone(&requests.records), ..it } != *requests)
    });
    crate::demand::note(snapshot.is_part);
}

/// Waits for new requests. Cancel-safe.
pub(super) async fn changed(news: &mut watch::Receiver<Option<Requests>>) {
    if news.changed().await.is_err() {
        // This node has no records of VMs.
        pending::<()>().await;
    }
}
