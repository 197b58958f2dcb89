//! Derives the VM that a seal becomes. Pools, networks, nodes and devices are those that this cluster chooses.

use trilith_types::names::{BadValue, VmName};
use trilith_types::vms::{Placement, UPSTREAM, volumes};

use super::peers::Peer;
use super::{Replica, Seal};
use crate::backups::SavedVm;

/// The name of a network that removes a card.
pub const NO_NETWORK: &str = "none";
/// The end of the name of a drill's VM.
pub const DRILL: &str = "drill";

/// The name for a copy of a VM.
///
/// # Errors
/// The suffix has more than 17 characters.
pub fn copy_name(vm: &VmName, suffix: &str) -> Result<VmName, BadValue> {
    format!("{:.45}-{suffix}", vm.as_str()).try_into()
}

impl Replica {
    /// The seal from this time, or the newest one.
    ///
    /// # Errors
    /// There is none.
    pub fn seal_at(&self, time: Option<u64>) -> Result<&Seal, BadValue> {
        let name = &self.terms.name;
        self.seals.iter().rfind(|it| time.is_none_or(|time| it.created == time)).ok_or_else(|| {
            BadValue(match time {
                None => {
                    format!("the first copy of {name} is not complete, so it cannot start here")
                }
                Some(_) => format!(
                    "{name} has no copy from this time: `trilith replica show {name}` lists all"
                ),
            })
        })
    }

    /// The records of a seal for this cluster. `network` replaces those of all cards.
    ///
    /// # Errors
    /// A network of the peer has no mapping.
    pub fn mapped(
        &self,
        peer: &Peer,
        seal: &Seal,
        network: Option<&str>,
    ) -> Result<SavedVm, BadValue> {
        let (mut saved, former) = (seal.vm.clone(), self.former_spec.as_ref());
        saved.record.confined |= former.is_none();
        let spec = &mut saved.record.spec;
        for ((at, _), disk) in seal.vm.record.spec.numbered_disks().zip(&mut spec.disks) {
            disk.pool = self.pools.get(&disk.part(at)).cloned();
        }
        for volume in &mut saved.volumes {
            volume.pool = self
                .pools
                .get(&volumes::separate(&volume.id))
                .map_or(volumes::POOL, String::as_str)
                .into();
        }
        spec.keep_file_of(former);
        spec.keep_router_label_of(former);
        spec.devices = former.map_or_default(|it| it.devices.clone());
        let own = former.map_or_default(|it| it.placement.clone());
        spec.placement =
            Placement { labels: own.labels, nodes: own.nodes, ..spec.placement.clone() };
        (spec.iso, spec.startup.port) =
            (former.and_then(|it| it.iso.clone()), former.and_then(|it| it.startup.port));
        spec.hardware.second_iso = former.and_then(|it| it.hardware.second_iso.clone());
        for (at, nic) in spec.nics.iter_mut().enumerate() {
            let mapped = if seal.is_own {
                Some(&nic.network)
            } else {
                peer.rules.networks.get(&nic.network)
            };
            nic.network = network.or(mapped.map(String::as_str)).map(str::to_owned).ok_or_else(|| {
                let (theirs, name) = (nic.network.escape_default(), &peer.name);
                BadValue(format!("the network {theirs} of {name} has no mapping: run `trilith peer set {name} --network {theirs}=NAME`"))
            })?;
            let before =
                former.and_then(|it| it.nics.get(at).filter(|it| it.network == nic.network));
            nic.sriov = before.and_then(|it| it.sriov);
            // Only an admin of this cluster gives an unfiltered port, and a drill must stay in its network.
            nic.unfiltered =
                before.filter(|_| network.is_none()).and_then(|it| it.unfiltered.clone());
            if nic.sriov.is_some() || nic.network == UPSTREAM {
                nic.rate = 0;
            }
        }
        Ok(saved)
    }
}
