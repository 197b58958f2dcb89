//! The order in which VMs start, as after a power failure.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::names::VmName;

/// The class of the VMs that start last.
pub const LAST_CLASS: u8 = 9;
/// The class of a VM for which none is given.
pub const USUAL_CLASS: u8 = 5;

/// The place of a VM among the VMs that should start at the same time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Startup {
    /// Its class, 0 to 9. VMs of a lower class start first, and get room first when a node has failed.
    #[schema(maximum = 9, default = 5)]
    pub class: u8,
    /// The names of the VMs that must be ready before it starts. It does not wait for VMs that are meant to be off.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub after: BTreeSet<VmName>,
    /// When it counts as ready itself.
    pub ready: Ready,
    /// An address and a TCP port of the VM, such as `192.0.2.10:5432`. With it, the VM is ready only after a coordinator
    /// could connect there.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub port: Option<SocketAddr>,
}

impl Default for Startup {
    fn default() -> Self {
        Self { class: USUAL_CLASS, after: BTreeSet::new(), ready: Ready::default(), port: None }
    }
}

/// Whether a VM can listen at this address. Others would let users probe the coordinators themselves.
pub fn is_of_a_vm(port: SocketAddr) -> bool {
    let address = port.ip().to_canonical();
    let is_local = match address {
        IpAddr::V4(v4) => v4.is_link_local() || v4.is_broadcast(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    let is_special = address.is_loopback() || address.is_unspecified() || address.is_multicast();
    port.port() > 0 && !is_local && !is_special
}

/// The sign that a VM is ready.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Ready {
    /// QEMU runs.
    #[default]
    Running,
    /// QEMU's guest agent runs in it.
    Agent,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_needs_an_ordinary_address() {
        let accepted = |text: &str| is_of_a_vm(text.parse().unwrap());
        assert!(accepted("192.0.2.10:22") && accepted("[2001:db8::1]:22"));
        for port in [
            "192.0.2.10:0",
            "127.0.0.1:22",
            "[::ffff:127.0.0.1]:22",
            "0.0.0.0:22",
            "169.254.1.1:80",
            "[fe80::1]:22",
        ] {
            assert!(!accepted(port), "{port}");
        }
    }
}
