//! Explains BMC, disks, and the CPUs and memory that are reserved.

use trilith_config::cluster_file::{Bmc, BmcProtocol, DiskSelector, Node, Osd, Reserve};

use super::{Fact, Section, fact, list, section};

fn way(bmc: &Bmc) -> &'static str {
    match (bmc.protocol, &bmc.fingerprint) {
        (BmcProtocol::Ipmi, _) => "",
        (BmcProtocol::Redfish, Some(_)) => " by Redfish",
        (BmcProtocol::Redfish, None) => " by Redfish, unused without a fingerprint",
    }
}

/// Explains the use of the node's hardware.
pub(super) fn hardware(node: &Node) -> Section {
    let mut facts = vec![match &node.bmc {
        Some(bmc) => fact(
            "bmc",
            format!("{}@{}{}, password in secret {}", bmc.user, bmc.address, way(bmc), bmc.secret),
            "the coordinators switch the node off there when it hangs",
        ),
        None => fact("bmc", "none", "no bmc is given"),
    }];
    facts.extend(node.outlets.iter().map(|it| {
        let value = format!(
            "{} of {}@{}, passphrase in secret {}",
            it.number, it.user, it.address, it.secret
        );
        fact("outlet", value, "the coordinators switch all outlets off if no BMC does it")
    }));
    facts.push(match &node.system_disk {
        Some(disk) => fact("system disk", rule(disk), "the one disk that matches the rule"),
        None => fact("system disk", "none", "no rule is given: the node runs diskless"),
    });
    facts.extend(
        node.mirror_disk
            .iter()
            .map(|disk| fact("mirror disk", rule(disk), "the node keeps running on either disk")),
    );
    if node.system_disk.is_none() {
        facts.push(match &node.var_disk {
            Some(disk) => fact("disk of /var", rule(disk), "the one disk that matches the rule"),
            None => fact("disk of /var", "none", "no rule is given: /var is memory"),
        });
    }
    facts.extend(node.encrypt_var.then(|| fact("/var", "encrypted", "the TPM opens it")));
    facts.extend(node.network_boot_first.then(|| fact("boot order", "network first", "given")));
    if !node.wipe.is_empty() {
        let names = list(node.wipe.iter().cloned(), "");
        let disk = if node.system_disk.is_some() { "system disk" } else { "disk of /var" };
        facts.push(fact(format!("{disk} wipe"), names, "data on these disks may be destroyed"));
    }
    facts.extend(node.osds.iter().flat_map(osd));
    if node.osds.is_empty() {
        facts.push(fact("osds", "none", "no rule is given"));
    }
    facts.extend(reserved(&node.reserve));
    let because = if node.witness { "it is a witness" } else { "runs_vms is false" };
    facts.extend((!node.runs_vms).then(|| fact("VMs", "none", because)));
    let devices = node.vm_devices.iter();
    facts.extend(devices.map(|(name, path)| fact(format!("device {name} for VMs"), path, "given")));
    let labels = node.labels.iter().map(|(key, value)| format!("{key}={value}"));
    facts.push(fact("labels", list(labels, "none"), "the node's own over node_defaults"));
    section("hardware", facts)
}

/// CPUs and memory that VMs may not use, with the terms of each sum.
fn reserved(reserve: &Reserve) -> [Fact; 2] {
    let given = |parts: String| format!("given; the default is {parts}");
    let (cpus, parts) = (reserve.advised_cpus(), reserve.cpu_parts());
    let cpus = match reserve.cpus {
        Some(cpus) => fact("reserved CPUs", cpus, given(parts)),
        None => fact("reserved CPUs", cpus, format!("{parts}; at most a third of the node's")),
    };
    let (memory, parts) = (reserve.advised(), reserve.memory_parts());
    let small = match reserve.osd_memory {
        None if reserve.osds.total() > 0 => {
            "; with 2GiB for each OSD where that is over half of the memory"
        }
        _ => "",
    };
    let memory = match reserve.memory {
        Some(memory) => fact("reserved memory", memory, given(parts)),
        None => fact("reserved memory", memory, parts + small),
    };
    [cpus, memory]
}

fn rule(disk: &DiskSelector) -> String {
    let DiskSelector { id, path, serial, wwn, model, kind, transport, min_size, max_size } = disk;
    let criteria = [
        id.as_ref().map(|id| format!("id {id}")),
        path.as_ref().map(|path| format!("path {path}")),
        serial.as_ref().map(|serial| format!("serial {serial}")),
        wwn.as_ref().map(|wwn| format!("WWN {wwn}")),
        model.as_ref().map(|model| format!("model {model}")),
        kind.map(|kind| kind.to_string()),
        transport.map(|transport| format!("by {transport}")),
        min_size.map(|size| format!("at least {size}")),
        max_size.map(|size| format!("at most {size}")),
    ];
    list(criteria.into_iter().flatten(), "any")
}

fn osd(osd: &Osd) -> Vec<Fact> {
    let Osd { disk, count, per_disk, class, db, encrypted, system_size, auto_replace, overwrite } =
        osd;
    let encrypted = if *encrypted { ", encrypted" } else { "" };
    let total = u32::from(count.get()) * u32::from(per_disk.get());
    let class = class.map_or_else(|| "from the disk type".to_owned(), |class| class.to_string());
    let osds = if total == 1 { "OSD" } else { "OSDs" };
    let disks = if count.get() == 1 { "disk" } else { "disks" };
    let because = format!("{total} {osds} ({count} {disks} × {per_disk}); device class {class}");
    let mut facts = vec![fact("osds", format!("{}{encrypted}", rule(disk)), because)];
    if let Some(db) = db {
        let because = format!("{} for each OSD", db.size);
        facts.push(fact("osd metadata", rule(&db.disk), because));
    }
    facts.extend(
        system_size
            .map(|size| fact("system size", size, "the OSD gets the rest of the system disk")),
    );
    if *auto_replace {
        facts.push(fact(
            "osds replaced",
            "automatically",
            "when a new disk is in the bay of a missing one",
        ));
    }
    if !overwrite.is_empty() {
        let names = list(overwrite.iter().cloned(), "");
        facts.push(fact("osds overwrite", names, "data on these disks may be destroyed"));
    }
    facts
}
