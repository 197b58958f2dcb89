//! Lists VMs, and waits for changes of one.

use std::collections::BTreeMap;
use std::error::Error;
use std::num::NonZeroUsize;
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use trilith_cluster::vms::api::{ViewState, VmView, has_labels};
use trilith_endpoints::VmWait;
use trilith_types::names::{LabelKey, LabelValue, NodeName};

use super::answer;
use crate::api::{Listed, Shared};
use crate::failure::Failure;
use crate::records;
use crate::request::{Params, Path};

/// The longest time that a request waits for a change.
const LONGEST_WAIT: Duration = Duration::from_mins(5);

/// The parameters of a list.
#[derive(Debug, Default)]
struct Filter {
    labels: BTreeMap<LabelKey, LabelValue>,
    state: Option<ViewState>,
    node: Option<String>,
    after: String,
    limit: Option<NonZeroUsize>,
}

/// Serves `list_vms`.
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

/// Serves `get_vm`.
pub(crate) async fn get(
    State(api): State<Shared>,
    Path(name): Path<String>,
    Params(query): Params<VmWait>,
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
