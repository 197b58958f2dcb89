//! The name of the API and the web page, its certificate, and the provider that signs people in.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use trilith_types::names::{Certificates, DnsName, DomainName, HttpUrl, MailAddress, SecretName};

use super::dns::Server;

/// The default of [`Oidc::scopes`]. Some providers refuse scopes that the standard does not define, such as `groups`.
pub const SCOPES: [&str; 2] = ["profile", "email"];
/// The default of [`Oidc::groups_claim`].
pub const GROUPS_CLAIM: &str = "groups";

/// The section `api`. It has either `certificate` or `acme`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Api {
    /// The name under which people reach the cluster.
    pub name: DomainName,
    /// The site's own certificate for this name.
    pub certificate: Option<Files>,
    /// The authority from which the cluster orders the certificate.
    pub acme: Option<Acme>,
    /// The provider that signs people in.
    pub oidc: Option<Oidc>,
}

impl Api {
    /// The secret with the TSIG key for DNS-01.
    pub fn tsig_secret(&self) -> Option<&SecretName> {
        Some(&self.acme.as_ref()?.dns.as_ref()?.server.secret)
    }

    /// The secret with which the cluster authenticates itself to the provider.
    pub fn oidc_secret(&self) -> Option<&SecretName> {
        self.oidc.as_ref()?.secret.as_ref()
    }
}

/// Paths on the operator's machine, relative to the cluster file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Files {
    /// The certificate with its chain.
    pub file: String,
    /// The private key. It may be the same file.
    pub key_file: String,
}

/// An authority that speaks ACME (RFC 8555).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acme {
    /// The URL of its directory.
    pub directory: HttpUrl,
    /// The authorities that are trusted for this URL; `None`: those of the image.
    pub authority: Option<Certificates>,
    /// The address for its messages.
    pub contact: Option<MailAddress>,
    /// The settings for DNS-01; `None`: the challenge is TLS-ALPN-01.
    pub dns: Option<AcmeDns>,
}

/// The place of the record for DNS-01.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeDns {
    /// The primary server of the zone.
    pub server: Server,
    /// The zone that contains the [record](Self::record).
    pub zone: DnsName,
    /// The target of a CNAME at `_acme-challenge.NAME`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cname: Option<DnsName>,
}

impl AcmeDns {
    /// The name of the TXT record for the certificate of this name.
    pub fn record(&self, name: &str) -> String {
        challenge_record(name, self.cname.as_ref())
    }
}

/// The name of the TXT record for DNS-01 (RFC 8555, 8.4), or the target of its CNAME.
pub(super) fn challenge_record(name: &str, cname: Option<&DnsName>) -> String {
    cname.map_or_else(|| format!("_acme-challenge.{name}"), ToString::to_string)
}

/// An OIDC provider.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Oidc {
    /// Its issuer, as in its tokens.
    pub issuer: HttpUrl,
    /// The ID of the cluster at the provider.
    pub client_id: String,
    /// The entry of the secrets file with the client secret; `None`: the client is public.
    pub secret: Option<SecretName>,
    /// The authorities that are trusted for the provider; `None`: those of the image.
    pub authority: Option<Certificates>,
    /// The scopes besides `openid`.
    pub scopes: Vec<String>,
    /// The claim that lists a person's groups.
    pub groups_claim: String,
    /// The groups that give each role.
    pub roles: Roles,
}

/// The provider's groups for each role.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Roles {
    /// The groups of viewers.
    pub viewer: BTreeSet<String>,
    /// The groups of users.
    pub user: BTreeSet<String>,
    /// The groups of admins.
    pub admin: BTreeSet<String>,
    /// The groups of owners.
    pub owner: BTreeSet<String>,
}

impl Roles {
    /// The groups of each role, from the fewest rights to the most.
    pub fn groups(&self) -> [&BTreeSet<String>; 4] {
        [&self.viewer, &self.user, &self.admin, &self.owner]
    }
}
