//! Checks the section `pvc`.

use ipnet::IpNet;
use trilith_types::pvc::{LAST_VNI, Pvc};
use trilith_types::vms::volumes::POOL;

use super::{Check, items};
use crate::cluster_file::given::Table;
use crate::cluster_file::problem::error;
use crate::cluster_file::raw::{List, Prefix, RawFile};

/// The settings. Each number and each name of PVC has one meaning.
pub(super) fn values(check: Check<'_>, file: &RawFile) -> Pvc {
    let mut pvc = Pvc::default();
    let Some(raw) = file.pvc.get() else { return pvc };
    pvc.clients = clients(check, &raw.clients);
    for (name, given) in raw.networks.get().into_iter().flat_map(Table::entries) {
        let Some((vni, spot)) = given.at() else { continue };
        let help = "`pvc network list` shows the numbers";
        if !(1..=LAST_VNI).contains(vni) {
            check.tell(error(spot, format!("a VNI is 1 to {LAST_VNI}")).help(help));
        } else if pvc.networks.values().any(|other| other == vni) {
            check.tell(error(spot, "another network has this VNI").help(help));
        }
        pvc.networks.insert(name.clone(), *vni);
    }
    for (pool, names) in raw.pools.get().into_iter().flat_map(Table::entries) {
        for (name, spot) in items(names) {
            if !pool.as_str().starts_with(POOL) {
                let help = format!("the key is a pool of this cluster: write `{POOL}: [{pool}]`");
                check.tell(error(spot, format!("there is no pool {pool}")).help(help));
            } else if pvc.pools.values().flatten().any(|other| other == name) {
                check.tell(error(spot, "this name is there twice").help("remove one of them"));
            }
            pvc.pools.entry(pool.clone()).or_default().push(name.clone());
        }
    }
    pvc
}

/// The prefixes to which a port is open.
pub(super) fn clients(check: Check<'_>, list: &List<Prefix>) -> Vec<IpNet> {
    let mut all = Vec::new();
    for (prefix, spot) in items(list) {
        let net = prefix.0;
        if net != net.trunc() {
            let help = format!(
                "write {}, or {}/{} for one host",
                net.trunc(),
                net.addr(),
                net.max_prefix_len()
            );
            check.tell(error(spot, format!("{net} has host bits")).help(help));
        }
        all.push(net);
    }
    all
}
