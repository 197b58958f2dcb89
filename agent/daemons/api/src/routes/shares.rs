//! `/v1/shares`: storage for other hosts. The routes of VMs also work for the gateway of a share.

use axum::extract::State;
use axum::http::header::CACHE_CONTROL;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use axum::{Json, Router};
use serde_json::{Value, json};
use trilith_cluster::shares::changes::{changed, gateway};
use trilith_cluster::shares::{
    self as rules, ChangeShare, Chap, CreateShare, ShareList, ShareView, find,
};
use trilith_cluster::vms::api::TrashVm;
use trilith_cluster::vms::changes::edit::remains;
use trilith_cluster::vms::changes::trash::deleted;
use trilith_cluster::vms::tasks::Goal;
use trilith_cluster::vms::{Vm, Volumes};
use trilith_config::secrets::Secret;
use trilith_types::names::VmId;
use trilith_types::vms::share::ShareKind;

use super::handler::router;
use super::vms::create::with_ids;
use crate::api::{Shared, now, random};
use crate::call::{Call, Changed};
use crate::failure::Failure;
use crate::records::{Records, random_id};
use crate::request::{Patch, Path, Strict};
use crate::seed;
use crate::shares::{FILE, configure, overview};

/// The routes of shares.
pub(super) fn routes() -> Router<Shared> {
    router! {
        list_shares => list,
        create_share => create,
        get_share => get,
        change_share => change,
        delete_share => delete,
        trash_share => trash,
        get_share_secret => secret,
    }
}

/// Serves `list_shares`.
pub(crate) async fn list(State(api): State<Shared>) -> Result<Json<ShareList>, Failure> {
    let records = api.records()?;
    Ok(Json(rules::list(&records, api.nodes(&records))))
}

/// Serves `get_share`.
pub(crate) async fn get(
    State(api): State<Shared>,
    Path(name): Path<String>,
) -> Result<Json<ShareView>, Failure> {
    let records = api.records()?;
    let view = ShareView::of(find(&records, &name)?.0, api.nodes(&records));
    view.map(Json).ok_or_else(|| Failure::missing("share", &name))
}

/// Serves `create_share`.
pub(crate) async fn create(
    call: Call,
    Strict(request): Strict<CreateShare>,
) -> Result<Response, Failure> {
    let records = call.records()?;
    let nodes = overview().await.map_or_default(|it| it.nodes);
    let is_mixed = nodes.iter().any(|it| it.release.is_some() && it.release != call.api.release);
    let release = call.api.release.clone().filter(|_| !is_mixed);
    let id: VmId = random_id()?;
    let request = gateway(&records, &request, (&id, &rules::secret(&random()?)), release);
    Call::finish(async move { answer(&call, &with_ids(&call, &request, &[id]).await?) }).await
}

/// Serves `change_share`.
pub(crate) async fn change(
    call: Call,
    Path(name): Path<String>,
    patch: Patch,
) -> Result<Response, Failure> {
    let defaults = json!({"router": null, "mtu": null, "new_secret": false});
    let request: ChangeShare = patch.change(&Value::Null, &defaults)?;
    Call::finish(async move {
        let action = format!("change the share {name}");
        let draft = |records: &Records| Ok(changed(call.api.cluster(records), &name, &request)?);
        // The secret changes first, so that no task exists for a change that was lost.
        let records = call.records()?;
        if request.new_secret && !call.plan && call.earlier(&records, &action)?.is_none() {
            changed(call.api.cluster(&records), &name, &request)?;
            write_seed(&call, &name, |old, new| old.and(Some(new))).await?;
        }
        let done = call.change((&action, Goal::Changed), draft).await?;
        if !call.plan {
            write_seed(&call, &name, |old, new| old.or(request.address.map(|_| new))).await?;
        }
        answer(&call, &done)
    })
    .await
}

/// Writes the settings on record to the gateway. `choose` gets the stored secret and a new one.
async fn write_seed(
    call: &Call,
    name: &str,
    choose: impl Fn(Option<Secret>, Secret) -> Option<Secret> + Send + Sync,
) -> Result<(), Failure> {
    let new = rules::secret(&random()?);
    let attempt = || async {
        let records = call.records()?;
        let (vm, share) = find(&records, name)?;
        configure(vm, share, |old| choose(old, new.clone())).await
    };
    // The work in the background may write the same volume at this moment.
    if attempt().await.is_ok() { Ok(()) } else { attempt().await }
}

/// Serves `trash_share`.
pub(crate) async fn trash(
    call: Call,
    Path(name): Path<String>,
    Strict(TrashVm { keep }): Strict<TrashVm>,
) -> Result<Response, Failure> {
    let draft = |records: &Records| {
        let (vm, _) = find(records, &name)?;
        remains(vm)?;
        Ok(deleted(vm, now() + u64::from(keep)))
    };
    answer(&call, &call.change((&format!("delete {name}"), Goal::Trashed), draft).await?)
}

/// Serves `delete_share`.
pub(crate) async fn delete(call: Call, Path(name): Path<String>) -> Result<Response, Failure> {
    let draft = |records: &Records| {
        let (vm, _) = find(records, &name)?;
        remains(vm)?;
        Ok(Vm { volumes: Volumes::Deleted, ..vm.clone() }.into())
    };
    answer(&call, &call.change((&format!("purge {name}"), Goal::Removed), draft).await?)
}

/// Serves `get_share_secret`.
pub(crate) async fn secret(
    State(api): State<Shared>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, Failure> {
    api.may_change(&uri)?;
    let records = api.records()?;
    let (vm, share) = find(&records, &name)?;
    if share.kind == ShareKind::Nfs {
        return Err(Failure::bad("NFS has no secret"));
    }
    let files = seed::edit(vm, true, |files| Ok(files.clone())).await?;
    let stored = files.get(FILE).and_then(|it| rules::stored_secret(&vm.id, it));
    let advice = format!("{name} is a copy: run `trilith share set {name} --address ADDRESS`");
    let chap =
        Chap { user: share.name.to_string(), secret: stored.ok_or_else(|| Failure::bad(advice))? };
    Ok(([(CACHE_CONTROL, "no-store")], Json(chap)).into_response())
}

fn answer(call: &Call, done: &Changed) -> Result<Response, Failure> {
    let gone = || Failure::new(StatusCode::NOT_FOUND, "the share is deleted");
    let vm = done.vms.first().ok_or_else(gone)?;
    // The views of stored VMs also have the addresses of their ports, which prove nothing.
    let records = call.api.records().ok().filter(|_| !call.plan);
    let stored = records.and_then(|it| ShareView::of(&it.vm(&vm.id)?.value, call.api.nodes(&it)));
    let reported: &[_] = if call.plan { &vm.addresses } else { &[] };
    let view = stored.or_else(|| ShareView::new(vm, reported)).ok_or_else(gone)?;
    let status = if call.plan { StatusCode::OK } else { StatusCode::ACCEPTED };
    Ok(done.with_task((status, Json(view)).into_response()))
}
