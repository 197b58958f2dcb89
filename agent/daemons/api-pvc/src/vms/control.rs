//! Starts, stops and moves VMs, and promotes mirrors.

use serde_json::{Value, json};
use trilith_cluster::access::Role;
use trilith_cluster::vms::api::VmView;
use trilith_endpoints as endpoints;
use trilith_pvc::imports::Import;
use trilith_pvc::labels::{self, DISABLED, LAST_NODE, METHOD};
use trilith_types::names::NodeName;
use trilith_types::vms::Power;

use super::{find, label, last_node};
use crate::failure::Failure;
use crate::{Answer, Ask, message, receive};

pub(super) async fn state(ask: Ask) -> Answer {
    let state = ask.choice("state", &["start", "restart", "shutdown", "stop", "disable"])?;
    let disabled = (state == "disable").then_some("yes");
    if let Some(import) = receive::find(&ask) {
        return promote(&ask, import, disabled).await;
    }
    let vm = find(&ask)?;
    if state == "restart" && vm.power != Power::On {
        return Err(Failure::conflict(format!("{} does not run: start it", vm.name)));
    }
    // The role `user` may start a VM, but not change its labels. The label counts only while the VM is off.
    if disabled.is_some() || ask.backend.require_role(Role::Admin).is_ok() {
        label(&ask, &vm, DISABLED, disabled).await?;
    }
    let power = match state {
        "start" => Power::On,
        "stop" => Power::Cut,
        "disable" if ask.is("force") || vm.power == Power::Cut => Power::Cut,
        _ => Power::Off,
    };
    let reply = match state {
        "restart" => ask.send(endpoints::restart_vm(&vm.name), Value::Null).await?,
        _ => ask.send(endpoints::change_vm(&vm.name), json!({"power": power})).await?,
    };
    // Scripts start a VM right after this, which would cancel a stop that is still under way.
    if power == Power::Cut {
        ask.wait(&reply).await?;
        return Ok(message(format!("{} is off.", vm.name)));
    }
    Ok(message(format!("{state} {}: {}", vm.name, ask.follow(&reply).await?)))
}

/// Turns a mirror into a VM.
async fn promote(ask: &Ask, Import { name, .. }: &Import, disabled: Option<&str>) -> Answer {
    let state = ask.choice("state", &["start", "stop", "disable"])?;
    if !ask.is("force") {
        return Err(Failure::conflict(format!(
            "{name} is a mirror, and may still run in PVC: use `pvc vm mirror promote` there, or `trilith pvc finish {name}`"
        )));
    }
    let power = if state == "start" { Power::On } else { Power::Off };
    let reply = ask.send(endpoints::finish_import(name), json!({"power": power})).await?;
    let rest = async {
        label(ask, &reply.json::<VmView>()?, DISABLED, disabled).await?;
        ask.follow(&reply).await
    };
    let word = rest.await.map_err(|why| {
        Failure::conflict(format!(
            "{name} is a VM of this cluster now, so do not start it in PVC. But: {why}"
        ))
    })?;
    Ok(message(format!("{name} is a VM of this cluster now; {state}: {word}")))
}

pub(super) async fn migrate(ask: Ask) -> Answer {
    let (vm, action) = (find(&ask)?, ask.choice("action", &["migrate", "unmigrate", "move"])?);
    let name = &vm.name;
    let (to, back) = match (action, last_node(&vm)) {
        ("unmigrate", None) => return Err(Failure::conflict(format!("{name} was not migrated"))),
        ("unmigrate", last) => (last, None),
        ("migrate", Some(last)) if !ask.is("force") => {
            return Err(Failure::conflict(format!(
                "{name} was migrated from {last}: unmigrate it, or use --force"
            )));
        }
        ("migrate", last) => (ask.text("node"), last.or(vm.node.as_ref().map(NodeName::as_str))),
        _ => (ask.text("node"), None),
    };
    let is_live = ask.is("force_live") || labels::get(&vm.spec, METHOD).is_some();
    let request = json!({"to": to, "fallback": if is_live { "stay" } else { "restart" }});
    let reply = ask.send(endpoints::move_vm(&vm.name), request).await?;
    label(&ask, &vm, LAST_NODE, back).await?;
    Ok(message(format!("{action} {name}: {}", ask.follow(&reply).await?)))
}
