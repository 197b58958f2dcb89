//! Moves each VM that has the old key for its disks. QEMU on the new node starts with the new key.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use trilith_cluster::vms::api::{MoveVm, NodeList, VmView};
use trilith_cluster::vms::moves::Fallback;
use trilith_endpoints as endpoints;
use trilith_node::libvirt::Libvirt;
use trilith_types::names::VmName;
use trilith_types::subject::Subject as _;

use crate::exit::Exit;
use crate::progress::Progress;
use crate::remote::api::{Api, Refusal};
use crate::remote::apply::{Change, until};
use crate::remote::vm::moves;

impl Change<'_> {
    /// Moves these VMs, one after the other, so that one free place is enough. Fails if any of them remains.
    pub(super) fn move_vms(&self, progress: &Progress) -> Result<()> {
        let names = until(progress, "libvirt lists the VMs", || self.with_old_key())?;
        if names.is_empty() {
            return Ok(());
        }
        let mut api = Api::new(self.cluster.clone(), self.operator.clone())?;
        let stuck = unmoved(names, |name, number, count| {
            until(progress, "the nodes take VMs", || {
                let NodeList { nodes, .. } = api.get(&endpoints::list_nodes())?;
                let ready = nodes.iter().filter(|it| it.online && it.room.is_some()).count();
                ensure!(ready >= self.present.len(), "see `trilith status`");
                Ok(())
            })?;
            progress.step(&format!("{name} moves to get the new key ({number} of {count})"));
            has_moved(&mut api, name, progress)
        })?;
        let stuck = Vec::from_iter(&stuck & &self.with_old_key()?).join(", ");
        ensure!(
            stuck.is_empty(),
            "the old key for the disks of all VMs is STILL VALID, because these VMs use it and cannot move: {stuck}\n\
             Shut them down, run this command again, and start them"
        );
        until(progress, "no VM has the old key", || {
            let rest = Vec::from_iter(self.with_old_key()?).join(", ");
            ensure!(rest.is_empty(), "these still have it: {rest}");
            Ok(())
        })
    }

    /// The names of the running VMs with the old key, including those that were defined with `virsh`.
    fn with_old_key(&self) -> Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        for (id, mut status) in self.statuses()? {
            let hosting = status.subjects.remove(Libvirt::NAME).and_then(|it| it.details.hosting);
            ensure!(hosting.is_some(), "libvirt on {} does not answer", self.name(id));
            let vms = hosting.into_iter().flat_map(|it| it.vms.into_values());
            names.extend(vms.filter(|vm| vm.old_key).map(|vm| vm.name));
        }
        Ok(names)
    }
}

/// Moves each VM, and returns those that stay. `one` gets a name, its number and the count of the round. A failed move is
/// repeated once after the others: services that reconnect with their new secrets make a node miss a move.
fn unmoved(
    mut names: BTreeSet<String>,
    mut one: impl FnMut(&str, usize, usize) -> Result<bool>,
) -> Result<BTreeSet<String>> {
    for _ in 0..2 {
        let round = names.clone();
        for (number, name) in (1..).zip(&round) {
            if one(name, number, round.len())? {
                names.remove(name);
            }
        }
    }
    Ok(names)
}

/// Moves one VM to any other node. Prints the reason if it stays.
fn has_moved(api: &mut Api, name: &str, progress: &Progress) -> Result<bool> {
    let Ok(name) = VmName::try_from(name.to_owned()) else { return Ok(false) };
    let request = MoveVm { to: None, fallback: Fallback::Stay };
    let moving: Result<VmView> = until(progress, "a coordinator takes the move", || {
        match api.call(&endpoints::move_vm(&name), &request) {
            Err(error) if !error.is::<Refusal>() => Err(error),
            answer => Ok(answer),
        }
    })?;
    let reasons = match moving {
        Ok(vm) => moves::wait(api, vec![vm])?.1,
        Err(refusal) => vec![refusal.to_string()],
    };
    Ok(moves::report(&reasons) == Exit::Ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_move_is_repeated_once_after_the_others() {
        let mut tried = Vec::new();
        let stuck = unmoved(["early", "good", "pinned"].map(String::from).into(), |name, _, _| {
            tried.push(name.to_owned());
            Ok(name == "good" || (name == "early" && tried.len() > 1))
        });
        assert_eq!(Vec::from_iter(stuck.unwrap()), ["pinned"]);
        assert_eq!(tried, ["early", "good", "pinned", "early", "pinned"]);
    }
}
