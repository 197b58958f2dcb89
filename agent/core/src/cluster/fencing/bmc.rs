//! Finds out whether a management controller (BMC) belongs to a node. With a wrong address in the cluster file, another
//! server would lose its power, and the node would count as off while it runs.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::types::machine_marks::is_placeholder;
use crate::types::names::{NodeId, NodeName};

/// The record of the nodes whose BMC cannot be used, each with the reason.
pub const PROBLEMS: &str = "/trilith/vms/bmcs";

/// The value of [`PROBLEMS`].
pub type Problems = BTreeMap<NodeId, String>;

/// A server, as its firmware or its BMC describes it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Server {
    /// Its UUID, in hexadecimal digits with any separators.
    pub uuid: String,
    /// The serial numbers of the product, the board and the case.
    pub serials: BTreeSet<String>,
}

impl Server {
    /// Reads the outputs of `ipmitool raw 6 0x37` and `ipmitool fru print 0`.
    pub fn of_ipmi(uuid: &str, inventory: &str) -> Self {
        let lines = inventory.lines().filter_map(|line| line.split_once(':'));
        let serials = lines.filter(|(key, _)| key.trim().ends_with(" Serial"));
        Self {
            uuid: uuid.to_owned(),
            serials: serials.map(|(_, value)| value.trim().to_owned()).collect(),
        }
    }

    /// The values that can tell it from other servers. Makers write the bytes of a UUID in different orders, so they are
    /// sorted.
    fn marks(&self) -> BTreeSet<String> {
        let digits: Vec<char> =
            self.uuid.to_lowercase().chars().filter(char::is_ascii_hexdigit).collect();
        let mut bytes: Vec<String> = digits.chunks(2).map(String::from_iter).collect();
        bytes.sort();
        let is_real = bytes.first() != bytes.last() && !is_placeholder(&self.uuid);
        let serials =
            self.serials.iter().filter(|it| !it.is_empty() && !is_placeholder(it)).cloned();
        serials.chain(is_real.then(|| bytes.concat())).collect()
    }
}

/// The servers of the nodes, as the nodes have reported them.
pub type Servers = BTreeMap<NodeId, (NodeName, Server)>;

/// Checks that the server which a BMC describes is this node. Values that several nodes have prove nothing.
///
/// # Errors
///
/// The reason, as text for people.
pub fn identify(node: NodeId, found: &Server, servers: &Servers) -> Result<(), String> {
    let marks: Vec<_> =
        servers.iter().map(|(id, (name, server))| (*id, name, server.marks())).collect();
    let only_owner = |mark: String| {
        let mut owners = marks.iter().filter(|(.., marks)| marks.contains(&mark));
        owners.next().filter(|_| owners.next().is_none()).map(|(id, name, _)| (*id, *name))
    };
    let owners: BTreeMap<NodeId, &NodeName> =
        found.marks().into_iter().filter_map(only_owner).collect();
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::vms::decision::tests::id;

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
