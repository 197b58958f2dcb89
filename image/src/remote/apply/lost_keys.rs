//! Replaces the SSH keys of a lost computer in VMs and templates. `trilith cluster recover` has listed them in a file.
//!
//! The file stays, because backups and the trash can bring the keys back at any later time.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::vms::api::{ViewState, VmPage, VmView};
use trilith_cluster::vms::seed::change::{ChangeSeed, LostKeys};
use trilith_cluster::vms::templates::{Template, TemplateList, TemplateOptions};
use trilith_endpoints as endpoints;
use trilith_types::names::{SshKey, VmName};

use super::until;
use crate::cluster::recovery::LOST_KEYS;
use crate::cluster::{Cluster, Unlocked, own_keys};
use crate::exit;
use crate::progress::Progress;
use crate::remote::api::Api;
use crate::terminal::confirmed;

/// The note of a restore that does not replace the keys itself.
pub(crate) const REMINDER: &str =
    "backups may have SSH keys of the lost computer: run `trilith apply` after the restore";

/// Searches VMs and templates for the lost keys. If it finds any, asks and replaces them.
pub(super) fn replace(cluster: &Cluster, unlocked: &Unlocked<'_>, yes: bool) -> Result<()> {
    let file = cluster.file.with_file_name(LOST_KEYS);
    if !file.exists() {
        return Ok(());
    }
    let keys = read(&file)?;
    let mut api = Api::new(cluster.clone(), unlocked.admin()?)?;
    let VmPage { vms, .. } =
        until(&Progress::start(), "the API answers", || api.get(&endpoints::list_vms()))?;
    let vms = affected(&mut api, vms, &keys).with_context(|| remedy(&file))?;
    let TemplateList { mut templates } = api.get(&endpoints::list_templates())?;
    templates.retain(|it| keys.replace(&it.options.ssh_keys).is_some());
    let mut names: Vec<String> = vms.iter().map(ToString::to_string).collect();
    names.extend(templates.iter().map(|it| format!("the template {}", it.name)));
    if names.is_empty() {
        return Ok(());
    }
    require_successor(&keys)?;
    let question = format!(
        "The SSH keys of this computer will replace those of the lost one in {}.",
        names.join(", ")
    );
    ensure!(yes || confirmed(&question)?, remedy(&file));
    for Template { name, options, .. } in templates {
        let Some(ssh_keys) = keys.replace(&options.ssh_keys) else { continue };
        let options = TemplateOptions { ssh_keys, ..options };
        api.call(&endpoints::save_template(&name), &options)?;
    }
    in_vms(&mut api, &vms, &keys).with_context(|| remedy(&file))
}

/// The file with the lost keys, if there is one beside the cluster file.
pub(crate) fn file(api: &Api) -> Option<PathBuf> {
    let path = api.cluster_file()?.with_file_name(LOST_KEYS);
    path.exists().then_some(path)
}

/// Replaces the lost keys in a VM that has returned from a backup or the trash. `name` can also be its ID.
pub(crate) fn replace_in_restored(api: &mut Api, name: &str) -> Result<()> {
    let Some(file) = file(api) else { return Ok(()) };
    let keys = read(&file)?;
    let VmPage { mut vms, .. } = api.get(&endpoints::list_vms())?;
    vms.retain(|vm| vm.name.as_str() == name || vm.id.as_str() == name);
    if vms.is_empty() {
        exit::note(REMINDER);
    }
    let result = affected(api, vms, &keys).and_then(|found| in_vms(api, &found, &keys));
    result.with_context(|| format!("{name} is restored, but {}", remedy(&file)))
}

/// Refuses settings for cloud-init that would give a lost key back to a VM.
pub(crate) fn refuse_in_seeds<'a>(
    api: &Api,
    seeds: impl Iterator<Item = (&'a VmName, &'a ChangeSeed)>,
) -> Result<()> {
    let Some(file) = file(api) else { return Ok(()) };
    let keys = read(&file)?;
    let with_lost_key = seeds.filter(|(_, seed)| keys.are_given_by(seed));
    let names: Vec<&str> = with_lost_key.map(|(name, _)| name.as_str()).collect();
    ensure!(
        names.is_empty(),
        "the file gives an SSH key of the lost computer to {}: replace the keys that {} lists in `ssh_keys` and in the user data",
        names.join(", "),
        file.display()
    );
    Ok(())
}

fn remedy(file: &Path) -> String {
    format!(
        "VMs may still accept the lost computer: run `trilith apply`, or delete {} to keep its keys",
        file.display()
    )
}

/// The keys in the file, and the other keys of this computer.
fn read(file: &Path) -> Result<LostKeys> {
    let parse = |line: &str| SshKey::try_from(line.to_owned()).ok();
    let lost: Vec<SshKey> = fs::read_to_string(file)?.lines().filter_map(parse).collect();
    let mut new: Vec<SshKey> = own_keys::find().iter().filter_map(|(_, key)| parse(key)).collect();
    new.retain(|key| lost.iter().all(|it| it.data() != key.data()));
    Ok(LostKeys { lost, new })
}

/// Refuses a replacement that would leave the owner without a key.
fn require_successor(keys: &LostKeys) -> Result<()> {
    ensure!(
        !keys.new.is_empty(),
        "this computer has no SSH key to replace the lost ones: create one with `ssh-keygen`, and run `trilith apply`"
    );
    Ok(())
}

fn request(keys: &LostKeys) -> ChangeSeed {
    ChangeSeed { lost_keys: Some(keys.clone()), ..ChangeSeed::default() }
}

/// The VMs that have a lost key. Prints the names of those that cannot be searched.
fn affected(api: &mut Api, mut vms: Vec<VmView>, keys: &LostKeys) -> Result<Vec<VmName>> {
    vms.retain(|vm| vm.spec.share.is_none() && vm.state != ViewState::Deleting);
    let mut found = Vec::new();
    let mut unread = Vec::new();
    for vm in vms {
        if vm.spec.hardware.no_seed {
            unread.push(vm.name.to_string());
            continue;
        }
        let plan = api.call_or_empty(&endpoints::change_seed(&vm.name).plan(), &request(keys));
        if !matches!(plan, Ok(None)) {
            require_successor(keys)?;
        }
        if plan.with_context(|| format!("cannot replace the keys of {}", vm.name))?.is_some() {
            found.push(vm.name);
        }
    }
    if !unread.is_empty() {
        exit::note(&format!(
            "these VMs have no cloud-init, so remove the keys in {LOST_KEYS} from them yourself: {}",
            unread.join(", ")
        ));
    }
    Ok(found)
}

fn in_vms(api: &mut Api, names: &[VmName], keys: &LostKeys) -> Result<()> {
    for name in names {
        api.call(&endpoints::change_seed(&name), &request(keys))
            .with_context(|| format!("cannot replace the keys of {name}"))?;
        exit::note(&format!(
            "restart {name}: cloud-init replaces the keys of the lost computer at its next boot"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacement_needs_a_key_of_this_computer() {
        let key =
            "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqti";
        let mut keys = LostKeys::default();
        assert!(require_successor(&keys).unwrap_err().to_string().contains("`ssh-keygen`"));
        keys.new.push(SshKey::try_from(key.to_owned()).unwrap());
        require_successor(&keys).unwrap();
    }
}
