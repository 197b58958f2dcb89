//! `/provisioner`: each template is a profile, from which VMs are created.

use serde_json::{Value, json};
use trilith_cluster::vms::templates::{Template, TemplateOptions};
use trilith_endpoints as endpoints;
use trilith_pvc::labels;
use trilith_pvc::objects::Content;
use trilith_types::names::TemplateName;
use trilith_types::vms::{Nic, Spec};

use super::{Answer, Ask, Route, instead, message, objects, partly, route};
use crate::failure::Failure;

pub(super) fn routes() -> Vec<Route> {
    vec![
        route("GET /provisioner/profile", "limit", list),
        route("GET /provisioner/profile/*", "", list),
        route(
            "POST /provisioner/profile",
            "name profile_type system_template network_template storage_template userdata script ova arg+",
            add,
        ),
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

/// Saves a template with the present content of the parts.
async fn add(ask: Ask) -> Answer {
    if ask.text("ova").is_some() || ask.text("profile_type").is_some_and(|it| it != "provisioner") {
        return Err(instead("`trilith image add` reads OVA files"));
    }
    if ask.text("userdata").is_some_and(|it| it != "empty") {
        return Err(instead(
            "user data can have secrets, so it is not stored: use `trilith vm create --user-data`",
        ));
    }
    let name = TemplateName::try_from(ask.need("name")?.to_owned())?;
    if ask.records.templates.contains_key(name.as_str()) {
        return Err(Failure::conflict(format!("there is a profile {name} already")));
    }
    ask.send(endpoints::save_template(&name), json!({"spec": join(&ask)?})).await?;
    let left_out = ask.text("arg").map(|_| "the arguments of the script".to_owned());
    Ok(partly(&format!("The profile {name} is created."), left_out.as_slice()))
}

/// The description of a VM with the parts that a request names.
fn join(ask: &Ask) -> Result<Spec, Failure> {
    let mut spec = Spec::new(0, 0);
    ask.need("system_template")?;
    for argument in ["system_template", "network_template", "storage_template", "script"] {
        let Some(name) = ask.text(argument).filter(|it| (argument, *it) != ("script", "empty"))
        else {
            continue;
        };
        match objects::find(&ask.records, argument.trim_end_matches("_template"), name)?
            .content
            .clone()
        {
            Content::System(system) => spec = *system,
            Content::Network(all) => {
                spec.nics = all
                    .iter()
                    .map(|it| ask.names.network(it).map(Nic::new))
                    .collect::<Result<_, _>>()?;
            }
            Content::Storage(all) => spec.disks = all.into_values().collect(),
            Content::Script(image) => {
                let first = spec
                    .disks
                    .first_mut()
                    .ok_or_else(|| Failure::bad("a script needs a storage template with a disk"));
                first?.image = Some(image);
            }
            Content::Pool { .. } => {}
        }
    }
    Ok(spec)
}

async fn delete(ask: Ask) -> Answer {
    let name = &find(&ask)?.name;
    ask.send(endpoints::delete_template(name), Value::Null).await?;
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
    Ok(ask.task("provisioner.create", &ask.send(endpoints::create_vms(), request).await?))
}
