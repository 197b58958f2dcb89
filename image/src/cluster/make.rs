//! Generates secrets: all secrets of a new cluster, and those that a newer cluster file needs and the secrets file
//! lacks.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use anyhow::anyhow;
use aws_lc_rs::rand::{SecureRandom as _, SystemRandom};
use pem_rfc7468::LineEnding;
use ssh_key::private::Ed25519Keypair;
use time::{Duration, OffsetDateTime};
use trilith_config::cluster_file::{Config, Node};
use trilith_config::secrets::ceph_key::{KeyType, KeyTypes};
use trilith_config::secrets::needs::{CertificateNames, ceph_cluster};
use trilith_config::secrets::{Ceph, Postgres, Secret, ZooKeeper};
use trilith_protocol::discover;
use uuid::Uuid;

use super::authority::{self, Purpose};
use super::store::{Authority, ClusterSecrets, KeyPair, NodeOwn, VERSION};
use super::{operator_authority, services};

/// Length of a generated password. 32 letters and digits are 190 bits. Other characters would need quotes in some
/// configuration files and URLs.
const PASSWORD: usize = 32;

/// Common name of the operator certificate. It cannot be the name of a node, because these end in the cluster's domain.
const OPERATOR: &str = "operator";

/// Generates all secrets of a new cluster.
pub(crate) fn cluster(
    config: &Config,
    recipients: Vec<String>,
    now: OffsetDateTime,
) -> anyhow::Result<ClusterSecrets> {
    let mut secrets = for_any_release(config, recipients, now)?;
    operator_authority::create(&mut secrets, config, now)?;
    // With these keys, the cluster begins with Ceph 20.
    let types = KeyTypes { daemons: KeyType::Aes256k, clients: KeyType::Aes };
    for (entity, key) in &mut secrets.ceph.keys {
        *key = ceph_key(types.of(entity), now)?;
    }
    Ok(secrets)
}

/// Generates the secrets of a new cluster whose nodes may run an older release: it has no authority for operators, and
/// begins with Ceph 18.
pub(crate) fn for_any_release(
    config: &Config,
    recipients: Vec<String>,
    now: OffsetDateTime,
) -> anyhow::Result<ClusterSecrets> {
    let name = config.name.as_str();
    let current = authority::new(name, now)?;
    let operator = operator(&current, now)?;
    let mut secrets = ClusterSecrets {
        version: VERSION,
        recipients,
        cluster: config.name.clone(),
        authority: Authority { current, next: None, last: None },
        operator,
        nodes: BTreeMap::new(),
        ceph: Ceph { fsid: uuid(), keys: BTreeMap::new(), libvirt_uuid: uuid() },
        zookeeper: ZooKeeper { agent: password()?, patroni: Some(password()?) },
        postgres: Postgres {
            superuser: password()?,
            replication: password()?,
            rewind: password()?,
        },
        bgp: password()?,
        ssh_admin: None,
        named: BTreeMap::new(),
    };
    complete(&mut secrets, config, now)?;
    Ok(secrets)
}

/// Generates the secrets that are missing for this cluster file. Renews certificates that are past half of their
/// lifetime or whose names have changed. The secrets that the cluster file names are not generated, because only the
/// operator knows them.
pub(crate) fn complete(
    secrets: &mut ClusterSecrets,
    config: &Config,
    now: OffsetDateTime,
) -> anyhow::Result<()> {
    // This comes first, because it reads names in the present certificates of the nodes, to which data in the running
    // cluster belong.
    services::complete(secrets, config, now)?;
    let (signer, people) = (secrets.authority.current.clone(), secrets.operator_signer());
    if !authority::serves(&secrets.operator, &people, &CertificateNames::person(OPERATOR), now) {
        secrets.operator = operator(&people, now)?;
    }
    let types = KeyTypes::in_use(&secrets.ceph.keys);
    for entity in ceph_cluster(config) {
        if let Entry::Vacant(key) = secrets.ceph.keys.entry(entity) {
            let kind = types.of(key.key());
            key.insert(ceph_key(kind, now)?);
        }
    }
    for node in config.nodes.values() {
        let names = CertificateNames::of(config, node);
        match secrets.nodes.get_mut(&node.id) {
            None => drop(secrets.nodes.insert(node.id, own(config, node, &signer, now)?)),
            Some(own) if authority::serves(&own.identity, &signer, &names, now) => {}
            Some(own) => own.identity = identity(config, node, &signer, now)?,
        }
    }
    Ok(())
}

fn own(
    config: &Config,
    node: &Node,
    signer: &KeyPair,
    now: OffsetDateTime,
) -> anyhow::Result<NodeOwn> {
    let identity = identity(config, node, signer, now)?;
    Ok(NodeOwn { identity, ssh_host_key: ssh_key(node.name.as_str())?.0 })
}

/// Creates a node's key and certificate.
pub(crate) fn identity(
    config: &Config,
    node: &Node,
    signer: &KeyPair,
    now: OffsetDateTime,
) -> anyhow::Result<KeyPair> {
    authority::issue(signer, &CertificateNames::of(config, node), &Purpose::Node, now)
}

/// Creates the key and certificate of the read-only operator.
pub(crate) fn operator(signer: &KeyPair, now: OffsetDateTime) -> anyhow::Result<KeyPair> {
    person(signer, OPERATOR, authority::LIFE, now)
}

/// Creates the key and certificate of a person, with this common name ([`trilith_config::operators::subject`])
/// and lifetime.
pub(crate) fn person(
    signer: &KeyPair,
    subject: &str,
    life: Duration,
    now: OffsetDateTime,
) -> anyhow::Result<KeyPair> {
    authority::issue(signer, &CertificateNames::person(subject), &Purpose::Operator(life), now)
}

/// Creates the key and certificate of servers that are not part of the cluster yet.
pub(crate) fn new_server(signer: &KeyPair, now: OffsetDateTime) -> anyhow::Result<KeyPair> {
    authority::issue(signer, &discover::certificate_names(), &Purpose::NewServer, now)
}

/// Generates a password.
pub(crate) fn password() -> anyhow::Result<Secret> {
    const LETTERS: &[u8; 62] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
    let mut text = String::new();
    while text.len() < PASSWORD {
        // Each byte gives a number from 0 to 63. The two numbers without a letter are discarded, so that all letters
        // are equally likely.
        let thrown = random::<PASSWORD>()?;
        let letters = thrown.iter().filter_map(|byte| LETTERS.get(usize::from(byte & 63)));
        let missing = PASSWORD - text.len();
        text.extend(letters.take(missing).map(|letter| char::from(*letter)));
    }
    Ok(Secret::from(text))
}

/// Generates a key for Ceph.
pub(crate) fn ceph_key(kind: KeyType, now: OffsetDateTime) -> anyhow::Result<Secret> {
    Ok(kind.key(&random()?, u32::try_from(now.unix_timestamp()).unwrap_or(u32::MAX)))
}

/// Generates an ed25519 key for SSH. Returns the private key file of OpenSSH and the line with the public key.
pub(crate) fn ssh_key(comment: &str) -> anyhow::Result<(Secret, String)> {
    let pair = Ed25519Keypair::from_seed(&random::<32>()?);
    let mut key = ssh_key::PrivateKey::from(pair);
    key.set_comment(comment);
    let text = key.to_openssh(LineEnding::LF)?;
    Ok((Secret::from(text.to_string()), key.public_key().to_openssh()?))
}

/// Returns a random number, for names that must differ.
pub(crate) fn number() -> anyhow::Result<u32> {
    Ok(u32::from_be_bytes(random()?))
}

fn uuid() -> String {
    Uuid::new_v4().to_string()
}

/// Returns random bytes from the kernel.
pub(crate) fn random<const N: usize>() -> anyhow::Result<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| anyhow!("cannot read random bytes from the kernel"))?;
    Ok(bytes)
}
