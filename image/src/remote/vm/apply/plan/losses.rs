//! Finds the changes that weaken the protection of an object. A key that is missing in a file is enough for each of them.

use trilith_types::networks::Group;
use trilith_types::networks::acl::{AclRule, Action};
use trilith_types::networks::rules::{Protocol, Rule};
use trilith_types::vms::Spec;

use crate::remote::vm::enroll::resets_variables;

/// The losses of a VM, each as the words after "will".
pub(super) fn of_vm(old: &Spec, new: &Spec) -> Vec<String> {
    let mut losses = Vec::new();
    if old.protect && !new.protect {
        losses.push("lose its protection from deletion".to_owned());
    }
    if old.secure_boot && !new.secure_boot {
        losses.push("lose Secure Boot and its variables of UEFI".to_owned());
    } else if resets_variables(old, new) {
        losses.push("lose its variables of UEFI, with boot entries and enrolled keys".to_owned());
    }
    if old.tpm && (old.secure_boot, old.firmware) != (new.secure_boot, new.firmware) {
        losses.push("boot in another way, after which its TPM no longer unlocks disks".to_owned());
    }
    // The schedules are in the cluster file, which a person with a token lacks. So every label counts.
    for (key, value) in &old.labels {
        if new.labels.get(key) != Some(value) {
            losses.push(format!("lose the label {key}={value}, and any backups that select it"));
        }
    }
    for (number, (was, now)) in (1_usize..).zip(old.nics.iter().zip(&new.nics)) {
        let result = if now.groups.is_empty() { ", which then passes all connections" } else { "" };
        for group in was.groups.difference(&now.groups) {
            losses.push(format!("lose the security group {group} on NIC {number}{result}"));
        }
        if was.down && !now.down {
            losses.push(format!("get back the link of NIC {number}, which is unplugged"));
        }
        if was.no_balancer && !now.no_balancer {
            losses.push(format!("join the load balancers that select it, on NIC {number}"));
        }
    }
    if new.nics.len() < old.nics.len() {
        losses.push(format!("keep {} of its {} NICs", new.nics.len(), old.nics.len()));
    }
    match (old.snapshots, new.snapshots) {
        (Some(_), None) => losses.push("get no more scheduled snapshots".to_owned()),
        (Some(was), Some(now)) if now.keep < was.keep => {
            losses.push(format!("keep {} scheduled snapshots instead of {}", now.keep, was.keep));
        }
        _ => {}
    }
    losses
}

/// The losses of a network, from its ACL.
pub(super) fn of_acl(old: &[AclRule], new: &[AclRule]) -> Vec<String> {
    let lost = old.iter().filter(|rule| rule.action == Action::Drop && !new.contains(rule));
    lost.map(|rule| format!("lose its present rule {}, which drops connections", rule.name))
        .collect()
}

/// The loss of a security group whose outbound rules return to their default.
pub(super) fn of_group(old: &Group, new: &Group) -> Option<String> {
    let any = Rule { protocol: Protocol::Any, peer: None };
    (new.outbound.contains(&any) && !old.outbound.contains(&any))
        .then(|| "allow all outbound connections".to_owned())
}
