//! The access control list (ACL) of a managed network: rules for new connections between its VMs and addresses outside of it.
//!
//! The first matching rule that accepts or drops decides. Without one, the connection passes. Security groups apply as well.

use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Network;
use super::rules::Protocol;
use crate::names::{BadValue, NetName};

/// A rule of an ACL.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AclRule {
    /// Its name, which no other rule of the network has.
    #[schema(value_type = String)]
    pub name: NetName,
    /// The direction of the connections.
    pub direction: Direction,
    /// The protocol: `any`, `icmp`, `tcp` or `udp`. The last two can have ports, as in `tcp:22`.
    #[serde(default)]
    #[schema(value_type = String)]
    pub protocol: Protocol,
    /// The prefix of the end that opens the connection; without one, any address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub from: Option<IpNet>,
    /// The prefix of the other end; without one, any address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub to: Option<IpNet>,
    /// What happens to the connections.
    pub action: Action,
}

/// The direction of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = AclDirection)]
pub enum Direction {
    /// Into the network.
    In,
    /// Out of the network.
    Out,
}

/// The action of a rule. Each rule also counts its packets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = AclAction)]
pub enum Action {
    /// The connection passes.
    Accept,
    /// Its packets are dropped.
    Drop,
    /// The next rule decides.
    Count,
}

impl AclRule {
    /// The rule in the syntax of nftables.
    pub fn nftables(&self) -> String {
        let ends =
            [("saddr", self.from), ("daddr", self.to)].into_iter().filter_map(|(end, net)| {
                Some(format!("{} {end} {}", if net?.addr().is_ipv4() { "ip" } else { "ip6" }, net?))
            });
        let protocol = (self.protocol != Protocol::Any).then(|| self.protocol.nftables());
        let action = match self.action {
            Action::Accept => "counter accept",
            Action::Drop => "counter drop",
            Action::Count => "counter",
        };
        ends.chain(protocol).chain([action.to_owned()]).collect::<Vec<_>>().join(" ")
    }
}

impl Network {
    /// The rules of one direction, in their order.
    pub fn rules(&self, direction: Direction) -> impl Iterator<Item = &AclRule> {
        self.acl.iter().filter(move |it| it.direction == direction)
    }

    /// The rule that decides about a connection between a VM of this network and a peer.
    pub fn deciding_rule(
        &self,
        direction: Direction,
        protocol: Protocol,
        (own, peer): (IpAddr, IpAddr),
    ) -> Option<&AclRule> {
        let (from, to) = if direction == Direction::In { (peer, own) } else { (own, peer) };
        let has = |net: Option<IpNet>, address: IpAddr| net.is_none_or(|it| it.contains(&address));
        let decides = |it: &&AclRule| {
            it.action != Action::Count
                && it.protocol.includes(protocol)
                && has(it.from, from)
                && has(it.to, to)
        };
        self.rules(direction).find(decides).filter(|_| self.subnet_of(peer).is_none())
    }
}

/// Parses a prefix or a single address.
pub fn prefix(text: &str) -> Result<IpNet, BadValue> {
    let net = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    net.map_err(|_| {
        BadValue(format!("{text:?} is neither an address nor a prefix such as 10.0.0.0/8"))
    })
}

impl fmt::Display for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::In { "in" } else { "out" })
    }
}
