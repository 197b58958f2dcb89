//! The uninterruptible power supply (UPS) of the site.

use std::collections::BTreeMap;

use serde::Serialize;
use trilith_types::names::{Host, NodeId, NutCommand, NutName, NutValue, Period, SecretName};

/// A UPS that feeds all nodes. It has at least one of `server` and `attached`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Ups {
    /// The NUT server that coordinators ask.
    pub server: Option<Server>,
    /// The coordinator that has a cable to the UPS.
    pub attached: Option<Attached>,
    /// The command that switches its output off, and on again when it has mains power; `None`: `shutdown.return`.
    pub command: Option<NutCommand>,
    /// The longest time on battery.
    pub after: Option<Period>,
    /// The charge from which VMs start again, in per cent.
    pub min_charge: u8,
}

/// A NUT server (`upsd`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Server {
    /// Its address.
    pub address: Host,
    /// Its TCP port.
    pub port: u16,
    /// The name of the UPS there.
    pub name: NutName,
    /// The user that may send commands, and the name of its password.
    pub login: Option<(NutName, SecretName)>,
}

/// A UPS on a port of a coordinator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Attached {
    /// The coordinator.
    pub node: NodeId,
    /// The driver of NUT; `None`: `usbhid-ups`.
    pub driver: Option<NutName>,
    /// The options of the driver. An empty value makes a flag.
    pub options: BTreeMap<NutName, NutValue>,
}

impl Ups {
    /// The name of the password for the server.
    pub fn secret(&self) -> Option<&SecretName> {
        self.server.as_ref()?.login.as_ref().map(|(_, secret)| secret)
    }
}
