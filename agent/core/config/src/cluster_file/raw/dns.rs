//! The section `dns.publish` as a person writes it.

use schemars::JsonSchema;
use serde::Deserialize;
use trilith_types::names::{
    Count, DnsKeyName, DomainName, Host, InstallationId, NetName, SecretName,
};

use super::List;
use crate::cluster_file::dns::TsigAlgorithm;
use crate::cluster_file::given::{Given, Table};

/// The DNS server that gets the names of VMs.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "DnsPublish", extend("required" = ["server", "key", "secret", "zones"]))]
pub(in crate::cluster_file) struct RawPublish {
    /// Address or DNS name of the primary server of the zones.
    pub(in crate::cluster_file) server: Given<Host>,
    /// TCP port. Default: 53.
    pub(in crate::cluster_file) port: Given<Count>,
    /// Name of the TSIG key on the server. The key must permit updates and transfers of the zones.
    pub(in crate::cluster_file) key: Given<DnsKeyName>,
    /// Algorithm of the key. Default: `hmac-sha256`.
    pub(in crate::cluster_file) algorithm: Given<TsigAlgorithm>,
    /// Name of the entry in the secrets file that has the key in base64.
    pub(in crate::cluster_file) secret: Given<SecretName>,
    /// Forward and reverse zones on the server. An address outside of them gets no reverse name.
    pub(in crate::cluster_file) zones: List<DomainName>,
    /// Networks of VMs, each with a domain in one of the zones. A VM gets the name VM.DOMAIN. Default: none, all published names are removed.
    pub(in crate::cluster_file) networks: Given<Table<NetName, DomainName>>,
    /// Installations that are gone for good. This cluster changes and removes their records like its own. Default: none.
    pub(in crate::cluster_file) inherit: List<InstallationId>,
}
