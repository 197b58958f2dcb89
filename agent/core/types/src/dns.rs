//! Records of DNS, and updates of them (RFC 2136). All names are complete, in lower case and without a final dot.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crate::names::DomainName;

/// The type of an IPv4 address.
pub const A: u16 = 1;
/// The type of a delegation.
pub const NS: u16 = 2;
/// The type of an alias.
pub const CNAME: u16 = 5;
/// The type of the name of an address.
pub const PTR: u16 = 12;
/// The type of a text.
pub const TXT: u16 = 16;
/// The type of an IPv6 address.
pub const AAAA: u16 = 28;
/// The type of an alias for a whole domain.
pub const DNAME: u16 = 39;

/// Records by their names.
pub type Zone = BTreeMap<String, BTreeSet<Data>>;

/// The content of a record.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Data {
    /// [`A`] or [`AAAA`].
    Address(IpAddr),
    /// [`PTR`].
    Pointer(String),
    /// [`TXT`], with its strings joined.
    Text(String),
    /// [`NS`], [`CNAME`] or [`DNAME`], without its target. It cannot be part of an update.
    Redirect(u16),
}

/// Changes that a server makes together or not at all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Update {
    /// The prerequisites: a name, a type, and all records that it must have of this type.
    pub expected: Vec<(String, u16, Vec<Data>)>,
    /// The records that are removed first.
    pub remove: Vec<(String, Data)>,
    /// The records that are added then.
    pub add: Vec<(String, Data)>,
}

impl Data {
    /// The number of its type.
    pub fn kind(&self) -> u16 {
        match self {
            Self::Address(IpAddr::V4(_)) => A,
            Self::Address(IpAddr::V6(_)) => AAAA,
            Self::Pointer(_) => PTR,
            Self::Text(_) => TXT,
            Self::Redirect(kind) => *kind,
        }
    }
}

impl Update {
    /// Changes a zone as a server does, for tests and the simulator. Returns whether the prerequisites hold.
    pub fn apply(&self, zone: &mut Zone) -> bool {
        if self.expected.iter().any(|(name, kind, all)| lookup(zone, name, *kind) != *all) {
            return false;
        }
        for (name, data) in &self.remove {
            zone.entry(name.clone()).or_default().remove(data);
        }
        for (name, data) in &self.add {
            zone.entry(name.clone()).or_default().insert(data.clone());
        }
        zone.retain(|_, all| !all.is_empty());
        true
    }
}

/// The records of one name and type, sorted.
pub fn lookup(zone: &Zone, name: &str, kind: u16) -> Vec<Data> {
    zone.get(name).into_iter().flatten().filter(|it| it.kind() == kind).cloned().collect()
}

/// A name and all domains above it, the longest first.
pub fn domains(name: &str) -> impl Iterator<Item = &str> {
    std::iter::once(name).chain(name.match_indices('.').map(move |(at, _)| &name[at + 1..]))
}

/// The innermost zone that contains a name.
pub fn zone_of<'a>(zones: &'a BTreeSet<DomainName>, name: &str) -> Option<&'a DomainName> {
    domains(name).find_map(|domain| zones.iter().find(|zone| zone.as_str() == domain))
}

/// The name of the [`PTR`] record of an address.
pub fn reverse(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => {
            let labels: Vec<String> = address.octets().iter().rev().map(u8::to_string).collect();
            format!("{}.in-addr.arpa", labels.join("."))
        }
        IpAddr::V6(address) => {
            let digits = format!("{:032x}", address.to_bits());
            digits.chars().rev().flat_map(|it| [it, '.']).chain("ip6.arpa".chars()).collect()
        }
    }
}
