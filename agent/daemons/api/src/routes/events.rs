//! `/v1/events`: the changes of all objects, as server-sent events.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse as _, Response};
use futures_util::StreamExt as _;
use futures_util::stream::unfold;
use serde::Serialize;
use tokio::sync::watch::Receiver;
use tokio::time::timeout;
use trilith_cluster::records::Snapshot;
use trilith_cluster::vms::api::events::Log;
use trilith_cluster::vms::changes::volumes;
use trilith_cluster::vms::tasks;

use super::nodes;
use crate::access::refused;
use crate::api::{Api, Shared};
use crate::door::Client;
use crate::failure::Failure;
use crate::records::Records;

/// The longest wait until this node has the state that a client has got from another one.
const CATCHES_UP: Duration = Duration::from_secs(5);

/// Serves `follow_events`.
pub(crate) async fn stream(
    State(api): State<Shared>,
    Extension(client): Extension<Client>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let cursor = headers.get("last-event-id").map(|id| {
        let cursor = id.to_str().ok().and_then(|id| id.parse::<i64>().ok());
        cursor.ok_or_else(|| Failure::bad("the header `Last-Event-ID` is not the `id` of an event"))
    });
    let (cursor, mut log) = (cursor.transpose()?, api.events.subscribe());
    // The log of a node that has only just read the records again is from its last client.
    let present = api.records.state().ok().filter(|_| api.records.is_on_demand());
    let least = cursor.max(present.map(|it| it.transaction));
    // After this time, the cursor is from another cluster, and the client gets all objects.
    let _ = timeout(CATCHES_UP, log.wait_for(|log| log.cursor() >= least)).await;
    let end = async move {
        tokio::select! {
            () = refused(&api, &client) => {}
            () = api.records.wait(Duration::MAX, Result::is_err) => {}
        }
    };
    let events = unfold((log, cursor), |(mut log, mut cursor)| async move {
        let event = next(&mut log, &mut cursor).await?;
        Some((Ok::<_, !>(event), (log, cursor)))
    });
    Ok(Sse::new(events.take_until(end)).keep_alive(KeepAlive::default()).into_response())
}

/// Waits for changes since the cursor, and advances it. A slow client gets fewer and larger events.
async fn next(log: &mut Receiver<Log>, cursor: &mut Option<i64>) -> Option<Event> {
    loop {
        let log =
            log.wait_for(|log| log.cursor().is_some() && log.cursor() != *cursor).await.ok()?;
        let data = log.since(*cursor);
        *cursor = log.cursor();
        if let Some(data) = data {
            return Some(Event::default().id(log.cursor()?.to_string()).data(data));
        }
    }
}

/// Adds each state of the records to the log of events.
pub(crate) async fn follow(api: Shared) {
    let mut handle = api.records.clone();
    while handle.changed().await {
        if let Ok(records) = handle.state() {
            let objects = objects(&api, &records);
            api.events.send_modify(|log| log.add(records.transaction, objects));
        }
    }
}

/// All objects in JSON, by their paths.
pub(super) fn objects(api: &Api, records: &Records) -> BTreeMap<String, String> {
    fn object(kind: &str, name: &str, value: &impl Serialize) -> (String, String) {
        // Plain values can always be serialised.
        (format!("/v1/{kind}/{name}"), serde_json::to_string(value).unwrap_or_default())
    }
    let Snapshot { trash, images, templates, .. } = &records.snapshot;
    let mut all = BTreeMap::new();
    all.extend(
        api.listed(records).iter().map(|vm| (format!("/v1/vms/{}", vm.name), vm.json.clone())),
    );
    all.extend(volumes::views(records).iter().map(|it| object("volumes", it.name.as_str(), it)));
    all.extend(trash.iter().map(|(id, vm)| object("trash", id.as_str(), &api.view(records, vm))));
    all.extend(images.iter().map(|(name, image)| object("images", name.as_str(), &image.value)));
    all.extend(templates.iter().map(|(name, it)| object("templates", name, &it.value)));
    let tasks = tasks::view::list(api.cluster(records), None);
    all.extend(tasks.iter().map(|it| object("tasks", it.task.id.as_str(), it)));
    let nodes = api.settings.nodes.keys().filter_map(|id| nodes::view(api, records, *id).ok());
    all.extend(nodes.map(|node| object("nodes", node.name.as_str(), &node)));
    all
}
