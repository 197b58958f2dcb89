//! `/provisioner`: each template is a profile, from which VMs are created.

use serde_json::{Value, json};
use trilith_core::cluster::vms::templates::{Template, TemplateOptions};
use trilith_pvc::labels;

use super::{Answer, Ask, Route, instead, message, route};
use crate::failure::Failure;

pub(super) fn routes() -> Vec<Route> {
    vec![
        route("GET /provisioner/profile", "limit", list),
        route("GET /provisioner/profile/*", "", list),
        route("DELETE /provisioner/profile/*", "", delete),
        route("POST /provisioner/create", "name profile define_vm? start_vm? arg+", create),
    ]
}

fn find(ask: &Ask) -> Result<&Template, Failure> {
    let name = ask.name_or(0, "profile")?;
    let found = ask.records.templates.get(name).map(|it| &it.value);
    found.ok_or_else(|| {
        Failure::missing("template from `trilith template save` for the profile", name)
    })
}

async fn list(ask: Ask) -> Answer {
    let all = ask.records.templates.keys().zip(1..).map(|(name, id)| {
        json!({
            "id": id, "name": name, "type": "provisioner", "userdata": "empty", "script": "N/A", "ova": "N/A",
            "system_template": name, "network_template": name, "storage_template": name, "arguments": [],
        })
    });
    Ok(ask.select(("profile", 0), &["name"], all.collect())?.into())
}

async fn delete(ask: Ask) -> Answer {
    let name = &find(&ask)?.name;
    ask.send("DELETE", &format!("/v1/templates/{name}"), Value::Null).await?;
    Ok(message(format!("The template {name} is deleted.")))
}

async fn create(ask: Ask) -> Answer {
    if ask.flag("define_vm") == Some(false) || ask.text("arg").is_some() {
        return Err(instead(
            "no script runs, and the VM is always defined: use `trilith vm create --user-data`",
        ));
    }
    let template = find(&ask)?;
    let TemplateOptions { mut spec, ssh_keys } = template.options.clone();
    let name = labels::set_name(&mut spec, ask.need("name")?)?;
    labels::set(&mut spec, labels::PROFILE, Some(template.name.as_str()))?;
    let power = if ask.flag("start_vm") == Some(false) { "off" } else { "on" };
    let request =
        json!({"names": [name], "spec": spec, "seed": {"ssh_keys": ssh_keys}, "power": power});
    Ok(ask.task("provisioner.create", &ask.send("POST", "/v1/vms", request).await?))
}
