//! Explains the section `ups`.

use trilith_config::cluster_file::ups::Ups;
use trilith_config::cluster_file::{Node, Role};
use trilith_types::names::{NutCommand, NutName};

use super::{Fact, Section, fact, section, setting};

pub(super) fn ups(ups: &Ups, node: &Node) -> Section {
    let usual = "shutdown.return";
    let command = ups.command.as_ref().map_or(usual, NutCommand::as_str);
    let after = match &ups.after {
        Some(after) => fact("on battery at most", after, "given"),
        None => fact("on battery at most", "by its runtime, else 5m", "Trilith's default"),
    };
    let charge = setting("charge for VMs in %", &ups.min_charge, &20);
    section("UPS", vec![source(ups, node), after, setting("command", &command, &usual), charge])
}

/// Explains from where a node reads the state of the UPS.
fn source(ups: &Ups, node: &Node) -> Fact {
    let (value, because) = match (&ups.attached, &ups.server) {
        _ if node.role == Role::Hypervisor => ("nowhere".to_owned(), "only coordinators read it"),
        (Some(it), _) if it.node == node.id => {
            let driver = it.driver.as_ref().map_or("usbhid-ups", NutName::as_str);
            (format!("the driver {driver}"), "it is attached to this node")
        }
        (_, Some(it)) => (format!("{} on {}, port {}", it.name, it.address, it.port), "given"),
        (_, None) => ("nowhere".to_owned(), "it is attached to another node"),
    };
    fact("read from", value, because)
}

#[cfg(test)]
mod tests {
    use crate::explain::explain;
    use trilith_config::cluster_file::load;

    #[test]
    fn each_node_names_its_way_to_the_ups() {
        let lab = include_str!("../../../../../tests/clusters/valid/lab.yaml");
        let ups = "ups: {attached: {node: 1}, server: {address: 192.0.2.9}}";
        let config = load(&format!("{lab}\n{ups}\n")).unwrap();
        let sections =
            config.nodes.values().flat_map(|it| explain(&config, it.id).unwrap().sections);
        let sources: Vec<String> =
            sections.filter(|it| it.title == "UPS").map(|it| it.facts[0].value.clone()).collect();
        let server = "ups on 192.0.2.9, port 3493";
        assert_eq!(sources, ["the driver usbhid-ups", server, server, "nowhere"]);
    }
}
