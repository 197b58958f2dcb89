//! Small validated values. Each type accepts only valid texts or numbers. Several spellings of one
//! value, such as `3CECEF123450` and `3c:ec:ef:12:34:50`, give the same value, which is always
//! written in one form.
//!
//! Only node bundles keep the spelling, because they contain the text of the cluster file. A node
//! of an older release refuses a bundle with a spelling that it does not know. This needs no
//! conversion: the node keeps its present bundle until it is upgraded.

mod access; // TokenName, PersonName
mod alerts; // ReceiverName, MailAddress, SnmpUser
mod backups; // BackupName, NfsShare, DiskPath, Certificates, UtcTime
mod digests; // Sha256
mod dns; // DnsKeyName, DnsName, InstallationId
mod hardware; // PciPath, VmDevice, DriverName, DiskId, Wwn, HardwareUuid, HardwareSerial, EndorsementKey
mod hosts; // NodeName, ClusterName, DomainName, Host, Endpoint, HttpUrl
mod nearest; // the valid name that is most like an invalid one
mod networks; // NetName, Span
mod routing; // Asn
mod secrets; // SecretName, SshKey
mod typed; // Unit
mod units; // Count, Period, ByteSize, DiskSize, TimeOfDay
mod ups; // NutCommand, NutName, NutValue
mod vms; // VmName, VmId, ImageName, SnapshotName, TemplateName, TaskId, VolumeName, VolumeId
mod words; // Label keys and values, Channel

pub use access::{PersonName, TokenName};
pub use alerts::{MailAddress, ReceiverName, SnmpUser};
pub use backups::{BackupName, Certificates, DiskPath, NfsShare, UtcTime};
pub use digests::uuid;
pub use digests::{Fingerprint, RootHash, Sha256, hex, sha256_bytes, sha256_hex};
pub use dns::{DnsKeyName, DnsName, InstallationId};
pub use hardware::is_device_name;
pub use hardware::is_uuid;
pub use hardware::{
    DiskId, DriverName, EndorsementKey, HardwareSerial, HardwareUuid, PciPath, VmDevice, Wwn,
};
pub use hosts::{ClusterName, DomainName, Endpoint, Host, HttpUrl, NodeName, Source};
pub use networks::{NetName, Span};
pub use routing::Asn;
pub use secrets::{SecretName, SshKey};
pub use typed::Unit;
pub use units::DiskSize;
pub use units::QUANTITY;
pub use units::{ByteSize, Count, Period, TimeOfDay, size};
pub use ups::{NutCommand, NutName, NutValue};
pub use vms::{ImageName, SnapshotName, TaskId, TemplateName, VmId, VmName, VolumeId, VolumeName};
pub use words::{Channel, LabelKey, LabelValue};

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Why a text or a number is not a valid value. The message describes the valid ones.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadValue(pub String);

/// Separates the broken rule in a message from the text to write instead.
pub const INSTEAD: &str = "; write ";

impl BadValue {
    /// Adds the text to write instead, if there is one.
    #[must_use]
    pub fn instead(self, text: Option<impl fmt::Display>) -> Self {
        match text {
            Some(text) => Self(format!("{}{INSTEAD}{text}", self.0)),
            None => self,
        }
    }
}

/// Pattern in the JSON Schema for a whole number in quotes.
pub const QUOTED: &str = r"^[0-9]+(\.0)?$";

/// Defines a text type that accepts only valid texts. Serde reads it by `TryFrom<String>`, so that
/// an invalid value cannot exist. After the name come the type and the pattern in the JSON Schema,
/// a function that brings all spellings into one form, and the check of that form. The pattern
/// allows every spelling, so that an editor accepts what the check accepts.
macro_rules! text_value {
    ($(#[$doc:meta])* $name:ident: $type:tt like $pattern:tt, $form:expr, $check:expr) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
        #[serde(try_from = "String", into = "String")]
        #[schemars(extend("type" = $type, "pattern" = $pattern))]
        pub struct $name(String);

        impl $name {
            /// The value as text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl TryFrom<String> for $name {
            type Error = $crate::names::BadValue;

            fn try_from(text: String) -> Result<Self, $crate::names::BadValue> {
                let form: fn(&str) -> String = $form;
                let check: fn(&str) -> Result<(), $crate::names::BadValue> = $check;
                let text = form(&text);
                check(&text).map(|()| Self(text))
            }
        }

        impl From<$name> for String {
            fn from(value: $name) -> Self {
                value.0
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(&self.0)
            }
        }
    };
}
use text_value;

/// Returns `Ok` if the condition holds, otherwise the rule that is broken.
fn require(holds: bool, rule: &str) -> Result<(), BadValue> {
    if holds { Ok(()) } else { Err(BadValue(rule.to_owned())) }
}

/// The name of a network interface: 1 to 15 bytes, no `/`, no blanks, not `.` or `..`
/// (`dev_valid_name` in the kernel's net/core/dev.c; `IFNAMSIZ` in linux/if.h).
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "String", into = "String")]
#[schemars(extend("pattern" = r"^[^/:\s]{1,15}$"))]
pub struct IfName(String);

impl IfName {
    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for IfName {
    type Error = BadValue;

    fn try_from(name: String) -> Result<Self, BadValue> {
        let bad = |c: char| c == '/' || c == ':' || c.is_whitespace() || c.is_control();
        if name.is_empty() || name.len() > 15 || name == "." || name == ".." || name.contains(bad) {
            return Err(BadValue(
                "an interface name has 1 to 15 bytes, without '/', ':' and blanks".into(),
            ));
        }
        Ok(Self(name))
    }
}

impl From<IfName> for String {
    fn from(name: IfName) -> Self {
        name.0
    }
}

impl fmt::Display for IfName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A VLAN ID: 1 to 4094; 0 and 4095 are reserved (IEEE 802.1Q, 9.6).
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "u16", into = "u16")]
#[schemars(extend("type" = ["integer", "string"], "pattern" = QUOTED))]
#[schemars(extend("minimum" = 1, "maximum" = 4094))]
pub struct VlanId(u16);

impl TryFrom<u16> for VlanId {
    type Error = BadValue;

    fn try_from(id: u16) -> Result<Self, BadValue> {
        if (1..=4094).contains(&id) {
            Ok(Self(id))
        } else {
            Err(BadValue("a VLAN ID is 1 to 4094".into()))
        }
    }
}

impl From<VlanId> for u16 {
    fn from(id: VlanId) -> Self {
        id.0
    }
}

impl fmt::Display for VlanId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A link's MTU in bytes: 1280 to 65535. IPv6 needs 1280 on every link (RFC 8200, 5); `ETH_MAX_MTU` is 65535.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "u32", into = "u32")]
#[schemars(extend("type" = ["integer", "string"], "pattern" = QUOTED))]
#[schemars(extend("minimum" = 1280, "maximum" = 65535))]
pub struct Mtu(u32);

impl Mtu {
    /// The standard MTU of Ethernet: 1500 bytes (IEEE 802.3, 3.2.7).
    pub const ETHERNET: Self = Self(1500);
}

impl TryFrom<u32> for Mtu {
    type Error = BadValue;

    fn try_from(mtu: u32) -> Result<Self, BadValue> {
        if (1280..=65535).contains(&mtu) {
            Ok(Self(mtu))
        } else {
            Err(BadValue("an MTU is 1280 to 65535 bytes".into()))
        }
    }
}

impl From<Mtu> for u32 {
    fn from(mtu: Mtu) -> Self {
        mtu.0
    }
}

impl fmt::Display for Mtu {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// An Ethernet address, such as `52:54:00:12:34:56`. The forms of switches and labels are accepted
/// as well: `5254.0012.3456`, `52-54-00-12-34-56`, `525400123456`.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "String", into = "String")]
#[schemars(extend("type" = ["string", "number"]))]
#[schemars(extend("pattern" = r"^([0-9A-Fa-f]{2}[:. -]?){5}[0-9A-Fa-f]{2}$"))]
pub struct MacAddr(pub [u8; 6]);

/// The bytes of an Ethernet address: 12 hex digits, alone or in equal groups.
fn mac_bytes(text: &str) -> Option<[u8; 6]> {
    let groups: Vec<&str> = text.split([':', '-', '.', ' ']).collect();
    let count = groups.len();
    let equal = matches!(count, 1 | 2 | 3 | 6) && groups.iter().all(|it| it.len() * count == 12);
    let digits = groups.concat();
    if !equal || !digits.bytes().all(|c| c.is_ascii_hexdigit()) {
        return None;
    }
    let [_, _, bytes @ ..] = u64::from_str_radix(&digits, 16).ok()?.to_be_bytes();
    Some(bytes)
}

impl TryFrom<String> for MacAddr {
    type Error = BadValue;

    fn try_from(text: String) -> Result<Self, BadValue> {
        let rule = "a MAC address is six hex bytes such as 52:54:00:12:34:56";
        mac_bytes(&text).map(Self).ok_or_else(|| BadValue(rule.to_owned()))
    }
}

impl From<MacAddr> for String {
    fn from(mac: MacAddr) -> Self {
        mac.to_string()
    }
}

impl fmt::Display for MacAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = self.0.map(|byte| format!("{byte:02x}"));
        f.write_str(&bytes.join(":"))
    }
}

/// A node ID, from 1 up. Addresses, names and server numbers follow from it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "u16", into = "u16")]
#[schemars(extend("type" = ["integer", "string"], "pattern" = QUOTED, "minimum" = 1))]
pub struct NodeId(u16);

impl TryFrom<u16> for NodeId {
    type Error = BadValue;

    fn try_from(id: u16) -> Result<Self, BadValue> {
        if id == 0 { Err(BadValue("a node ID is 1 or more".into())) } else { Ok(Self(id)) }
    }
}

impl From<NodeId> for u16 {
    fn from(id: NodeId) -> Self {
        id.0
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests;
