//! Explains the section `pvc`.

use trilith_types::pvc::{PORT, Pvc};
use trilith_types::vms::is_default;

use super::{Section, fact, list, section};

/// The section about PVC; `None`: the cluster file has none.
pub(super) fn pvc(pvc: &Pvc) -> Option<Section> {
    let Pvc { clients, networks, pools } = pvc;
    let why = format!("they can reach PVC's API on port {PORT} of the coordinators");
    let mut facts = vec![fact("clients", list(clients, "none"), why)];
    facts.extend(
        networks.iter().map(|(name, vni)| fact(format!("network {name}"), vni, "its VNI in PVC")),
    );
    for (name, names) in pools {
        facts.push(fact(format!("pool {name}"), list(names, ""), "its names in PVC"));
    }
    (!is_default(pvc)).then(|| section("pvc", facts))
}
