//! Ports of all services. The firewall opens only these.

/// The agents' peer API, HTTPS, on the cluster network.
pub const PEERS: u16 = crate::peers::PORT;
/// The agents' API for operators, HTTPS, on the upstream network.
pub const OPERATORS: u16 = trilith_config::operators::PORT;
/// The keepers of coordinators, TLS, on the cluster network and the storage network.
pub const KEEPER: u16 = 29814;
/// The connections of a VM that has moved, from its old node: TLS, on the cluster network.
pub const CONNECTIONS: u16 = 29815;
/// Replication between clusters: mutual TLS, on the upstream network of coordinators.
pub const REPLICATION: u16 = 29816;
/// The monitors, mutual TLS, on the cluster network.
pub const MONITOR: u16 = 29817;
/// Prometheus, mutual TLS, on the loopback address of coordinators.
pub const PROMETHEUS: u16 = 29818;
/// The tunnels of managed networks: VXLAN (RFC 7348), on the cluster network.
pub const VXLAN: u16 = 4789;
/// The API for VMs, HTTPS, on the upstream network.
pub const API: u16 = trilith_config::operators::API_PORT;
/// PVC's API, HTTPS, on the upstream network, if the cluster file names its clients.
pub const PVC: u16 = trilith_types::pvc::PORT;
/// ZooKeeper's port for clients, TLS, on the cluster network: the one that its documentation uses for TLS.
pub const ZOOKEEPER: u16 = crate::zookeeper::CLIENT_PORT;
/// ZooKeeper's port for followers of the leader, TLS, on the cluster network.
pub const ZOOKEEPER_QUORUM: u16 = 2888;
/// ZooKeeper's port for elections, TLS, on the cluster network.
pub const ZOOKEEPER_ELECTION: u16 = 3888;
/// Patroni's REST API, mutual TLS, on the cluster network.
pub const PATRONI: u16 = crate::patroni::PORT;
/// libvirt's TLS port, on the cluster network.
pub const LIBVIRT: u16 = 16514;
/// Live migration: QEMU listens on one of these ports for each incoming VM, on the cluster network. The agent reserves
/// them, as it must for any port from 32768 on.
pub const MIGRATION: (u16, u16) = (49152, 49215);
/// BGP (RFC 4271), on the cluster network and towards upstream routers.
pub const BGP: u16 = 179;
/// BFD: control and echo over one hop (RFC 5881), control over several (RFC 5883).
pub const BFD: [u16; 3] = [3784, 3785, 4784];
/// NTP, on the cluster network.
pub const NTP: u16 = 123;
/// Ceph's monitors, version 2 of the protocol only, on Ceph's public network.
pub const CEPH_MONITOR: u16 = 3300;
/// Ceph's OSDs and managers (`ms_bind_port_min`, `ms_bind_port_max`), on both of Ceph's networks.
pub const CEPH: (u16, u16) = (6800, 7568);
/// SNMP, on the upstream network of coordinators, if the cluster file names its clients.
pub const SNMP: u16 = 161;
/// SSH, on the upstream network.
pub const SSH: u16 = 22;
