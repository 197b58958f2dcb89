//! Tags, names and the placement of VMs.

use serde_json::json;
use trilith_cluster::vms::api::spec_patch;
use trilith_endpoints as endpoints;
use trilith_pvc::labels::{self, AUTOSTART, METHOD, PROFILE};
use trilith_types::names::BadValue;
use trilith_types::vms::Spec;

use super::{edit, find};
use crate::failure::Failure;
use crate::{Answer, Ask, instead, message, partly};

/// The value of `migration_max_downtime` that PVC's client sends by default, in milliseconds.
const USUAL_DOWNTIME: u32 = 300;

/// Checks the settings in a request, and returns those without an effect.
pub(crate) fn left_out(ask: &Ask) -> Result<Vec<String>, Failure> {
    let choice = |name, words: &[&str]| ask.text(name).map(|_| ask.choice(name, words)).transpose();
    if choice("migration_method", &["none", "live", "shutdown"])? == Some("shutdown") {
        return Err(instead(
            "a move always tries a live migration first: stop the VM before you move it",
        ));
    }
    let selector = choice("selector", &["none", "mem", "memprov", "vcpus", "load", "vms"])?;
    let selector = selector
        .filter(|it| ["vcpus", "load", "vms"].contains(it))
        .map(|it| format!("the selector {it}"));
    let downtime = ask.parsed::<u32>("migration_max_downtime")?.filter(|it| *it != USUAL_DOWNTIME);
    Ok(selector.into_iter().chain(downtime.map(|_| "the longest downtime".to_owned())).collect())
}

/// Applies the settings and the tags in a request.
pub(crate) fn apply(ask: &Ask, spec: &mut Spec) -> Result<(), BadValue> {
    if let Some(nodes) = ask.all("limit").next() {
        let nodes = nodes.split(',').filter(|node| !node.is_empty());
        spec.placement.nodes =
            nodes.map(|node| node.to_owned().try_into()).collect::<Result<_, _>>()?;
    }
    if let Some(starts) = ask.flag("autostart") {
        labels::set(spec, AUTOSTART, starts.then_some("yes"))?;
    }
    if let Some(method) = ask.text("migration_method") {
        labels::set(spec, METHOD, (method == "live").then_some(method))?;
    }
    if ask.all("profile").next().is_some() {
        labels::set(spec, PROFILE, ask.text("profile"))?;
    }
    ask.all("user_tags").try_for_each(|tag| labels::add_tag(spec, tag, false))?;
    ask.all("protected_tags").try_for_each(|tag| labels::add_tag(spec, tag, true))
}

pub(super) async fn change(ask: Ask) -> Answer {
    let (vm, left_out) = (find(&ask)?, left_out(&ask)?);
    let has_others =
        ["limit", "autostart", "profile"].iter().any(|it| ask.all(it).next().is_some());
    if !left_out.is_empty() && !has_others && ask.text("migration_method") != Some("live") {
        return Err(instead(
            "the cluster chooses nodes by their memory, and the downtime by itself",
        ));
    }
    edit(&ask, &vm, |spec| apply(&ask, spec)).await?;
    Ok(partly(&format!("{} is changed.", vm.name), &left_out))
}

pub(super) async fn tag(ask: Ask) -> Answer {
    let (vm, tag, action) =
        (find(&ask)?, ask.need("tag")?, ask.choice("action", &["add", "remove"])?);
    let change = |spec: &mut Spec| match action {
        "add" => labels::add_tag(spec, tag, ask.is("protected")),
        _ => labels::remove_tag(spec, tag),
    };
    edit(&ask, &vm, change).await?;
    Ok(message(format!("The tags of {} are changed.", vm.name)))
}

pub(super) async fn rename(ask: Ask) -> Answer {
    let vm = find(&ask)?;
    let mut spec = vm.spec.clone();
    let name = labels::set_name(&mut spec, ask.need("new_name")?)?;
    let mut change = spec_patch(&vm.spec, &spec);
    change["name"] = json!(name);
    let call = endpoints::change_vm(&vm.name);
    ask.forward(call.target(), &vm.version, change.to_string().into()).await?;
    Ok(message(format!("{} is {name} now.", vm.name)))
}
