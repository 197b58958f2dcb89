//! The stored types of fences.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use trilith_protocol::keeper::{Millis, guard};
use trilith_types::machine_marks::is_placeholder;
use trilith_types::names::NodeId;
use trilith_types::vms::is_default;
use utoipa::ToSchema;

/// The record of a node that is fenced. Times are seconds since 1970-01-01 UTC. No proof depends on them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are independent, and older releases skip them"
)]
pub struct Fence {
    /// The kernel's ID of the boot that is fenced.
    pub boot: String,
    /// The addresses that Ceph blocks.
    #[schema(value_type = Vec<String>)]
    pub addresses: Vec<IpAddr>,
    /// When the fence has begun.
    pub since: u64,
    /// When it was certain that its VMs are off the network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<u64>,
    /// When it was certain that they cannot write to their disks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<u64>,
    /// When it was certain that the server is off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub power: Option<u64>,
    /// The operator or token that has confirmed this; missing if it was the BMC or the PDUs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub witness: Option<String>,
    /// Whether the server was on before the first command to switch it off.
    #[serde(default, skip_serializing_if = "is_default")]
    pub was_on: bool,
    /// Whether the BMC or the PDUs have switched it off, and have yet to switch it on again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restart: bool,
    /// Whether it was the PDUs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub outlets: bool,
    /// Whether only a person has confirmed that it is off, and its BMC or PDUs have yet to make sure.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unchecked: bool,
    /// Whether a hardware watchdog guards this boot, so that its VMs with PCI devices end after 10 s without a lease.
    #[serde(default, skip_serializing_if = "is_default")]
    pub watchdog: bool,
    /// The same for any time, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guard: Option<u64>,
    /// When it was certain that they have ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<u64>,
    /// When Postgres was free to elect another leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database: Option<u64>,
}

impl Fence {
    /// The time from [`Self::network`] until a watchdog has ended the VMs with PCI devices; `None`:
    /// none will.
    pub(crate) fn guarded_for(&self) -> Option<Millis> {
        let patience = self.guard.or(self.watchdog.then_some(guard::SHORTEST))?;
        Some(patience.saturating_add(guard::CERTAIN))
    }

    /// Whether even the VMs with PCI devices are certain to be silent.
    pub fn has_ended_all(&self) -> bool {
        self.power.or(self.ended).is_some()
    }
}

/// A time during which no fence begins, and no VM starts on another node by itself. Leases end as always.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Hold {
    /// Its end, in seconds since 1970-01-01 UTC.
    pub until: u64,
    /// The name of the operator or token that has requested it.
    pub creator: String,
}

/// The nodes whose BMC or outlets cannot be used, each with the reason.
pub type Problems = BTreeMap<NodeId, String>;

/// A server, as its firmware or its BMC describes it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Server {
    /// Its UUID, in hexadecimal digits with any separators.
    pub uuid: String,
    /// The serial numbers of the product, the board and the case.
    pub serials: BTreeSet<String>,
}

impl Server {
    /// Reads the outputs of `ipmitool raw 6 0x37` and `ipmitool fru print 0`.
    pub fn of_ipmi(uuid: &str, inventory: &str) -> Self {
        let lines = inventory.lines().filter_map(|line| line.split_once(':'));
        let serials = lines.filter(|(key, _)| key.trim().ends_with(" Serial"));
        Self {
            uuid: uuid.to_owned(),
            serials: serials.map(|(_, value)| value.trim().to_owned()).collect(),
        }
    }

    /// Reads a `ComputerSystem` of Redfish. Dell has the service tag in `SKU`.
    pub fn of_redfish(system: &Value) -> Self {
        let text = |key: &str| Some(system.get(key)?.as_str()?.trim().to_owned());
        let serials = ["SerialNumber", "SKU"].into_iter().filter_map(text).collect();
        Self { uuid: text("UUID").unwrap_or_default(), serials }
    }

    /// The values that can tell this server from other servers. Makers write the bytes of a UUID in
    /// different orders, so the bytes are sorted.
    pub(crate) fn marks(&self) -> BTreeSet<String> {
        let digits: Vec<char> =
            self.uuid.to_lowercase().chars().filter(char::is_ascii_hexdigit).collect();
        let mut bytes: Vec<String> = digits.chunks(2).map(String::from_iter).collect();
        bytes.sort();
        let is_real = bytes.first() != bytes.last() && !is_placeholder(&self.uuid);
        let serials = self
            .serials
            .iter()
            .filter(|serial| !serial.is_empty() && !is_placeholder(serial))
            .cloned();
        serials.chain(is_real.then(|| bytes.concat())).collect()
    }
}
