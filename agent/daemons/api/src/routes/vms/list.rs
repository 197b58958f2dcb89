//! Lists VMs, and waits for changes of one.

#![expect(unused_qualifications, reason = "utoipa's macro qualifies the types of parameters")]

use std::collections::BTreeMap;
use std::error::Error;
use std::num::NonZeroUsize;
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use serde::Deserialize;
use trilith_cluster::vms::api::{Problem, ViewState, VmPage, VmView, has_labels};
use trilith_types::names::{LabelKey, LabelValue, NodeName};
use utoipa::IntoParams;

use super::answer;
use crate::api::{Listed, Shared};
use crate::failure::Failure;
use crate::records;
use crate::request::{Params, Path};

/// The longest time that a request waits for a change.
const LONGEST_WAIT: Duration = Duration::from_mins(5);

/// How long to wait for a change of a VM.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct Wait {
    /// Seconds to wait for another version than `version`, at most 300.
    wait: Option<u64>,
    /// The version that the client has.
    version: Option<String>,
}

/// The parameters of a list.
#[derive(Debug, Default)]
struct Filter {
    labels: BTreeMap<LabelKey, LabelValue>,
    state: Option<ViewState>,
    node: Option<String>,
    after: String,
    limit: Option<NonZeroUsize>,
}

/// List the VMs.
#[utoipa::path(
    get, path = "/v1/vms", tag = "vms", operation_id = "list_vms",
    params(
        ("label" = Option<Vec<String>>, Query, description = "Only VMs with this label, as KEY=VALUE; may be repeated."),
        ("state" = Option<ViewState>, Query, description = "Only VMs in this state."),
        ("node" = Option<String>, Query, description = "Only VMs on the node with this name."),
        ("after" = Option<String>, Query, description = "Begin after this name."),
        ("limit" = Option<usize>, Query, minimum = 1, description = "At most this number of VMs."),
    ),
    responses((status = 200, description = "The VMs, sorted by name.", body = VmPage))
)]
pub(crate) async fn list(
    State(api): State<Shared>,
    Params(query): Params<Vec<(String, String)>>,
) -> Result<Response, Failure> {
    let mut filter = Filter::default();
    for (key, value) in query {
        filter
            .set(&key, value)
            .map_err(|error| Failure::bad(format!("the parameter {key:?} is wrong: {error}")))?;
    }
    let Filter { labels, state, node, after, limit } = filter;
    let records = api.records()?;
    let matches = |vm: &&Listed| {
        let is_labelled =
            || records.vm(&vm.id).is_some_and(|it| has_labels(&it.value.spec, &labels));
        state.is_none_or(|state| state == vm.state)
            && (node.is_none() || node.as_deref() == vm.node.as_ref().map(NodeName::as_str))
            && (labels.is_empty() || is_labelled())
    };
    let vms: Vec<&Listed> = api.listed(&records).iter().filter(matches).collect();
    Ok(([(CONTENT_TYPE, "application/json")], page(&vms, &after, limit)).into_response())
}

/// A [`VmPage`] in JSON, from all VMs that match the filters.
fn page(all: &[&Listed], after: &str, limit: Option<NonZeroUsize>) -> String {
    let mut rest = all.iter().skip_while(|vm| vm.name.as_str() <= after);
    let vms: Vec<_> = rest.by_ref().take(limit.map_or(usize::MAX, NonZeroUsize::get)).collect();
    let last = vms.last().filter(|_| rest.next().is_some());
    // A name has no character that JSON escapes.
    let next = last.map_or_default(|vm| format!(r#","next":"{}""#, vm.name));
    let vms: Vec<&str> = vms.iter().map(|vm| vm.json.as_str()).collect();
    format!(r#"{{"vms":[{}],"total":{}{next}}}"#, vms.join(","), all.len())
}

impl Filter {
    /// Reads one parameter.
    fn set(&mut self, key: &str, value: String) -> Result<(), Box<dyn Error>> {
        match key {
            "label" => {
                let (name, value) = value.split_once('=').unwrap_or((&value, ""));
                self.labels.insert(name.to_owned().try_into()?, value.to_owned().try_into()?);
            }
            "state" => self.state = Some(serde_json::from_value(value.into())?),
            "node" => self.node = Some(value),
            "after" => self.after = value,
            "limit" => self.limit = Some(value.parse()?),
            _ => return Err("there are only label, state, node, after and limit".into()),
        }
        Ok(())
    }
}

/// The time to wait for the parameter `wait`, which is in seconds.
pub(crate) fn patience(wait: Option<u64>) -> Duration {
    Duration::from_secs(wait.unwrap_or_default()).min(LONGEST_WAIT)
}

/// Show a VM.
///
/// With `wait` and `version`, the answer comes when the VM has another version, or after that time.
#[utoipa::path(
    get, path = "/v1/vms/{name}", tag = "vms", operation_id = "get_vm",
    params(("name" = String, Path, description = "The name of the VM."), Wait),
    responses(
        (status = 200, description = "The VM.", body = VmView),
        (status = 404, description = "There is no such VM.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn get(
    State(api): State<Shared>,
    Path(name): Path<String>,
    Params(query): Params<Wait>,
) -> Result<Response, Failure> {
    let differs = |view: &VmView| query.version.as_ref() != Some(&view.version);
    let news = |state: &records::State| {
        let Ok(records) = state else { return true };
        records.vm_named(&name).map_or(true, |vm| differs(&api.view(records, vm)))
    };
    api.records.wait(patience(query.wait), news).await;
    let records = api.records()?;
    Ok(answer(StatusCode::OK, api.view(&records, records.vm_named(&name)?)))
}
