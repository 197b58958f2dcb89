//! Addresses and subnets as a person writes them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use schemars::JsonSchema;
use serde::Deserialize;
use trilith_types::names::BadValue;

/// Defines a type that is parsed from a text. After the name come the pattern in the JSON Schema
/// and the rule for a message.
macro_rules! parsed_text {
    ($(#[$doc:meta])* $name:ident($inner:ty) like $pattern:tt, $rule:expr) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
        #[serde(try_from = "String")]
        #[schemars(extend("pattern" = $pattern))]
        pub(in crate::cluster_file) struct $name(#[schemars(with = "String")] pub(in crate::cluster_file) $inner);

        impl TryFrom<String> for $name {
            type Error = BadValue;

            fn try_from(text: String) -> Result<Self, BadValue> {
                // `ip address` and others show an address with its prefix length.
                let address = text.split_once('/').map_or("", |(address, _)| address);
                let instead = address.parse::<$inner>().ok();
                text.parse().map(Self).map_err(|_| BadValue($rule.to_owned()).instead(instead))
            }
        }
    };
}

parsed_text! {
    /// An IPv4 or IPv6 address, without a prefix length.
    Address(IpAddr) like r"^([0-9]{1,3}(\.[0-9]{1,3}){3}|[0-9A-Fa-f.]*:[0-9A-Fa-f.:]+)$",
    "an address without a prefix length is expected here, such as 10.0.0.53 or fd00::53"
}

parsed_text! {
    /// An IPv4 address, without a prefix length.
    AddressV4(Ipv4Addr) like r"^[0-9]{1,3}(\.[0-9]{1,3}){3}$",
    "an IPv4 address without a prefix length is expected here, such as 10.0.0.3"
}

parsed_text! {
    /// An IPv6 address, without a prefix length.
    AddressV6(Ipv6Addr) like "^[0-9A-Fa-f.]*:[0-9A-Fa-f.:]+$",
    "an IPv6 address without a prefix length is expected here, such as fd00:1::3"
}

parsed_text! {
    /// An IPv4 subnet: network address and prefix length.
    SubnetV4(Ipv4Net) like r"^[0-9]{1,3}(\.[0-9]{1,3}){3}/([12]?[0-9]|3[0-2])$",
    "an IPv4 subnet is expected here, network and prefix length, such as 10.0.0.0/24"
}

parsed_text! {
    /// An IPv6 subnet: network address and prefix length.
    SubnetV6(Ipv6Net) like "^[0-9A-Fa-f.]*:[0-9A-Fa-f.:]+/([1-9]?[0-9]|1[01][0-9]|12[0-8])$",
    "an IPv6 subnet is expected here, network and prefix length, such as fd00:1::/64"
}

parsed_text! {
    /// An IPv4 or IPv6 prefix: network address and prefix length.
    Prefix(IpNet) like r"^([0-9]{1,3}(\.[0-9]{1,3}){3}|[0-9A-Fa-f.]*:[0-9A-Fa-f.:]+)/[0-9]{1,3}$",
    "a prefix is expected here, network and prefix length, such as 203.0.113.0/24"
}

impl From<AddressV4> for IpAddr {
    fn from(address: AddressV4) -> Self {
        Self::V4(address.0)
    }
}

impl From<AddressV6> for IpAddr {
    fn from(address: AddressV6) -> Self {
        Self::V6(address.0)
    }
}

impl From<SubnetV4> for IpNet {
    fn from(subnet: SubnetV4) -> Self {
        Self::V4(subnet.0)
    }
}

impl From<SubnetV6> for IpNet {
    fn from(subnet: SubnetV6) -> Self {
        Self::V6(subnet.0)
    }
}
