//! Diagnosis reports of a node: its journal, network and disks. This module defines their data and text form; the agent
//! collects them, and the operator's tool and the status screen show them.

pub mod disks; // disks with their content and health
pub mod hardware; // the health of memory, disks, power supplies and fans
pub mod journal; // lines of the journal
pub mod net; // links, addresses, routes, routing sessions
pub mod table; // columns of text

/// The path in a node's API of its status.
pub const STATUS: &str = "/v1/status";
/// The path in a node's API of its journal.
pub const LOGS: &str = "/v1/logs";
/// The path in a node's API of its network.
pub const NET: &str = "/v1/net";
/// The path in a node's API of its disks.
pub const DISKS: &str = "/v1/disks";
/// Path prefix in a node's API of the other parts of a support bundle, beyond status, journal, network and disks.
pub const PARTS: &str = "/v1/parts";
