//! The content of a VM's disk.

use axum::Extension;
use axum::extract::State;
use axum::http::request::Parts;
use axum::response::Response;
use serde::Deserialize;
use trilith_cluster::vms::changes::edit::resting;
use trilith_cluster::vms::changes::snapshot::check_clean;
use trilith_types::names::SnapshotName;

use super::{edit, snapshots};
use crate::api::{Shared, now};
use crate::door::Client;
use crate::failure::Failure;
use crate::records::Writer;
use crate::request::{Params, Path};
use crate::transfer::download;
use crate::transfer::moment::{Moment, disk};

#[derive(Deserialize)]
pub(crate) struct Query {
    snapshot: Option<SnapshotName>,
}

/// Serves `export_disk`.
pub(crate) async fn export(
    State(api): State<Shared>,
    Path((name, number)): Path<(String, usize)>,
    Extension(client): Extension<Client>,
    Params(query): Params<Query>,
    request: Parts,
) -> Result<Response, Failure> {
    let Parts { uri, headers, .. } = request;
    // Only coordinators have a key for Ceph.
    api.may_change(&uri)?;
    edit::settled(&api, &name).await;
    // The removal of a temporary snapshot changes the record, which would end the export.
    snapshots::cleaned(&api, &name, snapshots::CLEANED).await;
    let records = api.records()?;
    let vm = &records.vm_named(&name)?.value;
    let (volume, size) = disk(vm, number)?;
    if query.snapshot.is_none() {
        check_clean(&records, vm, now())?;
    }
    if vm.is_off() && query.snapshot.is_none() {
        let (id, version) = (vm.id.clone(), resting(&records, &name)?.version);
        return download::answer((api, client), &headers, (volume, size), move |records| {
            records.vm(&id).is_some_and(|vm| vm.version == version)
        });
    }
    let snapshot = snapshots::named(vm, query.snapshot.as_ref()).await?;
    let moment = Moment::of(Writer::new(&api, client.name()), vm, &volume, snapshot).await?;
    // `trilith-rbd` checks that the snapshot has lasted.
    download::answer((api, client), &headers, (moment.source.clone(), moment.size), move |_| {
        let _held = &moment;
        true
    })
}
