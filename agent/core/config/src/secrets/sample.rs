//! Secrets for tests: exactly those that a node needs.
#![allow(
    clippy::expect_used,
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    missing_docs,
    reason = "only tests use this"
)]

use std::collections::BTreeMap;
use std::sync::LazyLock;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use pem_rfc7468::LineEnding;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, SanType,
};
use trilith_types::names::{NodeId, SecretName};

use super::needs::{CertificateNames, Needs};
use super::services::{Entry, LibvirtUse, join};
use super::{Ceph, Identity, NodeSecrets, Postgres, Secret, ZooKeeper};
use crate::cluster_file::Config;

/// The certificate authority of all samples.
pub static AUTHORITY: LazyLock<Authority> = LazyLock::new(|| Authority::new("sample"));

/// The secrets of a node. They are the same at each call, except for the new `identity`.
pub fn secrets(config: &Config, id: NodeId) -> NodeSecrets {
    let needs = Needs::of(config, config.node(id).expect("the node"));
    let password = |name: &str| Secret::from(format!("secret-of-{name}"));
    let key = |entity: &String| (entity.clone(), ceph_key(entity));
    NodeSecrets {
        identity: AUTHORITY.issue(&needs.names),
        ceph: Ceph {
            fsid: "5f5be4a3-1f1c-4c9b-8a53-0c7e7e9a4b11".into(),
            keys: needs.ceph.iter().map(key).collect(),
            libvirt_uuid: "0d0d7e3e-6b0e-4d7b-9b43-8c2e54f8a9c2".into(),
        },
        zookeeper: ZooKeeper {
            agent: password("zookeeper-agent"),
            patroni: needs.coordinator.then(|| password("zookeeper-patroni")),
        },
        postgres: needs.coordinator.then(|| Postgres {
            superuser: password("postgres-superuser"),
            replication: password("postgres-replication"),
            rewind: password("postgres-rewind"),
        }),
        bgp: password("bgp"),
        ssh_host_key: host_key(),
        recovery: None,
        named: named(&needs),
    }
}

/// The secrets that the cluster file refers to, and the certificates of single services.
fn named(needs: &Needs) -> BTreeMap<SecretName, Secret> {
    let certificate = |names: &CertificateNames| {
        let Identity { authority: _, certificate, key } = AUTHORITY.issue(names);
        join(&key, &certificate)
    };
    let file = needs.named.iter();
    let mut all: BTreeMap<_, _> =
        file.map(|name| (name.clone(), Secret::from(format!("secret-of-{name}")))).collect();
    all.insert(Entry::Libvirt.name(), certificate(&needs.names.libvirt()));
    all.insert(Entry::LibvirtUse.name(), Secret::from(LibvirtUse::Own.word().to_owned()));
    all.insert(Entry::Api.name(), certificate(&needs.names.api()));
    let password = |entry: Entry| Secret::from(format!("secret-of-{entry}"));
    all.insert(Entry::RecordsReader.name(), password(Entry::RecordsReader));
    if needs.coordinator {
        all.insert(Entry::RecordsWriter.name(), password(Entry::RecordsWriter));
        let patroni = certificate(&CertificateNames::person("former.example.net"));
        all.insert(Entry::Patroni.name(), patroni);
    }
    all
}

fn ceph_key(entity: &str) -> Secret {
    let mut bytes = vec![1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 16, 0];
    bytes.extend(entity.bytes().cycle().take(16));
    Secret::from(BASE64_STANDARD.encode(bytes))
}

fn host_key() -> Secret {
    let pair = ssh_key::private::Ed25519Keypair::from_seed(&[7; 32]);
    let text = ssh_key::PrivateKey::from(pair).to_openssh(LineEnding::LF);
    Secret::from(text.expect("a key of fixed bytes").to_string())
}

/// A certificate authority for one test.
pub struct Authority {
    pub certificate: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    pub fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
        let certificate = params.self_signed(&key).expect("a certificate");
        let certificate = pem("CERTIFICATE", certificate.der());
        Self { certificate, issuer: Issuer::new(params, key) }
    }

    /// Its private key.
    pub fn key(&self) -> Secret {
        Secret::from(pem("PRIVATE KEY", self.issuer.key().serialized_der()))
    }

    /// Issues a certificate with these names.
    pub fn issue(&self, names: &CertificateNames) -> Identity {
        let mut params = CertificateParams::default();
        let dns = names
            .dns
            .iter()
            .map(|name| SanType::DnsName(name.as_str().try_into().expect("a name")));
        params.subject_alt_names =
            dns.chain(names.addresses.iter().map(|address| SanType::IpAddress(*address))).collect();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, names.common.as_str());
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");
        Identity {
            authority: self.certificate.clone(),
            certificate: pem("CERTIFICATE", certificate.der()),
            key: Secret::from(pem("PRIVATE KEY", key.serialized_der())),
        }
    }
}

fn pem(label: &str, der: &[u8]) -> String {
    pem_rfc7468::encode_string(label, LineEnding::LF, der).expect("PEM")
}
