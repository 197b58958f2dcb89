//! Gives a VM another description.

use anyhow::Result;
use serde_json::{Value, json};
use trilith_cluster::vms::api::{VmView, spec_patch};
use trilith_endpoints as endpoints;
use trilith_types::vms::Spec;

use crate::remote::api::{Api, Cause, has_cause};

/// Replaces the description of a VM, unless the VM has changed since it was read.
pub(crate) fn describe(api: &mut Api, vm: &VmView, new: &Spec, is_plan: bool) -> Result<VmView> {
    let call = endpoints::change_vm(&vm.name).plan_if(is_plan).with_json();
    send(&vm.spec, new, |body| api.call_at_version(&call, &vm.version, body))
}

/// Sends a merge patch. During a rollout, the node that gets it may need the whole description instead.
fn send<T>(old: &Spec, new: &Spec, mut request: impl FnMut(&Value) -> Result<T>) -> Result<T> {
    match request(&spec_patch(old, new)) {
        Err(error) if has_cause(&error, Cause::NoMergePatch) => request(&json!({"spec": new})),
        answer => answer,
    }
}

#[cfg(test)]
mod tests {
    use hyper::StatusCode;
    use trilith_types::patch::merge;

    use super::*;
    use crate::remote::api::Refusal;

    #[test]
    fn removed_settings_reach_an_api_that_merges_and_one_that_replaces() {
        let parse = |it: &Value| serde_json::from_value::<Spec>(it.clone());
        let old = json!({"memory": 1, "labels": {"a": "1", "b": "2"}, "notes": "x", "ha": false});
        let (old, new) =
            (parse(&old).unwrap(), parse(&json!({"memory": 1, "labels": {"b": "2"}})).unwrap());
        let merges = |body: &Value| {
            let mut spec = json!(old);
            merge(&mut spec, &body["spec"]);
            Ok(parse(&spec)?)
        };
        let replaces = |body: &Value| {
            let refusal = |it: serde_json::Error| {
                Refusal::new(StatusCode::BAD_REQUEST, it.to_string().as_bytes())
            };
            Ok(parse(&body["spec"]).map_err(refusal)?)
        };
        assert_eq!(send(&old, &new, merges).unwrap(), new);
        assert_eq!(send(&old, &new, replaces).unwrap(), new);
    }
}
