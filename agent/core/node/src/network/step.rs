//! The changes of the network, and their descriptions.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;
use trilith_types::names::{IfName, VlanId};

use super::desired::{Bond, BondMode, LacpRate, XmitHashPolicy};

/// One change. Links have the kernel's names; the agent looks up their index when it applies the step, so that no step
/// needs the result of an earlier one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Write a kernel parameter.
    SetSysctl {
        /// The path below /proc/sys.
        path: String,
        /// The new value.
        value: String,
    },
    /// Create a link, marked as managed and up.
    CreateLink {
        /// Its name.
        name: IfName,
        /// Its kind.
        kind: NewLink,
        /// Its MTU in bytes.
        mtu: u32,
    },
    /// Remove a link that the agent created.
    DeleteLink(IfName),
    /// Mark an existing link as managed.
    MarkLink(IfName),
    /// Release a NIC: remove it from its bond or bridge, set it down and remove the mark.
    ReleaseLink(IfName),
    /// Add a link to a bond or bridge as a port, or remove it from one.
    SetMaster {
        /// The port.
        port: IfName,
        /// Its new bond or bridge.
        master: Option<IfName>,
    },
    /// Set a link up.
    SetUp(IfName),
    /// Set a link down.
    SetDown(IfName),
    /// Set a link's MTU.
    SetMtu {
        /// The link.
        link: IfName,
        /// The MTU in bytes.
        mtu: u32,
    },
    /// Change a setting of a NIC.
    SetCard(super::CardSetting),
    /// Switch the spanning tree of a bridge on, with the parameters in [`stp`], or off.
    SetStp {
        /// The bridge.
        link: IfName,
        /// Whether it is switched on.
        on: bool,
    },
    /// Add or remove an alternative name of a link.
    SetAlternativeName {
        /// The link.
        link: IfName,
        /// The alternative name.
        name: String,
        /// Whether it is added.
        present: bool,
    },
    /// Change parameters of a bond.
    SetBond {
        /// The bond.
        link: IfName,
        /// The parameters that differ.
        options: Vec<BondOption>,
    },
    /// Add an address, marked as the agent's, and announce it to the neighbours (IPv4).
    AddAddress {
        /// The link.
        link: IfName,
        /// The address with its prefix length.
        address: IpNet,
    },
    /// Remove an address that the agent added.
    RemoveAddress {
        /// The link.
        link: IfName,
        /// The address with its prefix length.
        address: IpNet,
    },
    /// Send ARP probes for these IPv4 addresses, all at once.
    Probe(Vec<(IfName, Ipv4Addr)>),
    /// Add a route, marked as the agent's.
    AddRoute(Hop),
    /// Replace the agent's route to the same destination without a gap.
    ReplaceRoute(Hop),
    /// Remove a route that the agent added.
    RemoveRoute(Hop),
}

/// Parameters of the spanning tree. The times are the shortest that 802.1D permits, in hundredths of a second. All bridges
/// use those of the root bridge.
pub mod stp {
    /// The lowest priority, so that a switch stays the root.
    pub const PRIORITY: u16 = 0xf000;
    /// The interval of the root's messages.
    pub const HELLO: u32 = 100;
    /// The time without a message after which a path counts as lost.
    pub const MAX_AGE: u32 = 600;
    /// The time that a port listens, and then learns, before it forwards.
    pub const FORWARD_DELAY: u32 = 400;
}

/// Kind of a link to be created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NewLink {
    /// A bond. Its primary is set after that link has become a port.
    Bond(Bond),
    /// A VLAN.
    Vlan {
        /// The link below.
        parent: IfName,
        /// The tag.
        id: VlanId,
    },
    /// A bridge.
    Bridge,
}

/// A parameter of a bond.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BondOption {
    /// The mode. It changes only while the bond is down and has no ports.
    Mode(BondMode),
    /// The interval of carrier checks in milliseconds.
    Miimon(u32),
    /// The up delay in milliseconds. It changes at any time.
    UpDelay(u32),
    /// The LACP rate. It changes only while the bond is down.
    LacpRate(LacpRate),
    /// The hash policy. It changes at any time.
    XmitHashPolicy(XmitHashPolicy),
    /// The preferred port by kernel name; `None` removes the preference.
    Primary(Option<IfName>),
}

/// A route with the kernel's names and defaults.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hop {
    /// Destination subnet.
    pub destination: IpNet,
    /// The next hop.
    pub gateway: Option<IpAddr>,
    /// The link's kernel name.
    pub link: IfName,
    /// The metric.
    pub metric: u32,
    /// The largest packet in bytes, if it is less than the link's MTU.
    pub mtu: Option<u32>,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SetSysctl { path, value } => write!(f, "set {path} to {value}"),
            Self::CreateLink { name, kind, mtu } => write!(f, "create {kind} as {name}, MTU {mtu}"),
            Self::DeleteLink(name) => write!(f, "delete link {name}"),
            Self::MarkLink(name) => write!(f, "mark link {name} as managed"),
            Self::ReleaseLink(name) => write!(f, "release link {name}: down and unmanaged"),
            Self::SetMaster { port, master: Some(master) } => write!(f, "put {port} into {master}"),
            Self::SetMaster { port, master: None } => {
                write!(f, "remove {port} from its bond or bridge")
            }
            Self::SetUp(name) => write!(f, "set {name} up"),
            Self::SetDown(name) => write!(f, "set {name} down"),
            Self::SetMtu { link, mtu } => write!(f, "set MTU of {link} to {mtu}"),
            Self::SetCard(it) => write!(f, "set {} of {} to {}", it.name, it.link, it.value),
            Self::SetStp { link, on } => {
                write!(f, "switch the spanning tree of {link} {}", if *on { "on" } else { "off" })
            }
            Self::SetAlternativeName { link, name, present } => write!(
                f,
                "{} the alternative name {name} of {link}",
                if *present { "add" } else { "remove" }
            ),
            Self::SetBond { link, options } => write!(f, "set {} of {link}", list(options)),
            Self::AddAddress { link, address } => write!(f, "add {address} to {link}"),
            Self::RemoveAddress { link, address } => write!(f, "remove {address} from {link}"),
            Self::Probe(targets) => {
                let targets = targets.iter().map(|(link, address)| format!("{address} on {link}"));
                write!(f, "send ARP probes for {}", targets.collect::<Vec<_>>().join(", "))
            }
            Self::AddRoute(hop) => write!(f, "add route {hop}"),
            Self::ReplaceRoute(hop) => write!(f, "replace route {hop}"),
            Self::RemoveRoute(hop) => write!(f, "remove route {hop}"),
        }
    }
}

fn list(options: &[BondOption]) -> String {
    options.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

impl fmt::Display for NewLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bond(Bond { mode, .. }) => write!(f, "bond ({mode})"),
            Self::Vlan { parent, id } => write!(f, "VLAN {id} on {parent}"),
            Self::Bridge => f.write_str("bridge"),
        }
    }
}

impl fmt::Display for BondOption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mode(mode) => write!(f, "mode {mode}"),
            Self::Miimon(millis) => write!(f, "miimon {millis}"),
            Self::UpDelay(millis) => write!(f, "up delay {millis} ms"),
            Self::LacpRate(rate) => write!(f, "LACP rate {rate}"),
            Self::XmitHashPolicy(policy) => write!(f, "hash policy {policy}"),
            Self::Primary(Some(port)) => write!(f, "primary {port}"),
            Self::Primary(None) => f.write_str("primary none"),
        }
    }
}

impl fmt::Display for Hop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { destination, gateway, link, metric, mtu } = self;
        if destination.prefix_len() == 0 {
            let family = if matches!(destination, IpNet::V4(_)) { "IPv4" } else { "IPv6" };
            write!(f, "default ({family})")?;
        } else {
            destination.fmt(f)?;
        }
        if let Some(gateway) = gateway {
            write!(f, " via {gateway}")?;
        }
        write!(f, " on {link}")?;
        if *metric > 0 {
            write!(f, " metric {metric}")?;
        }
        mtu.map_or(Ok(()), |mtu| write!(f, " MTU {mtu}"))
    }
}
