//! The section `ups` as a person writes it.

use schemars::JsonSchema;
use serde::Deserialize;
use trilith_types::names::{
    Count, Host, NodeId, NutCommand, NutName, NutValue, Period, SecretName,
};

use super::schemas::Number;
use crate::cluster_file::given::{Given, Table};

/// The UPS that feeds all nodes. It has `server`, `attached` or both.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Ups")]
pub(in crate::cluster_file) struct RawUps {
    /// A server of Network UPS Tools (NUT) that has the UPS. Default: none.
    pub(in crate::cluster_file) server: Given<RawUpsServer>,
    /// The coordinator that has a USB or serial cable to the UPS. It does not ask `server`. Default: none.
    pub(in crate::cluster_file) attached: Given<RawAttachedUps>,
    /// Command of NUT that switches the output off after a delay, and on again when there is mains power, such as `shutdown.reboot 1`. With `none`, the nodes stay on. Default: `shutdown.return`.
    pub(in crate::cluster_file) command: Given<NutCommand>,
    /// Time on battery after which the cluster shuts down at the latest, from 30s to 1d. Default: none, or 5m if the UPS does not report its runtime.
    pub(in crate::cluster_file) after: Given<Period>,
    /// Charge of the battery in per cent from which VMs start again. Default: 20.
    #[schemars(with = "Number", extend("maximum" = 100))]
    pub(in crate::cluster_file) min_charge: Given<u8>,
}

/// A server of Network UPS Tools.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "UpsServer", extend("required" = ["address"]))]
pub(in crate::cluster_file) struct RawUpsServer {
    /// Address or DNS name.
    pub(in crate::cluster_file) address: Given<Host>,
    /// TCP port. Default: 3493.
    pub(in crate::cluster_file) port: Given<Count>,
    /// Name of the UPS on the server. Default: `ups`.
    pub(in crate::cluster_file) name: Given<NutName>,
    /// User that may send `command`. Default: none, which is a problem in the status unless `command` is `none`.
    pub(in crate::cluster_file) user: Given<NutName>,
    /// Name of the user's password in the secrets file. Default: none.
    pub(in crate::cluster_file) secret: Given<SecretName>,
}

/// A UPS on a port of a coordinator.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "AttachedUps", extend("required" = ["node"]))]
pub(in crate::cluster_file) struct RawAttachedUps {
    /// ID of the coordinator.
    pub(in crate::cluster_file) node: Given<NodeId>,
    /// Driver of NUT. Default: `usbhid-ups`.
    pub(in crate::cluster_file) driver: Given<NutName>,
    /// Options of the driver, as in `ups.conf`. An empty text makes a flag. Default: `port: auto`, and for `usbhid-ups` and `nutdrv_qx` `offdelay: 120` and an `ondelay` of 60 more.
    pub(in crate::cluster_file) options: Given<Table<NutName, NutValue>>,
}
