//! Finds out whether a management controller (BMC) or an outlet belongs to a node. With a wrong
//! address in the cluster file, another server would lose its power, and the node would count as
//! off while it runs.

use std::collections::BTreeMap;

pub use crate::records::stored::fencing::{Problems, Server};
use serde_json::Value;
use trilith_types::names::{NodeId, NodeName};

/// The servers of the nodes, as the nodes have reported them.
pub type Servers = BTreeMap<NodeId, (NodeName, Server)>;

/// Checks that the server which a BMC describes is this node. Values that several nodes have prove
/// nothing.
///
/// # Errors
///
/// The reason, as text for people.
pub fn identify(node: NodeId, found: &Server, servers: &Servers) -> Result<(), String> {
    let mut owners: BTreeMap<NodeId, &NodeName> = BTreeMap::new();
    let known: Vec<_> =
        servers.iter().map(|(id, (name, server))| (*id, name, server.marks())).collect();
    for mark in found.marks() {
        let mut matching = known.iter().filter(|(.., marks)| marks.contains(&mark));
        if let Some((id, name, _)) = matching.next()
            && matching.next().is_none()
        {
            owners.insert(*id, *name);
        }
    }
    match owners.iter().find(|(id, _)| **id != node) {
        Some((_, other)) => Err(format!("its BMC is that of {other}: correct `bmc.address` in the cluster file")),
        None if owners.is_empty() => Err("its BMC reports neither its UUID nor its serial number: check `bmc.address` in the cluster file".to_owned()),
        None => Ok(()),
    }
}

/// Reads the output of `ipmitool chassis power status`; `None`: it names neither state.
pub fn is_on(output: &str) -> Option<bool> {
    match output.trim().to_lowercase().strip_prefix("chassis power is ")? {
        "on" => Some(true),
        "off" => Some(false),
        _ => None,
    }
}

/// Reads the power of a `ComputerSystem` of Redfish. A server that is being switched off still
/// counts as on.
pub fn system_is_on(system: &Value) -> Option<bool> {
    Some(!system.get("PowerState")?.as_str()?.eq_ignore_ascii_case("off"))
}

/// Checks that the label of an outlet has the name of a node as a word. `list` is the output of the
/// action `list` of a fence agent. The action `status` would report an outlet that does not exist
/// as off.
///
/// # Errors
///
/// The reason, as text for people.
pub fn identify_outlet(node: &NodeName, number: u32, list: &str) -> Result<(), String> {
    let prefix = format!("{number},");
    let Some(label) = list.lines().find_map(|line| line.strip_prefix(&prefix)) else {
        return Err("the PDU does not have it: correct `number` in the cluster file".to_owned());
    };
    let mut words = label.split(|it: char| !it.is_ascii_alphanumeric() && it != '-');
    if words.any(|word| word.eq_ignore_ascii_case(node.as_str())) {
        return Ok(());
    }
    let label: String = label.trim().chars().take(40).collect();
    Err(format!(
        "its label is {label:?}: check the cable, and write {node} into the label on the PDU"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vms::decision::tests::id;

    /// The result for node 1. Both nodes have the same serial number of their boards.
    fn identified(uuid: &str, inventory: &str) -> Result<(), String> {
        let server = |number: u16| {
            let serials = [format!("S{number}A7"), "B77X".to_owned()].into();
            let uuid = format!("4c4c4544-0042-3510-8052-b4c04f4d4e3{number}");
            (id(number), (format!("n{number}").try_into().unwrap(), Server { uuid, serials }))
        };
        identify(id(1), &Server::of_ipmi(uuid, inventory), &[server(1), server(2)].into())
    }

    #[test]
    fn only_a_value_of_this_node_alone_identifies_it() {
        let uuid = " 44 45 4C 4C 42 00 10 35 80 52 b4 c0 4f 4d 4e 31\n";
        assert_eq!(identified(uuid, ""), Ok(()));
        assert_eq!(identified("", " Product Serial        : S1A7\n"), Ok(()));
        assert!(identified(uuid, " Product Serial : S2A7").unwrap_err().contains("that of n2"));
        for inventory in
            ["", " Board Serial : B77X", " Product Serial : S3A7", " Product Name : S1A7"]
        {
            assert!(identified(&"00 ".repeat(16), inventory).unwrap_err().contains("neither"));
        }
    }

    #[test]
    fn a_system_of_redfish_is_off_only_when_that_is_complete() {
        let state = |state: &str| system_is_on(&serde_json::json!({ "PowerState": state }));
        assert_eq!(["On", "PoweringOff", "Off"].map(state), [Some(true), Some(true), Some(false)]);
        assert_eq!(system_is_on(&serde_json::json!({ "PowerState": null })), None);
    }

    #[test]
    fn an_outlet_needs_the_name_of_its_node_in_its_label() {
        let (node, list) =
            ("hv1".to_owned().try_into().unwrap(), "1,HV1 left\n2,hv10\n3,hv1-old\n14,hv1\n");
        let accepted: Vec<u32> =
            (1..20).filter(|it| identify_outlet(&node, *it, list).is_ok()).collect();
        assert_eq!(accepted, [1, 14]);
        assert!(identify_outlet(&node, 4, list).unwrap_err().contains("does not have it"));
    }

    #[test]
    fn only_the_word_off_means_off() {
        let outputs = [
            "Chassis Power is on\n",
            "Chassis Power is OFF",
            "",
            "Chassis Power Control: Down/Off",
        ];
        assert_eq!(outputs.map(is_on), [Some(true), Some(false), None, None]);
    }
}
