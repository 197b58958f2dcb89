//! Checks the section `dns.publish`.

use std::collections::{BTreeMap, BTreeSet};

use trilith_types::dns::zone_of;
use trilith_types::names::{DomainName, NetName};

use super::{Check, given_or, items};
use crate::cluster_file::dns::{PORT, Publish, Server, TsigAlgorithm};
use crate::cluster_file::given::Table;
use crate::cluster_file::problem::error;
use crate::cluster_file::raw::{RawFile, RawPublish};

/// The longest domain. With the ID of an installation and the name of a VM, it fits into one string of a TXT record.
const LONGEST: usize = 150;

/// Returns `None` without the section, or after reporting an error.
pub(super) fn values(check: Check<'_>, file: &RawFile) -> Option<Publish> {
    let (raw, spot) = file.dns.get()?.publish.at()?;
    let address = check.need(&raw.server, spot, "server", "write `server: 192.0.2.53`");
    let key = check.need(&raw.key, spot, "key", "write `key: trilith`: its name on the server");
    let help = "write `secret: dns`: the key's name in the secrets file";
    let secret = check.need(&raw.secret, spot, "secret", help);
    check.need(&raw.zones, spot, "zones", "write `zones: [example.net, 20.10.in-addr.arpa]`")?;
    let zones: BTreeSet<DomainName> =
        check.distinct(&raw.zones, "the zone").into_iter().map(|(zone, _)| zone).collect();
    let networks = networks(check, raw, &zones);
    let server = Server {
        address: address?,
        port: raw.port.get().map_or(PORT, |it| it.get()),
        key: key?,
        algorithm: given_or(&raw.algorithm, TsigAlgorithm::default()),
        secret: secret?,
    };
    let inherit = items(&raw.inherit).map(|(id, _)| id.clone()).collect();
    Some(Publish { server, zones, networks, inherit })
}

fn networks(
    check: Check<'_>,
    raw: &RawPublish,
    zones: &BTreeSet<DomainName>,
) -> BTreeMap<NetName, DomainName> {
    let mut all = BTreeMap::new();
    for (network, given) in raw.networks.get().into_iter().flat_map(Table::entries) {
        let Some((domain, spot)) = given.at() else { continue };
        if zone_of(zones, domain.as_str()).is_none() {
            let reason = format!("{domain} is in none of the zones");
            check.tell(error(spot, reason).help("add the zone that contains it to `zones`"));
        }
        if domain.as_str().len() > LONGEST {
            let reason = format!("a published domain has at most {LONGEST} characters");
            check.tell(error(spot, reason).help("choose a shorter one"));
        }
        all.insert(network.clone(), domain.clone());
    }
    all
}
