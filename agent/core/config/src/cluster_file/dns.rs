//! The names of VMs in the site's DNS.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use trilith_types::names::{DnsKeyName, DomainName, Host, InstallationId, NetName, SecretName};

/// The port of DNS.
pub const PORT: u16 = 53;

/// The section `dns.publish`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publish {
    /// The primary server of the zones.
    pub server: Server,
    /// The forward and reverse zones that may be changed.
    pub zones: BTreeSet<DomainName>,
    /// The published networks, each with the domain of its VMs.
    pub networks: BTreeMap<NetName, DomainName>,
    /// The former installations whose records this one takes over.
    pub inherit: BTreeSet<InstallationId>,
}

/// A DNS server that accepts updates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// Its address.
    pub address: Host,
    /// Its TCP port.
    pub port: u16,
    /// The name of the TSIG key.
    pub key: DnsKeyName,
    /// The algorithm of the key.
    pub algorithm: TsigAlgorithm,
    /// The entry of the secrets file with the key in base64.
    pub secret: SecretName,
}

/// The algorithm of a TSIG key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TsigAlgorithm {
    /// HMAC with SHA-256.
    #[default]
    #[serde(rename = "hmac-sha256")]
    Sha256,
    /// HMAC with SHA-384.
    #[serde(rename = "hmac-sha384")]
    Sha384,
    /// HMAC with SHA-512.
    #[serde(rename = "hmac-sha512")]
    Sha512,
}

impl TsigAlgorithm {
    /// Its name in the protocol (RFC 8945, 6).
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "hmac-sha256",
            Self::Sha384 => "hmac-sha384",
            Self::Sha512 => "hmac-sha512",
        }
    }
}
