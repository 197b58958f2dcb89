//! Finds and reads the files of one cluster in an Ansible inventory.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use trilith_config::cluster_file::decode;

use super::convert::Inventory;
use super::hosts::Hosts;
use crate::output::folder;

/// Endings of the files from which Ansible reads variables, besides files without an ending.
const ENDINGS: [&str; 3] = ["yml", "yaml", "json"];

/// Reads the hosts file and the variables of one cluster.
pub(super) fn read(file: &Path, given: &Path, group: Option<&str>) -> Result<Inventory> {
    let hosts = Hosts::parse(&text(file)?).with_context(|| cannot_read(file))?;
    ensure!(given.is_dir(), "{} is not a folder: name the folder group_vars", given.display());
    let given =
        if given.file_name().is_some() { given.to_owned() } else { given.canonicalize()? };
    let is_inner = |name: &&str| !hosts.members(name).is_empty() && find(&given, name).is_none();
    let inner = given.file_name().and_then(|name| name.to_str()).filter(is_inner);
    let root = if inner.is_some() { folder(&given) } else { &given };
    let group = choose(&hosts, root, group.or(inner))?;
    let (layers, mut files) = (hosts.layers(&group), Vec::new());
    for path in layers.iter().filter_map(|name| find(root, name)) {
        collect(&path, &mut files)?;
    }
    let others = hosts.overlapping(&group).into_iter().filter(|name| !layers.contains(name));
    let above = if root.file_name().is_some() { folder(root).to_owned() } else { root.join("..") };
    let host_vars = above.join("host_vars");
    let of_hosts = hosts.members(&group).into_iter().filter_map(|name| find(&host_vars, name));
    let unread = others.filter_map(|name| find(root, name)).chain(of_hosts);
    let unread = unread.map(|path| path.display().to_string()).collect();
    Ok(Inventory { hosts, group, files, unread })
}

/// Returns the group of the cluster: the wanted one, or the only one with hosts and variables.
fn choose(hosts: &Hosts, root: &Path, wanted: Option<&str>) -> Result<String> {
    let is_cluster = |name: &str| !hosts.members(name).is_empty() && find(root, name).is_some();
    let clusters: Vec<&str> = hosts.groups().filter(|name| is_cluster(name)).collect();
    let all = clusters.join(", ");
    match (wanted, clusters.as_slice()) {
        (Some(name), _) if is_cluster(name) => Ok(name.to_owned()),
        (None, [only]) => Ok((*only).to_owned()),
        (_, []) => bail!(
            "no group has both hosts in the hosts file and variables in {}: list the nodes below \
             `[CLUSTER]`, where CLUSTER is the name of a folder in group_vars",
            root.display()
        ),
        (Some(name), _) => {
            bail!("the inventory has no cluster {name}: use --group with one of {all}")
        }
        (None, _) => bail!("the inventory has several clusters: use --group with one of {all}"),
    }
}

/// Returns the folder or file with the variables of a group or host.
fn find(root: &Path, name: &str) -> Option<PathBuf> {
    let files = ENDINGS.iter().map(|ending| root.join(format!("{name}.{ending}")));
    std::iter::once(root.join(name)).chain(files).find(|path| path.exists())
}

/// Adds the name and text of a file, or those of all variable files below a folder in name order.
fn collect(path: &Path, files: &mut Vec<(String, String)>) -> Result<()> {
    if !path.is_dir() {
        files.push((path.display().to_string(), text(path)?));
        return Ok(());
    }
    let entries = fs::read_dir(path).and_then(|all| all.map(|it| Ok(it?.path())).collect());
    let mut entries: Vec<PathBuf> = entries.with_context(|| cannot_read(path))?;
    entries.sort();
    for entry in entries {
        let name = entry.file_name().unwrap_or_default().to_string_lossy();
        let has_variables = name.rsplit_once('.').is_none_or(|(_, end)| ENDINGS.contains(&end));
        if has_variables && !name.starts_with('.') && !name.ends_with('~') {
            collect(&entry, files)?;
        }
    }
    Ok(())
}

fn text(file: &Path) -> Result<String> {
    let bytes = fs::read(file).with_context(|| cannot_read(file))?;
    let text = decode(&bytes).with_context(|| cannot_read(file))?;
    let text = text.trim_start_matches('\u{feff}');
    ensure!(
        !text.starts_with("$ANSIBLE_VAULT"),
        "{} is encrypted: copy the inventory to a private folder, run `ansible-vault decrypt` on \
         this file there, and import the copy",
        file.display()
    );
    Ok(text.to_owned())
}

fn cannot_read(path: &Path) -> String {
    format!("cannot read {}", path.display())
}
