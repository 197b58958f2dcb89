//! The names of links, and the numbers of routing tables and of marks.
//!
//! The mark of a routed packet selects its routing table: bits 0 to 13 are the number of the tenant, and bits 14 to 29 the
//! number of the port if a public address leads to it.

use trilith_types::names::{MacAddr, hex};

/// The pattern for all links of the networks of VMs.
pub const ALL: &str = trilith_types::networks::LINKS;
/// The beginning of the names of the links for the tagged VLANs of unfiltered ports.
pub const TAGGED: &str = "tr-t";
/// The beginning of libvirt's names for interfaces that share the upstream link.
pub const SHARED: &str = "macvtap";
/// The beginning of libvirt's names for interfaces in the upstream bridge.
pub const BRIDGED: &str = "vnet";
/// The link group of the links that `trilith-network` has created (`IFLA_GROUP`).
pub const GROUP: u32 = 0x7473;
/// The protocol of its routes, rules and neighbours. Neither the kernel nor FRR has assigned it.
pub const PROTOCOL: u8 = 0x75;

/// The bits of a mark that select a routing table.
pub const SELECTOR: u32 = (1 << 30) - 1;
/// The bit of a mark with which the node's firewall lets a packet of a VM pass.
pub const PERMITTED: u32 = 1 << 30;
/// The bit of a mark for packets that the node itself sends to a VM, or on the link that it shares with VMs.
pub const LOCAL: u32 = 1 << 31;

/// The match of nftables for the frames from the interfaces of VMs, which libvirt has created.
pub fn from_ports() -> String {
    format!("iifname \"{ALL}\" iifgroup != {GROUP}")
}

/// The link for a tagged VLAN of the port with this number.
pub fn tagged(port: u16, vlan: u16) -> String {
    format!("{TAGGED}{port}-{vlan}")
}

/// The interface of the card with this address.
pub fn port(mac: MacAddr) -> String {
    format!("tr-{}", hex(&mac.0))
}

/// The address of the card with this interface; `None`: it is another link.
pub fn mac(link: &str) -> Option<MacAddr> {
    let mac = MacAddr::try_from(link.strip_prefix("tr-")?.to_owned()).ok()?;
    (port(mac) == link).then_some(mac)
}

/// The interface of the virtual function below the port with this number.
pub fn function(port: u16) -> String {
    format!("tr-vf{port}")
}

/// The VRF of a tenant.
pub fn vrf(tenant: u16) -> String {
    format!("tr-vrf{tenant}")
}

/// The bridge of a managed network.
pub fn bridge(network: u16) -> String {
    format!("tr-net{network}")
}

/// The VXLAN link of a managed network.
pub fn tunnel(network: u16) -> String {
    format!("tr-vx{network}")
}

/// The bridge of a bridged network with a VLAN.
pub fn lan(network: u16) -> String {
    format!("tr-lan{network}")
}

/// The VLAN link of a bridged network.
pub fn vlan(network: u16) -> String {
    format!("tr-vlan{network}")
}

/// The Ethernet address of the gateway of a managed network, the same on every node.
pub fn gateway(vni: u32) -> MacAddr {
    let [_, high, middle, low] = vni.to_be_bytes();
    MacAddr([0x02, 0x74, 0x72, high, middle, low])
}

/// The mark for packets to a tenant, or to one of its ports; 0 is no port.
pub(super) fn mark(tenant: u16, port: u16) -> u32 {
    u32::from(port) << 14 | u32::from(tenant)
}

/// The routing table for a mark. The lower numbers are left to the kernel and to people.
pub(super) fn table(mark: u32) -> u32 {
    1_000_000 + mark
}

/// The link-local address that follows from an Ethernet address (RFC 4291, appendix A).
pub fn link_local(MacAddr(mac): MacAddr) -> std::net::Ipv6Addr {
    let id = u64::from_be_bytes([mac[0] ^ 2, mac[1], mac[2], 0xff, 0xfe, mac[3], mac[4], mac[5]]);
    (0xfe80 << 112 | u128::from(id)).into()
}
