//! The devices that can switch a server off.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use trilith_types::names::{Fingerprint, Host, SecretName};

/// A management controller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Bmc {
    /// The address of the controller.
    pub address: Host,
    /// The user name for the login.
    pub user: String,
    /// The name of the password in the secrets file.
    pub secret: SecretName,
    /// Its protocol.
    pub protocol: BmcProtocol,
    /// The fingerprint of its certificate, for Redfish.
    pub fingerprint: Option<Fingerprint>,
}

/// The protocol of a management controller.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum BmcProtocol {
    /// IPMI over LAN, on UDP port 623.
    #[default]
    Ipmi,
    /// Redfish, on TCP port 443.
    Redfish,
}

/// An outlet of a switched power distribution unit (PDU).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Outlet {
    /// The program that switches it.
    pub agent: PduAgent,
    /// The address of the PDU.
    pub address: Host,
    /// The number of the outlet.
    pub number: u32,
    /// The user of SNMP.
    pub user: String,
    /// The name of the passphrase in the secrets file.
    pub secret: SecretName,
}

/// A program of fence-agents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum PduAgent {
    /// `fence_apc_snmp`, for PDUs of APC and Tripp Lite.
    ApcSnmp,
}
