//! `trilith inventory`: the VMs in the JSON format of Ansible's inventory scripts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use anyhow::Result;
use clap::Args;
use serde_json::{Value, json};
use trilith_cluster::networks::api::PublicView;
use trilith_cluster::vms::api::{VmPage, VmView};
use trilith_endpoints as endpoints;
use trilith_types::networks::{Target, Transport};

use super::api::Reach;
use crate::cluster::config;
use crate::exit::Exit;

/// The port of SSH in a VM.
const SSH: u16 = 22;

/// Print the VMs as a dynamic inventory for Ansible.
///
/// There is a group for each label, state and node.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Print all groups and hosts, which is the default.
    #[arg(long, conflicts_with = "host")]
    list: bool,
    /// Print the variables of this VM.
    #[arg(long, value_name = "NAME")]
    host: Option<String>,
    /// Use the VMs' own addresses, even if they have public ones.
    #[arg(long)]
    private: bool,
    #[command(flatten)]
    reach: Reach,
}

/// Runs the command.
pub(crate) fn run(Options { list, host, private, reach }: &Options) -> Result<Exit> {
    reach.with(|api| {
        let VmPage { vms, .. } = api.get(&endpoints::list_vms())?;
        let publics = if *private {
            Vec::new()
        } else {
            api.get(&endpoints::list_public_addresses())?.publics
        };
        let answer = if let (false, Some(name)) = (*list, host) {
            let vm = vms.iter().find(|it| it.name.as_str() == name);
            vm.map_or_else(|| json!({}), |it| variables(it, &publics))
        } else {
            inventory(&vms, &publics)
        };
        config::print(&format!("{answer:#}\n"))?;
        Ok(Exit::Ok)
    })
}

fn inventory(vms: &[VmView], publics: &[PublicView]) -> Value {
    let mut members = BTreeMap::<String, BTreeSet<&str>>::new();
    for vm in vms {
        for group in groups(vm) {
            members.entry(group).or_default().insert(vm.name.as_str());
        }
    }
    let hosts: Value = vms.iter().map(|vm| (vm.name.as_str(), variables(vm, publics))).collect();
    let all = members.into_iter().map(|(group, names)| (group, json!({"hosts": names})));
    all.chain([("_meta".to_owned(), json!({"hostvars": hosts}))]).collect()
}

/// Returns the groups of a VM. Their prefixes keep labels apart from groups such as `all`.
fn groups(vm: &VmView) -> Vec<String> {
    let mut names = vec!["trilith".to_owned(), format!("state_{}", vm.state)];
    names.extend(vm.node.iter().map(|node| format!("node_{node}")));
    names.extend(vm.spec.labels.iter().map(|(key, value)| format!("label_{key}_{value}")));
    names.iter().map(|it| it.replace(|c: char| !c.is_ascii_alphanumeric(), "_")).collect()
}

/// Returns the variables of a VM. Ansible evaluates templates in every text without the mark `__ansible_unsafe`. The
/// types of the unmarked values allow no braces.
fn variables(vm: &VmView, publics: &[PublicView]) -> Value {
    let labels = vm.spec.labels.iter();
    let labels: Value =
        labels.map(|(key, it)| (key.as_str(), json!({"__ansible_unsafe": it}))).collect();
    let public = publics.iter().filter(|it| it.vms.contains(&vm.name)).find_map(entrance);
    let own = vm.addresses.iter().copied().find(|it| is_remote(*it));
    let address = public.map(|it| it.0).or(own);
    // Without an address, Ansible would connect to any host that has the name of the VM.
    let host = address.map_or_else(|| "no-address.invalid".to_owned(), |it| it.to_string());
    let mut all = json!({
        "ansible_host": host,
        "trilith_id": vm.id,
        "trilith_state": vm.state,
        "trilith_node": vm.node,
        "trilith_addresses": vm.addresses,
        "trilith_labels": labels,
    });
    if let Some((_, Some(port))) = public {
        all["ansible_port"] = port.into();
    }
    all
}

/// Returns a public address, with its forwarded port, if it leads to SSH in exactly one VM.
fn entrance(PublicView { public, .. }: &PublicView) -> Option<(IpAddr, Option<u16>)> {
    let has_ssh = public.service.is_none_or(|it| it.transport == Transport::Tcp && it.to == SSH);
    let port = public.service.map(|it| it.port);
    (has_ssh && matches!(public.target, Target::Port(_))).then_some((public.address, port))
}

/// Whether an address is neither this computer nor local to a link. A guest can report any address.
fn is_remote(address: IpAddr) -> bool {
    match address.to_canonical() {
        any if any.is_loopback() || any.is_unspecified() => false,
        IpAddr::V4(it) => !it.is_link_local(),
        IpAddr::V6(it) => !it.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vm(addresses: &[&str]) -> VmView {
        let spec = json!({"cpus": 1, "memory": 1 << 30, "disks": [], "labels": {"a.b": "{{7*7}}"}});
        let vm = json!({"id": "01234567-89ab-4def-8000-000000000001", "name": "web1", "spec": spec,
            "state": "running", "node": "hv-1", "power": "on", "created": 0, "creator": "a",
            "version": "1", "addresses": addresses});
        serde_json::from_value(vm).unwrap()
    }

    #[test]
    fn labels_become_groups_and_never_templates() {
        let all = inventory(&[vm(&[])], &[]);
        for group in ["trilith", "state_running", "node_hv_1", "label_a_b___7_7__"] {
            assert_eq!(all[group], json!({"hosts": ["web1"]}), "{all}");
        }
        let own = &all["_meta"]["hostvars"]["web1"];
        assert_eq!(own["trilith_labels"]["a.b"], json!({"__ansible_unsafe": "{{7*7}}"}));
        assert_eq!(own["ansible_host"], "no-address.invalid");
    }

    #[test]
    fn the_address_of_a_host_leads_to_its_ssh() {
        let vm = vm(&["127.0.0.1", "::ffff:127.0.0.1", "fe80::1", "10.0.0.5"]);
        let (card, group) = (json!({"port": "52:00:00:00:00:01"}), json!({"group": "web"}));
        let service = |to: u16| json!({"transport": "tcp", "port": 2222, "to": to});
        for (target, service, expected) in [
            (&card, Value::Null, json!(["192.0.2.1", null])),
            (&card, service(SSH), json!(["192.0.2.1", 2222])),
            (&card, service(80), json!(["10.0.0.5", null])),
            (&group, service(SSH), json!(["10.0.0.5", null])),
        ] {
            let public = json!({"name": "a", "tenant": "a", "address": "192.0.2.1",
                "service": service, "target": target, "vms": ["web1"]});
            let all = variables(&vm, &[serde_json::from_value(public).unwrap()]);
            assert_eq!(json!([all["ansible_host"], all["ansible_port"]]), expected);
        }
    }
}
