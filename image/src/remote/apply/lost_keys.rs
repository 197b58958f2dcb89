//! Replaces the SSH keys of a lost computer in VMs and templates. `trilith cluster recover` has listed them in a file.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use hyper::Method;
use trilith_core::cluster::vms::api::{VmList, VmView};
use trilith_core::cluster::vms::seed::change::{ChangeSeed, LostKeys};
use trilith_core::cluster::vms::templates::{Template, TemplateList, TemplateOptions};
use trilith_core::types::names::SshKey;

use super::until;
use crate::cluster::recovery::LOST_KEYS;
use crate::cluster::{Cluster, Unlocked, own_keys};
use crate::exit;
use crate::progress::Progress;
use crate::remote::api::Api;
use crate::terminal::confirmed;

/// Asks, replaces the keys, and removes the file. It stays while there is no VM, because a lost site has yet to restore its own.
pub(super) fn replace(cluster: &Cluster, unlocked: &Unlocked<'_>, yes: bool) -> Result<()> {
    let file = cluster.file.with_file_name(LOST_KEYS);
    if !file.exists() {
        return Ok(());
    }
    let parse = |line: &str| SshKey::try_from(line.to_owned()).ok();
    let keys = LostKeys {
        lost: fs::read_to_string(&file)?.lines().filter_map(parse).collect(),
        new: own_keys::find().iter().filter_map(|(_, key)| parse(key)).collect(),
    };
    let mut api = Api::new(cluster.clone(), unlocked.admin()?)?;
    let VmList { vms } = until(&Progress::start(), "the API answers", || api.get("/v1/vms"))?;
    if vms.is_empty() {
        return Ok(());
    }
    let question = "In each VM and template that has an SSH key of the lost computer, the keys of this one will replace it.";
    let remedy =
        format!("run `trilith apply` again, or delete {} to keep the keys", file.display());
    ensure!(yes || confirmed(question)?, "VMs still accept the lost computer: {remedy}");
    in_templates(&mut api, &keys)?;
    let change = ChangeSeed { lost_keys: Some(keys), ..ChangeSeed::default() };
    for vm in vms.iter().filter(|it| !it.spec.hardware.no_seed && it.spec.share.is_none()) {
        api.change::<VmView>(&Method::PATCH, &format!("/v1/vms/{}/seed", vm.name), &change)
            .with_context(|| format!("cannot replace the keys of {}: {remedy}", vm.name))?;
    }
    exit::note(
        "restart the VMs: cloud-init replaces the keys of the lost computer at their next boot",
    );
    Ok(fs::remove_file(&file)?)
}

fn in_templates(api: &mut Api, keys: &LostKeys) -> Result<()> {
    let TemplateList { templates } = api.get("/v1/templates")?;
    for Template { name, options, .. } in templates {
        let Some(ssh_keys) = keys.replace(&options.ssh_keys) else { continue };
        let options = TemplateOptions { ssh_keys, ..options };
        api.change::<Template>(&Method::PUT, &format!("/v1/templates/{name}"), &options)?;
    }
    Ok(())
}
