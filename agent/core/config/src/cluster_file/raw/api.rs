//! The section `api` as a person writes it.

use schemars::JsonSchema;
use serde::Deserialize;
use trilith_types::names::{
    Certificates, Count, DnsKeyName, DnsName, DomainName, Host, HttpUrl, MailAddress, SecretName,
};

use super::List;
use crate::cluster_file::dns::TsigAlgorithm;
use crate::cluster_file::given::Given;

/// A name and a trusted certificate for the API and the web page, and the provider that signs people in.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Api", extend("required" = ["name"]))]
pub(in crate::cluster_file) struct RawApi {
    /// DNS name for people and programs. Point it to the floating address of `upstream`. It needs `certificate` or `acme`.
    pub(in crate::cluster_file) name: Given<DomainName>,
    /// The site's own certificate. To renew it, replace the files and run `trilith apply`. Default: none.
    pub(in crate::cluster_file) certificate: Given<RawFiles>,
    /// The authority from which the cluster orders and renews the certificate. With this key you accept its terms of service. Default: none.
    pub(in crate::cluster_file) acme: Given<RawAcme>,
    /// The OIDC provider that signs people in. Default: none.
    pub(in crate::cluster_file) oidc: Given<RawOidc>,
}

/// The files of the site's own certificate.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "ApiCertificate", extend("required" = ["file"]))]
pub(in crate::cluster_file) struct RawFiles {
    /// The certificate and its intermediate authorities, in PEM or DER. The path is relative to the cluster file.
    pub(in crate::cluster_file) file: Given<String>,
    /// Its private key, without a passphrase. `trilith apply` copies it into the secrets file, and then you can delete it. Default: the key is in `file`.
    pub(in crate::cluster_file) key_file: Given<String>,
}

/// An authority that speaks ACME.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Acme", extend("required" = ["directory"]))]
pub(in crate::cluster_file) struct RawAcme {
    /// URL of the ACME directory, with https.
    pub(in crate::cluster_file) directory: Given<HttpUrl>,
    /// Certificate of the private authority for this URL. No other one is trusted then. Default: those of the image.
    pub(in crate::cluster_file) authority: Given<Certificates>,
    /// Address for messages of the authority. Default: none.
    pub(in crate::cluster_file) contact: Given<MailAddress>,
    /// The DNS server that gets the record for DNS-01 by RFC 2136. Default: TLS-ALPN-01, for which the authority must reach port 443 of `api.name`.
    pub(in crate::cluster_file) dns: Given<RawAcmeDns>,
}

/// The DNS server that gets the record for DNS-01.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "AcmeDns", extend("required" = ["server", "zone", "key", "secret"]))]
pub(in crate::cluster_file) struct RawAcmeDns {
    /// Address or DNS name of the primary server of the zone.
    pub(in crate::cluster_file) server: Given<Host>,
    /// TCP port. Default: 53.
    pub(in crate::cluster_file) port: Given<Count>,
    /// The zone that contains the TXT record `_acme-challenge.NAME`, or `cname`. It may have the name of the record.
    pub(in crate::cluster_file) zone: Given<DnsName>,
    /// The target of a CNAME that you have set at `_acme-challenge.NAME`. The TXT record gets this name. Default: none.
    pub(in crate::cluster_file) cname: Given<DnsName>,
    /// Name of the TSIG key on the server. The key must permit updates of the TXT record.
    pub(in crate::cluster_file) key: Given<DnsKeyName>,
    /// Algorithm of the key. Default: `hmac-sha256`.
    pub(in crate::cluster_file) algorithm: Given<TsigAlgorithm>,
    /// Name of the entry in the secrets file that has the key in base64.
    pub(in crate::cluster_file) secret: Given<SecretName>,
}

/// An OIDC provider.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Oidc", extend("required" = ["issuer", "client_id", "roles"]))]
pub(in crate::cluster_file) struct RawOidc {
    /// URL of the issuer, with https, exactly as the provider shows it.
    pub(in crate::cluster_file) issuer: Given<HttpUrl>,
    /// ID of the cluster at the provider. Its redirect URI is `https://NAME/`, with the name of `api.name`.
    pub(in crate::cluster_file) client_id: Given<String>,
    /// Name of the entry in the secrets file that has the client secret. Default: none, the client is public.
    pub(in crate::cluster_file) secret: Given<SecretName>,
    /// Certificate of the provider's private authority. No other one is trusted then. Default: those of the image.
    pub(in crate::cluster_file) authority: Given<Certificates>,
    /// Scopes besides `openid`. Some providers send groups only with `groups`. Default: `[profile, email]`.
    pub(in crate::cluster_file) scopes: List<String>,
    /// The claim that lists a person's groups. Default: `groups`.
    pub(in crate::cluster_file) groups_claim: Given<String>,
    /// The provider's groups for each role. A person gets the highest role that fits, and cannot sign in without one.
    pub(in crate::cluster_file) roles: Given<RawRoles>,
}

/// The provider's groups for each role.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "OidcRoles")]
pub(in crate::cluster_file) struct RawRoles {
    /// Groups that read everything. Default: none.
    pub(in crate::cluster_file) viewer: List<String>,
    /// Groups that also start and stop VMs, and open their consoles. Default: none.
    pub(in crate::cluster_file) user: List<String>,
    /// Groups that also create, change and delete VMs. Default: none.
    pub(in crate::cluster_file) admin: List<String>,
    /// Groups that also give and take rights. Default: none.
    pub(in crate::cluster_file) owner: List<String>,
}
