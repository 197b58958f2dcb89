//! Servers that are not part of the cluster yet. They were booted from a medium of
//! `trilith usb --discover`, and wait until `trilith discover` finds them, which proposes a cluster
//! file with a node for each. Then `trilith apply` sends them their node bundles.
//!
//! The operator's computer asks on each of its links by multicast, and the servers answer.
//! Everything else goes over mutual TLS, between link-local addresses: a server has no other
//! address, and requests none. Its certificate is only valid for servers and has no name of a node,
//! so no service of the cluster accepts it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;

use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::{Config, Node};
use trilith_config::secrets::needs::CertificateNames;
use trilith_config::secrets::{Identity, Secret};
use trilith_node::diagnosis::disks::Disk;
use trilith_node::hardware_report::Firmware;
use trilith_node::identity::Machine;
use trilith_node::network::{ObservedKind, ObservedLink, Step};
use trilith_types::machine_marks::is_example_mac;
use trilith_types::names::{EndorsementKey, IfName, MacAddr};

pub mod copies; // the copies of the data in a new site of one or two servers
mod defaults; // the rules for OSDs in `node_defaults`
mod disks; // the disk rules of a new node
pub mod lan; // the addresses, DNS and time servers of a new cluster
pub mod leftovers; // data of other systems on the disks
mod links; // the NICs of a new node
mod proposal; // the cluster file with a node for each server
pub mod protection; // the backups and alerts of a new cluster
pub mod sections; // the top-level keys of a cluster file, as text
mod table; // the servers as text
#[cfg(test)]
mod tests;

pub use proposal::{Proposal, Refusal, propose};
pub use table::table;

/// The multicast group of the question: all hosts of a link (RFC 4291, 2.7.1). Switches with MLD
/// snooping forward it to every port, which they do not do for a group of our own without a querier
/// in the network (RFC 4541, 3).
pub const GROUP: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
/// The port of such a server: UDP for the question, TCP for the API. 29812 is the port of
/// `trilith netboot`.
pub const PORT: u16 = 29813;
/// The question.
pub const QUESTION: &[u8] = b"trilith discover 1";
/// The answer. It is not longer than the question, so that the port cannot be used to amplify traffic.
pub const ANSWER: &[u8] = b"trilith server 1";

/// Path of the API: `GET` returns the [`Server`].
pub const SERVER: &str = "/v1/server";
/// Path of the API: `POST` takes the text of a node bundle as a JSON string, with an admin
/// certificate. The answer is the node's status; that of older images is empty.
pub const BUNDLE: &str = "/v1/server/bundle";

/// Name of the file on the boot medium with the key of such a server.
pub const FILE: &str = "discover.pem";
/// The DNS name in its certificate. No node can have it, because of the underscore.
pub const HOST: &str = "_discover";
/// The subject of its certificate.
const SUBJECT: &str = "discover";

/// A server, as it describes itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Server {
    /// Values from the firmware.
    pub firmware: Firmware,
    /// The endorsement key of its TPM, if the TPM has been read.
    pub tpm: Option<EndorsementKey>,
    /// Its memory in bytes.
    pub memory: u64,
    /// The number of logical CPUs.
    pub cpus: usize,
    /// Its network cards.
    pub cards: Vec<Card>,
    /// Its disks.
    pub disks: Vec<Disk>,
    /// The disks that a node cannot boot from, by the kernel's name, each with the driver that the initrd lacks. Older
    /// images report none.
    pub late_drivers: BTreeMap<String, String>,
    /// Whether it accepts another node bundle after a refused installation. Older images do not.
    pub takes_corrections: bool,
}

/// A network card.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Card {
    /// The kernel's name.
    pub name: IfName,
    /// The permanent MAC address.
    pub mac: Option<MacAddr>,
    /// The driver's name.
    #[serde(default)]
    pub driver: Option<String>,
    /// Whether the card is connected by USB.
    #[serde(default)]
    pub usb: bool,
    /// The speed in Mbit/s, if the card has carrier and reports it.
    #[serde(default)]
    pub speed: Option<u32>,
    /// Whether a cable is connected.
    #[serde(default)]
    pub carrier: bool,
    /// The link-local address.
    #[serde(default)]
    pub address: Option<Ipv6Addr>,
}

/// A server that has answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    /// The interface of the operator's computer through which it was found.
    pub interface: String,
    /// Its link-local address there.
    pub address: Ipv6Addr,
    /// The server.
    pub server: Server,
}

impl Server {
    /// The properties that identify the server.
    pub fn machine(&self) -> Machine {
        let macs = self.cards.iter().filter_map(|card| card.mac);
        Machine::with_macs(&self.firmware, macs, self.tpm.clone())
    }

    /// The nodes of the cluster file that this server is. More than one: their `match` has a value
    /// that several servers have.
    pub fn nodes<'a>(&self, config: &'a Config) -> Vec<&'a Node> {
        let machine = self.machine();
        let nodes = config.nodes.values().filter(|node| !is_example(node));
        nodes.filter(|node| machine.fits(&node.matches).is_some()).collect()
    }
}

/// Whether a node is still that of the template of `trilith cluster init`.
fn is_example(node: &Node) -> bool {
    node.matches.macs.iter().any(|mac| is_example_mac(*mac))
}

/// Whether a cluster file has no real node yet.
pub fn is_template(config: &Config) -> bool {
    config.nodes.values().all(is_example)
}

/// The names in the certificate of such a server.
pub fn certificate_names() -> CertificateNames {
    CertificateNames {
        common: SUBJECT.to_owned(),
        dns: BTreeSet::from([HOST.to_owned()]),
        addresses: BTreeSet::new(),
    }
}

/// Reads [`FILE`]: a key, its certificate, and the certificates of the authorities for operators, in
/// PEM format. `None`: one of them is missing.
pub fn identity(pem: &str) -> Option<Identity> {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----\n";
    let (key, rest) = pem.split_once(BEGIN)?;
    let (certificate, authority) = rest.split_once(END)?;
    (key.contains("PRIVATE KEY") && authority.contains(END)).then(|| Identity {
        authority: authority.to_owned(),
        certificate: format!("{BEGIN}{certificate}{END}"),
        key: Secret::from(key.to_owned()),
    })
}

/// The steps that set all network cards up, so that the kernel gives them their link-local
/// addresses. Router advertisements are ignored: the server must not take any other address.
pub fn set_up(links: &[ObservedLink]) -> Vec<Step> {
    let down = links.iter().filter(|link| link.kind == ObservedKind::Nic && !link.up);
    let parameter = |link: &IfName, name: &str| Step::SetSysctl {
        path: format!("net/ipv6/conf/{link}/{name}"),
        value: "0".to_owned(),
    };
    let steps = |ObservedLink { name, .. }: &ObservedLink| {
        [parameter(name, "accept_ra"), parameter(name, "disable_ipv6"), Step::SetUp(name.clone())]
    };
    down.flat_map(steps).collect()
}
