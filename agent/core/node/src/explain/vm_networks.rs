//! Explains the trunks, tunnels and exits for the networks of VMs.

use trilith_config::cluster_file::{Config, VmNetworks};

use super::{Section, fact, list, section, setting};

/// The section about the networks of VMs.
pub(super) fn vm_networks(config: &Config) -> Section {
    let (given, site) = (&config.settings.vm_networks, config.site());
    let trunks = given.trunks.iter().map(|(name, trunk)| {
        let functions = match trunk.virtual_functions {
            0 => String::new(),
            count => format!(", {count} virtual functions on each node"),
        };
        let value = format!("link {}, VLANs {}{functions}", trunk.link, list(&trunk.vlans, "none"));
        fact(format!("trunk {name}"), value, "given")
    });
    let mut facts: Vec<_> = trunks.collect();
    let Some(overlay) = site.overlay else {
        facts.push(fact("managed networks", "none", "they need IPv4 on cluster"));
        return section("networks of VMs", facts);
    };
    facts.extend([
        setting("VNIs", &overlay.vnis, &VmNetworks::DEFAULT.vnis),
        fact("MTU", overlay.mtu, "the smallest MTU of cluster, less 50 bytes for VXLAN"),
        setting("NAT", &given.nat, &VmNetworks::DEFAULT.nat),
    ]);
    for prefix in &given.routed {
        let mut peers = config.settings.frr.iter().flat_map(|frr| &frr.peers);
        let because = if peers.any(|peer| peer.address.is_ipv4() == prefix.addr().is_ipv4()) {
            "all coordinators announce it to frr.peers"
        } else {
            "the routers need a static route to the floating address: incoming packets pass the primary"
        };
        facts.push(fact("routed", prefix, because));
    }
    section("networks of VMs", facts)
}
