//! Serves PVC's API: identifies its clients, and is the [`Backend`] of the adapter in `trilith-api-pvc`.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::{BoxError, Extension, Router};
use futures_util::future::BoxFuture;
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use serde_json::Value;
use tokio::time::timeout;
use trilith_api_pvc::{self as adapter, Adapter, Backend};
use trilith_cluster::access::Role;
use trilith_cluster::records::{Snapshot, Versioned};
use trilith_cluster::vms::Vm;
use trilith_cluster::vms::api::{VmView, check};
use trilith_cluster::vms::volume::VolumeState;
use trilith_node::render::api::settings::Settings;
use trilith_protocol::volumes::Command;
pub(crate) use trilith_types::pvc::PORT;
use trilith_types::vms::Spec;

use crate::api::Shared;
use crate::call::Call;
use crate::door::Client;
use crate::failure::Failure;
use crate::programs::{self, ProgramError};
use crate::records::{self, ChangeError, Handle, Records};
use crate::routes::vms::edit::settled;
use crate::transfer::patient::patient;
use crate::{access, pools};

/// The time between two checks that the removal of a volume still makes progress.
const PERIOD: Duration = Duration::from_mins(10);

/// The data that all requests share.
struct Server {
    api: Shared,
    /// The routes of Trilith's own API.
    own: Router,
    adapter: Adapter,
}

/// Trilith's own API for one identified client.
struct ClientBackend {
    api: Shared,
    own: Router,
    client: Client,
}

/// The routes of the adapter; `None`: this node does not offer them. `own`: the routes of Trilith's API.
pub(crate) fn routes(api: Shared, own: Router) -> Option<Router> {
    if api.settings.pvc.clients.is_empty() || !api.is_coordinator() {
        return None;
    }
    let server = Server { api, own, adapter: Adapter::default() };
    Some(Router::new().fallback(serve).with_state(Arc::new(server)))
}

async fn serve(
    State(server): State<Arc<Server>>,
    Extension(mut client): Extension<Client>,
    request: Request,
) -> Response {
    server.api.records.wake().await;
    let key = request.headers().get("x-api-key").and_then(|key| key.to_str().ok());
    if let Err(refusal) = access::by_key(&server.api, &mut client, key.unwrap_or_default()) {
        return access::last(translate(refusal).into_response());
    }
    let backend = ClientBackend { api: Arc::clone(&server.api), own: server.own.clone(), client };
    let request = request.map(patient);
    let work = async move { Ok(server.adapter.serve(Box::new(backend), request).await) };
    Call::finish(work).await.unwrap_or_else(|failure| translate(failure).into_response())
}

/// A failure in the form for PVC's clients, whose message includes the wrong values.
fn translate(failure: impl Into<Failure>) -> adapter::Failure {
    let failure: Failure = failure.into();
    match failure {
        Failure::Refused { status, .. } => {
            adapter::Failure::Refused { status, message: failure.to_string() }
        }
        Failure::Elsewhere(url) => adapter::Failure::Elsewhere(url),
    }
}

impl Backend for ClientBackend {
    fn settings(&self) -> &Settings {
        &self.api.settings
    }

    fn client_address(&self) -> IpAddr {
        self.client.from
    }

    fn require_role(&self, least: Role) -> Result<(), adapter::Failure> {
        self.client.may(Some(least)).map_err(translate)
    }

    fn send(&self, mut request: Request) -> BoxFuture<'_, Response> {
        request.extensions_mut().insert(self.client.clone());
        Box::pin(async move {
            let Ok(answer) = TowerToHyperService::new(self.own.clone()).call(request).await;
            answer
        })
    }

    fn collision(&self) -> adapter::Failure {
        translate(ChangeError::Changed)
    }

    fn records(&self) -> Result<adapter::Records, adapter::Failure> {
        let records = self.api.records().map_err(translate)?;
        // The copies share their tables with the originals.
        Ok(adapter::Records {
            snapshot: records.snapshot.clone(),
            imports: records.imports.clone(),
            pvc: records.pvc.clone(),
        })
    }

    fn view(&self, records: &Snapshot, vm: &Versioned<Vm>) -> VmView {
        self.api.view(records, vm)
    }

    fn require_format(&self, records: &Snapshot, format: u16) -> Result<(), adapter::Failure> {
        self.api.cluster(records).require(format).map_err(translate)
    }

    fn check_change(
        &self,
        records: &Snapshot,
        old: &Spec,
        new: &Spec,
    ) -> Result<(), adapter::Failure> {
        self.api.cluster(records).check(|known| check::change(old, new, known)).map_err(translate)
    }

    fn wait_until_settled<'a>(&'a self, vm: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(settled(&self.api, vm))
    }

    fn wait_until_removed<'a>(
        &'a self,
        volume: &'a str,
    ) -> BoxFuture<'a, Result<(), adapter::Failure>> {
        Box::pin(async move { removed(&self.api.records, volume).await.map_err(translate) })
    }

    fn ask_monitors<'a>(&'a self, command: &'a str) -> BoxFuture<'a, Result<Value, BoxError>> {
        Box::pin(async move { programs::monitors(command).await.map_err(BoxError::from) })
    }

    fn read_space(&self) -> BoxFuture<'_, Result<Value, BoxError>> {
        Box::pin(async { pools::space().await.map_err(BoxError::from) })
    }

    fn ask_volumes<'a>(
        &'a self,
        questions: &'a [Command],
        limit: Duration,
    ) -> BoxFuture<'a, Result<Vec<Value>, BoxError>> {
        Box::pin(async move {
            let answers = timeout(limit, programs::volumes(questions)).await;
            answers.unwrap_or(Err(ProgramError::Late(limit))).map_err(BoxError::from)
        })
    }
}

/// Waits for the removal of a volume. The controller records a problem if it fails or makes no progress.
async fn removed(records: &Handle, name: &str) -> Result<(), Failure> {
    let is_gone = |state: &records::State| {
        state.as_ref().is_ok_and(|it| {
            it.volumes.get(name).is_none_or(|it| it.value.state() != VolumeState::Deleting)
        })
    };
    let advances = |it: &Records| {
        it.has_controller && it.volumes.get(name).is_some_and(|it| it.value.problem.is_none())
    };
    loop {
        records.wait(PERIOD, is_gone).await;
        let state = records.state();
        if is_gone(&state) {
            return Ok(());
        }
        if !state.as_deref().is_ok_and(advances) {
            return Err(Failure::conflict(format!(
                "the volume {name} is not removed yet: see `trilith volume list`"
            )));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use trilith_cluster::vms::PURGED;
    use trilith_cluster::vms::volume::Volume;

    use super::*;

    fn removing(problem: Option<&str>) -> Records {
        let value: Volume = serde_json::from_value(json!({
            "format": 1, "id": "0d0d7e3e-6b0e-4d7b-9b43-8c2e54f8a9c2", "name": "data",
            "size": 1 << 30, "pool": "machines", "complete": true, "created": 7, "creator": "admin",
            "kept_until": PURGED, "problem": problem,
        }))
        .unwrap();
        let volumes = [("data".to_owned(), Versioned { value, version: 1, created: 1 })].into();
        Snapshot { volumes, has_controller: true, ..Snapshot::default() }.into()
    }

    #[tokio::test(start_paused = true)]
    async fn a_removal_is_awaited_as_long_as_it_has_no_problem() {
        use futures_util::FutureExt as _;
        for problem in [None, Some("Ceph does not answer")] {
            let (sender, records) = Handle::changing(removing(problem));
            let later = tokio::time::sleep(Duration::from_hours(5));
            let remove = later.map(|()| sender.send(Ok(Arc::default())).unwrap());
            let (done, ()) = tokio::join!(removed(&records, "data"), remove);
            assert_eq!(done.is_ok(), problem.is_none());
        }
    }
}
