//! The rules of security groups.

use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::Transport;
use crate::names::{BadValue, NetName, Span};

/// A rule that allows connections, written `PROTOCOL[:PORTS][@PEER]`: `any`, `icmp`, `tcp:22@10.0.0.0/8`,
/// `udp:5000-5010@web`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Rule {
    /// The protocol.
    pub protocol: Protocol,
    /// The other end; `None`: any address.
    pub peer: Option<Peer>,
}

/// The protocol of a rule.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Protocol {
    /// All protocols.
    #[default]
    Any,
    /// ICMP of both families.
    Icmp,
    /// TCP or UDP, to these ports or to all.
    Ports(Transport, Option<Span>),
}

/// The other end of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Peer {
    /// The addresses of a prefix.
    Prefix(IpNet),
    /// The members of a security group.
    Group(NetName),
}

impl Protocol {
    /// The condition for it in nftables.
    pub fn nftables(self) -> String {
        match self {
            Self::Any => "meta protocol { ip, ip6 }".to_owned(),
            Self::Icmp => "meta l4proto { icmp, ipv6-icmp }".to_owned(),
            Self::Ports(transport, None) => format!("meta l4proto {transport}"),
            Self::Ports(transport, Some(ports)) => format!("{transport} dport {ports}"),
        }
    }

    /// Whether it includes all connections of another protocol.
    pub fn includes(self, other: Self) -> bool {
        match (self, other) {
            (Self::Ports(own, ports), Self::Ports(transport, wanted)) if own == transport => ports
                .is_none_or(|ports| {
                    wanted.is_some_and(|it| it.all().all(|port| ports.contains(port)))
                }),
            _ => self == Self::Any || self == other,
        }
    }
}

impl TryFrom<&str> for Protocol {
    type Error = BadValue;

    fn try_from(text: &str) -> Result<Self, BadValue> {
        let text = text.to_ascii_lowercase();
        let (name, ports) =
            text.split_once(':').map_or((&*text, None), |(name, ports)| (name, Some(ports)));
        let ports = ports.map(|ports| Span::try_from(ports.to_owned())).transpose()?;
        match (name, ports) {
            (_, Some(ports)) if ports.last() > 65535 => {
                Err(BadValue("a port is 1 to 65535".into()))
            }
            ("any", None) => Ok(Self::Any),
            ("icmp", None) => Ok(Self::Icmp),
            ("tcp", _) => Ok(Self::Ports(Transport::Tcp, ports)),
            ("udp", _) => Ok(Self::Ports(Transport::Udp, ports)),
            _ => Err(BadValue(
                "the protocol is any, icmp, tcp or udp; the last two can have ports, as in tcp:22"
                    .into(),
            )),
        }
    }
}

impl TryFrom<String> for Protocol {
    type Error = BadValue;

    fn try_from(text: String) -> Result<Self, BadValue> {
        text.as_str().try_into()
    }
}

impl From<Protocol> for String {
    fn from(protocol: Protocol) -> Self {
        protocol.to_string()
    }
}

impl TryFrom<String> for Rule {
    type Error = BadValue;

    fn try_from(text: String) -> Result<Self, BadValue> {
        let (protocol, peer) =
            text.split_once('@').map_or((&*text, None), |(it, peer)| (it, Some(peer)));
        Ok(Self { protocol: protocol.try_into()?, peer: peer.map(parse_peer).transpose()? })
    }
}

fn parse_peer(text: &str) -> Result<Peer, BadValue> {
    match text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)) {
        Ok(net) if net == net.trunc() => Ok(Peer::Prefix(net)),
        Ok(net) => Err(BadValue(format!("{net} has host bits")).instead(Some(net.trunc()))),
        Err(_) => NetName::try_from(text.to_owned()).map(Peer::Group).map_err(|_| {
            BadValue("after '@' comes an address, a prefix or the name of a group".into())
        }),
    }
}

impl From<Rule> for String {
    fn from(rule: Rule) -> Self {
        rule.to_string()
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => f.write_str("any"),
            Self::Icmp => f.write_str("icmp"),
            Self::Ports(transport, None) => transport.fmt(f),
            Self::Ports(transport, Some(ports)) => write!(f, "{transport}:{ports}"),
        }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.peer {
            None => self.protocol.fmt(f),
            Some(Peer::Prefix(net)) => write!(f, "{}@{net}", self.protocol),
            Some(Peer::Group(name)) => write!(f, "{}@{name}", self.protocol),
        }
    }
}

impl Rule {
    /// The group at the other end.
    pub fn group(&self) -> Option<&NetName> {
        match &self.peer {
            Some(Peer::Group(name)) => Some(name),
            Some(Peer::Prefix(_)) | None => None,
        }
    }
}
