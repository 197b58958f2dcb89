//! The section `availability` as a person writes it.

use schemars::JsonSchema;
use serde::Deserialize;
use trilith_types::names::Period;

use crate::cluster_file::given::Given;

/// Whether and when silent nodes are fenced and restarted.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Availability")]
pub(in crate::cluster_file) struct RawAvailability {
    /// Whether the VMs of a silent node pause, and start elsewhere after its fence. With `false` they run on, and do not start elsewhere by themselves. Default: true.
    pub(in crate::cluster_file) fencing: Given<bool>,
    /// Silence after which a node is fenced if no BMC or PDU reports it as off, from 5s to 1h. Default: 60s.
    pub(in crate::cluster_file) fence_after: Given<Period>,
    /// Time that a server may need to restart, from 1m to 1d. After this silence, the BMC or PDU of a fenced node switches it off and on. Default: 15m.
    pub(in crate::cluster_file) boot_time: Given<Period>,
}
