//! The losses of single nodes.

use std::collections::{BTreeMap, BTreeSet};

use trilith_config::cluster_file::{Config, Link, LinkKind, Node, Osd};

use super::{Loss, Losses};

/// The losses of all nodes. Nodes with the same loss share an item.
pub(super) fn between(before: &Config, after: &Config) -> Vec<Loss> {
    let gone = before.nodes.values().filter(|node| after.node(node.id).is_none());
    let gone = gone.map(|node| {
        let mut all = Losses::default();
        all.add(true, "", "it leaves the cluster, with its room for VMs and its copies of data");
        let keys = format!(
            "its system disk keeps valid keys for all disks of VMs, and perhaps for the backups: unless you erase or keep \
             that disk, run `trilith cluster replace-node {}` before you remove the node",
            node.name
        );
        all.add(true, "", &keys);
        (node, all)
    });
    let present = after.nodes.values().map(|node| {
        let (mut all, was) = (Losses::default(), before.node(node.id));
        all.erased(was, node);
        if let Some(was) = was {
            all.disks(was, node);
            all.devices(was, node);
        }
        (node, all)
    });
    grouped(gone.chain(present))
}

/// The losses when these nodes are installed.
pub fn of_installation<'a>(nodes: impl Iterator<Item = &'a Node>) -> Vec<Loss> {
    grouped(nodes.map(|node| {
        let mut all = Losses::default();
        all.erased(None, node);
        (node, all)
    }))
}

fn grouped<'a>(nodes: impl Iterator<Item = (&'a Node, Losses)>) -> Vec<Loss> {
    let mut names: BTreeMap<Loss, Vec<&str>> = BTreeMap::new();
    for (node, Losses(all)) in nodes {
        for loss in all {
            names.entry(loss).or_default().push(node.name.as_str());
        }
    }
    let joined = |(loss, names): (Loss, Vec<&str>)| Loss {
        key: format!("nodes[{}]{}", names.join(", "), loss.key),
        ..loss
    };
    names.into_iter().map(joined).collect()
}

impl Losses {
    /// Adds the disks that may be erased from now on.
    fn erased(&mut self, was: Option<&Node>, is: &Node) {
        let named = |node: &Node| -> BTreeSet<(&str, String)> {
            let osds = node.osds.iter().flat_map(|rule| &rule.overwrite);
            let system = node.wipe.iter().map(|disk| (".wipe", disk.clone()));
            system.chain(osds.map(|disk| (".osds", disk.clone()))).collect()
        };
        for (key, disk) in named(is).difference(&was.map_or_default(named)) {
            self.add(true, key, &format!("everything on the disk {disk} can be destroyed"));
        }
    }

    fn disks(&mut self, was: &Node, is: &Node) {
        let count = |node: &Node, counts: fn(&Osd) -> bool| -> u32 {
            let rules = node.osds.iter().filter(|rule| counts(rule));
            rules.map(|rule| u32::from(u16::from(rule.count))).sum()
        };
        let sinks = |counts: fn(&Osd) -> bool| count(is, counts) < count(was, counts);
        let rises = |counts: fn(&Osd) -> bool| count(is, counts) > count(was, counts);
        let stop = "OSDs without a rule stop at the next restart, and their copies are lost";
        self.add(sinks(|_| true), ".osds", stop);
        let is_plain = count(was, |rule| rule.encrypted) > 0 && rises(|rule| !rule.encrypted);
        self.add(is_plain, ".osds", "new OSDs are not encrypted");
        let is_automatic = count(was, |rule| rule.auto_replace) == 0 && rises(|it| it.auto_replace);
        let removed =
            "with auto_replace, the OSDs of a missing disk are removed without a question";
        self.add(is_automatic, ".osds", removed);
        let plain = "/var is not encrypted after the next installation";
        self.add(was.encrypt_var && !is.encrypt_var, ".encrypt_var", plain);
        let sealed = "/var is encrypted for the TPM, which cannot be undone";
        self.add(!was.encrypt_var && is.encrypt_var, ".encrypt_var", sealed);
        let single = "a failed disk of the mirror is no longer replaced";
        self.add(was.mirror_disk.is_some() && is.mirror_disk.is_none(), ".mirror_disk", single);
        let has_disk = |node: &Node| node.system_disk.is_some() || node.var_disk.is_some();
        let key = if was.system_disk.is_some() { ".system_disk" } else { ".var_disk" };
        let memory = "after a boot from a medium or the network, /var is in memory only";
        self.add(has_disk(was) && !has_disk(is), key, memory);
    }

    fn devices(&mut self, was: &Node, is: &Node) {
        let unfenced = "the cluster has fewer means to switch the server off when it hangs";
        self.add(was.bmc.is_some() && is.bmc.is_none(), ".bmc", unfenced);
        self.add(is.outlets.len() < was.outlets.len(), ".outlets", unfenced);
        let readable = "new boot media have its secrets without encryption";
        self.add(was.matches.tpm.is_some() && is.matches.tpm.is_none(), ".match.tpm", readable);
        self.add(was.runs_vms && !is.runs_vms, ".runs_vms", "the cluster has less room for VMs");
        for name in was.vm_devices.keys() {
            let gone = format!("VMs with the device {name} no longer start there");
            self.add(!is.vm_devices.contains_key(name), ".vm_devices", &gone);
        }
        let ports = |link: &Link| match &link.kind {
            LinkKind::Bond(bond) => bond.ports.len(),
            LinkKind::Nic(_) | LinkKind::Vlan { .. } | LinkKind::Bridge { .. } => 1,
        };
        for (name, link) in &was.links {
            let is_thinner = is.links.get(name).is_some_and(|now| ports(now) < ports(link));
            self.add(is_thinner, &format!(".links.{name}"), "the bond has fewer ports");
        }
    }
}
