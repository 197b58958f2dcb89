//! Explains the section `dns.publish`.

use trilith_config::cluster_file::dns::{PORT, Publish, TsigAlgorithm};

use super::{Section, fact, list, section, setting};

pub(super) fn dns(publish: &Publish) -> Section {
    let Publish { server, zones, networks, inherit } = publish;
    let mut facts = vec![
        fact("server", &server.address, "given"),
        setting("port", &server.port, &PORT),
        fact("key", format!("{}, in secret {}", server.key, server.secret), "given"),
        setting("algorithm", &server.algorithm.name(), &TsigAlgorithm::default().name()),
        fact("zones", list(zones, "none"), "given"),
    ];
    for (network, domain) in networks {
        facts.push(fact(format!("network {network}"), format!("VM.{domain}"), "given"));
    }
    facts.extend(inherit.iter().map(|id| fact("inherits from", id, "given")));
    section("published names", facts)
}
