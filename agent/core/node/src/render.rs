//! Renders the configuration files of a node's services: each file is a pure function of the cluster file, the node and
//! its secrets. There is one module for each service; comments in the files explain the settings.
//!
//! Secret files are in `/run/trilith/<service>`, in memory. The others are at the services' default paths, in the
//! overlay of `/etc` that the agent fills at each boot.

pub mod api; // settings of the API for VMs
pub mod backups; // targets of backups, with their keys
pub mod ceph; // ceph.conf and keyrings
pub mod chrony; // chrony.conf
pub mod firewall; // rules of nftables
pub mod frr; // frr.conf and the list of daemons
pub mod host; // host name, hosts, resolv.conf
pub mod journal; // size of the journal, and forwarding to a log server
pub mod keeper; // settings of the keeper
pub mod libvirt; // libvirtd.conf, qemu.conf and their certificates
pub mod monitor; // settings of the monitor
pub mod networks; // settings for the networks of VMs
pub mod patroni; // patroni.yml with Postgres in it
pub mod prometheus; // the history of metrics
pub mod records; // accounts for the records of VMs
pub mod rollout; // settings of the rollout controller
pub mod snmp; // snmpd.conf
pub mod ssh; // SSH access for operators
mod tls; // a service's own copy of the node's certificate
pub mod ups; // the driver of a UPS
pub mod var; // the encryption of /var
pub mod zookeeper; // zoo.cfg and its certificates

#[cfg(test)]
mod tests;

use std::net::{IpAddr, Ipv4Addr};

use trilith_config::cluster_file::{Config, NetworkName, Node, NodeNetwork, Role};
use trilith_config::secrets::NodeSecrets;
use trilith_types::names::NodeId;

use crate::network::desired::address;
use crate::ports;
use crate::services::{Desired, Limits};

/// Input of all rendered files of one node.
#[derive(Debug, Clone, Copy)]
pub struct Facts<'a> {
    /// The whole cluster.
    pub config: &'a Config,
    /// The node.
    pub node: &'a Node,
    /// The secrets of the node.
    pub secrets: &'a NodeSecrets,
    /// Memory and disk size of the node.
    pub size: Size,
}

/// Size of a node in bytes; 0 if unknown.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Size {
    /// Size of the memory.
    pub memory: u64,
    /// Size of the file system of /var.
    pub var: u64,
}

impl<'a> Facts<'a> {
    /// The facts of a node; `None` if the cluster has no such node.
    pub fn new(config: &'a Config, id: NodeId, secrets: &'a NodeSecrets) -> Option<Self> {
        Some(Self { config, node: config.node(id)?, secrets, size: Size::default() })
    }

    /// Whether the node is a coordinator.
    fn coordinates(&self) -> bool {
        self.node.role == Role::Coordinator
    }

    /// The address on which this node's services listen on a network.
    ///
    /// A checked cluster file gives every node an address on every core network. Without one, the loopback address is
    /// used, which is not reachable from outside.
    fn own(&self, network: NetworkName) -> IpAddr {
        address(self.node, network).unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST))
    }

    /// Every coordinator with its address on a network, by ID.
    fn coordinators(&self, network: NetworkName) -> impl Iterator<Item = (&'a Node, IpAddr)> {
        let nodes = self.config.coordinator_nodes();
        nodes.filter_map(move |node| Some((node, address(node, network)?)))
    }

    /// The floating addresses of a network, if this node can hold them.
    fn floating(self, network: NetworkName) -> impl Iterator<Item = IpAddr> + use<'a> {
        let network = self.config.networks.get(network).filter(|_| self.node.is_full_coordinator());
        network.into_iter().flat_map(|it| &it.subnets).filter_map(|subnet| subnet.floating)
    }

    /// The networks of this node that are rings.
    fn rings(self) -> impl Iterator<Item = &'a NodeNetwork> {
        self.node.networks.iter().filter(|network| network.is_ring())
    }

    /// ZooKeeper's servers, `ADDRESS:PORT`.
    fn zookeeper_servers(&self) -> Vec<String> {
        let servers = self.coordinators(NetworkName::Cluster);
        servers.map(|(_, own)| format!("{}:{}", bracketed(own), ports::ZOOKEEPER)).collect()
    }

    /// The node's name with the cluster's domain.
    fn full_name(&self, node: &Node) -> String {
        format!("{}.{}", node.name, self.config.domain)
    }

    /// The subject of a node's general certificate.
    fn certificate_subject(&self, node: &Node) -> String {
        tls::subject(&self.full_name(node))
    }
}

/// Formats an address for use before `:port`.
fn bracketed(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => format!("[{address}]"),
    }
}

/// All units and files of the node.
pub fn services(facts: Facts<'_>) -> Desired {
    let mut all = Desired::default();
    for part in [
        host::desired(facts),
        journal::desired(facts),
        firewall::desired(facts),
        ssh::desired(facts),
        var::desired(facts),
        chrony::desired(facts),
        frr::desired(facts),
        libvirt::desired(facts),
        ceph::desired(facts),
        zookeeper::desired(facts),
        patroni::desired(facts),
        keeper::desired(facts),
        networks::desired(facts),
        ups::desired(facts),
        rollout::desired(facts),
        api::desired(facts),
        backups::desired(facts),
        monitor::desired(facts),
        prometheus::desired(facts),
        snmp::desired(facts),
    ] {
        all.add(part);
    }
    all
}

/// Folder of the permits, which are empty files written by other subjects. They are gone after each boot, so that each
/// subject checks its conditions again.
const PERMITS: &str = "/run/trilith/permits";

/// Limits of services that others depend on: they get more CPU time and disk bandwidth than others on a busy machine.
fn before_others() -> Limits {
    Limits { cpu_weight: Some(1000), io_weight: Some(1000), ..Limits::default() }
}

/// First line of every rendered file.
const HEADER: &str = "# Written by trilithd from the cluster file; changes here are undone.\n";
