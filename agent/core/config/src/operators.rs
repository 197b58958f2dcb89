//! Operators' access to a node's agent: over the upstream network by mutual TLS. Every operator can read the status; a
//! certificate with the right to upgrade can also control rollouts.
//!
//! The port is open to everybody, as that of SSH, and the certificate decides. It must be signed by the authority
//! for operators and have the subject of an operator. The certificates of nodes are not accepted here, and those of
//! operators are not accepted on the ports between nodes.

use std::net::IpAddr;

use trilith_types::names::PersonName;

use crate::cluster_file::{NetworkName, Node};
use crate::secrets::certificate::Certificate;

/// The TCP port of the agent on the upstream network.
pub const PORT: u16 = 29811;
/// The TCP port of the API for VMs on the upstream network.
pub const API_PORT: u16 = 443;

/// The rights of an operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Right {
    /// Read the status.
    Look,
    /// Read the status, and control the release that the cluster runs.
    Upgrade,
}

/// An operator, as identified by a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operator {
    /// The common name: `operator`, `operator:NAME`, `admin:NAME`.
    pub name: String,
    /// The operator's rights.
    pub right: Right,
}

impl Right {
    /// The subject of an operator's certificate; a colon and the person's name may follow. No node's certificate has
    /// such a subject: it ends with the cluster's domain, and the certificate is also valid for servers.
    fn subject(self) -> &'static str {
        match self {
            Self::Look => "operator",
            Self::Upgrade => "admin",
        }
    }
}

/// The common name of an operator's certificate; `None` if the person's name is not a [`PersonName`].
pub fn subject(right: Right, person: Option<&str>) -> Option<String> {
    let Some(person) = person else { return Some(right.subject().to_owned()) };
    let person = PersonName::try_from(person.to_owned()).ok()?;
    Some(format!("{}:{person}", right.subject()))
}

/// The person in the common name of an operator's certificate: `alice` in `admin:alice`. A name without a person, such
/// as `admin`, is returned as it is.
pub fn person(common: &str) -> &str {
    common.split_once(':').map_or(common, |(_, person)| person)
}

/// The operator that a certificate identifies: its subject is `operator`, `operator:NAME`, `admin` or `admin:NAME`.
/// `None`: it is no operator's certificate. The caller must check that the authority for operators has signed it.
pub fn who(certificate: &Certificate) -> Option<Operator> {
    let Certificate { names, authority, server, client, .. } = certificate;
    let alone = names.dns.is_empty() && names.addresses.is_empty();
    let (first, person) = match names.common.split_once(':') {
        Some((first, person)) => (first, Some(person)),
        None => (names.common.as_str(), None),
    };
    let right = [Right::Look, Right::Upgrade].into_iter().find(|it| it.subject() == first)?;
    let named = subject(right, person).is_some();
    let name = names.common.clone();
    (named && alone && *client && !*server && !*authority).then_some(Operator { name, right })
}

/// The addresses on which a node accepts operators.
pub fn addresses(node: &Node) -> Vec<IpAddr> {
    let upstream = node.network(NetworkName::Upstream);
    let addresses = upstream.into_iter().flat_map(|network| &network.addresses);
    addresses.map(|address| address.address.addr()).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::secrets::needs::CertificateNames;
    use crate::secrets::sample::Authority;

    fn certificate(common: &str, dns: &[&str]) -> Certificate {
        let dns: BTreeSet<String> = dns.iter().map(|name| (*name).to_owned()).collect();
        let names = CertificateNames { common: common.into(), dns, ..CertificateNames::default() };
        let mut made = Certificate::read(&Authority::new("lab").issue(&names).certificate).unwrap();
        made.server = false;
        made
    }

    #[test]
    fn only_certificates_with_an_operators_subject_identify_an_operator() {
        for (common, right) in [
            ("operator", Right::Look),
            ("operator:alice", Right::Look),
            ("operator:a.b_c-1", Right::Look),
            ("admin", Right::Upgrade),
            ("admin:alice", Right::Upgrade),
        ] {
            let name = common.to_owned();
            assert_eq!(who(&certificate(common, &[])), Some(Operator { name, right }));
        }
        for common in [
            "operator.lab",
            "operators",
            "operator:",
            "operator:a b",
            "Operator",
            "admin:",
            "n1",
            "",
        ] {
            assert_eq!(who(&certificate(common, &[])), None, "{common}");
        }
        assert_eq!(
            who(&certificate("operator", &["n1.lab"])),
            None,
            "a certificate with a node's names"
        );
        let mut both = certificate("operator", &[]);
        both.server = true;
        assert_eq!(who(&both), None, "a certificate for clients and servers");
    }
}
