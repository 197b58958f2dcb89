//! Explains the settings of the whole host: routes, units, files.

use trilith_config::cluster_file::Config;
use trilith_types::names::NodeId;

use super::{Fact, Section, fact, section};
use crate::network::Route;
use crate::{desired, services};

/// Explains the routes beyond those that the kernel derives from addresses.
pub(super) fn routes(config: &Config, id: NodeId) -> Option<Section> {
    let desired = desired::network(config, id)?;
    let facts: Vec<Fact> = desired.routes.iter().map(|it| route(config, it)).collect();
    (!facts.is_empty()).then(|| section("routes", facts))
}

fn route(config: &Config, route: &Route) -> Fact {
    let Route { destination, gateway, link, metric: _ /* only orders them */, mtu } = route;
    let mtu = mtu.map_or_else(String::new, |mtu| format!(", packets up to {mtu} bytes"));
    let mut subnets = config.networks.distinct.iter().flat_map(|network| &network.subnets);
    let because = match (gateway, subnets.any(|subnet| subnet.net == *destination)) {
        (Some(_), _) if destination.prefix_len() == 0 => "the gateway of upstream",
        (Some(_), true) => "another subnet of a core network",
        (Some(_), false) => "a static route",
        (None, true) => "the network's MTU is less than the link's",
        (None, false) => "a router outside of the subnet",
    };
    let via = gateway.map_or_default(|gateway| format!("via {gateway} "));
    fact(destination.to_string(), format!("{via}on {link}{mtu}"), because)
}

/// The title of the section of [`services()`].
pub(super) const UNITS_AND_FILES: &str = "units and files";

/// Explains the units that the agent starts and the files that it writes.
pub(super) fn services(config: &Config, id: NodeId) -> Option<Section> {
    let desired = desired::services_outline(config, id)?;
    let units = desired.units.keys();
    let units = units.map(|unit| fact("unit", unit.as_str(), "the agent keeps it running"));
    let instances = desired.instances.iter().map(|(template, instances)| {
        let why = format!("one for each {}/{}*", instances.folder, instances.prefix);
        fact("units", template.as_str(), why)
    });
    let files = desired.files.iter().map(|(path, file)| {
        // The content is partly secret.
        let services::File { mode, owner, checker, content: _, initial: _ } = file;
        let because = match checker {
            None => "the agent writes it".to_owned(),
            Some(checker) => format!("the agent writes it after {checker} has accepted it"),
        };
        fact("file", format!("{path}, mode {mode:04o}, {owner}"), because)
    });
    let facts: Vec<Fact> = units.chain(instances).chain(files).collect();
    (!facts.is_empty()).then(|| section(UNITS_AND_FILES, facts))
}
