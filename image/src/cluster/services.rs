//! Secrets that were added after the formats of secrets file and bundle were fixed, such as the certificates of single
//! services ([`trilith_config::secrets::services`]). Both formats store them among the secrets that the cluster
//! file names, where older releases keep unknown entries and ignore them.

use std::collections::btree_map::Entry as MapEntry;
use std::net::IpAddr;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use time::OffsetDateTime;
use trilith_config::cluster_file::{Config, Node, Role};
use trilith_config::operators;
use trilith_config::secrets::Secret;
use trilith_config::secrets::certificate::Certificate;
use trilith_config::secrets::needs::CertificateNames;
use trilith_config::secrets::services::{COORDINATORS, Entry, LibvirtUse, join, split};
use trilith_types::names::{NodeId, SecretName};

use super::authority::{self, Purpose};
use super::make;
use super::store::{ClusterSecrets, KeyPair};

/// Creates the missing certificates and accounts, and renews certificates that are too old or have other names.
pub(super) fn complete(
    secrets: &mut ClusterSecrets,
    config: &Config,
    now: OffsetDateTime,
) -> anyhow::Result<()> {
    if secrets.nodes.is_empty() {
        // In a new cluster, no node has ever used the general certificate for libvirt.
        let own = Secret::from(LibvirtUse::Own.word().to_owned());
        secrets.named.insert(Entry::LibvirtUse.name(), own);
        secrets.named.insert(Entry::LibvirtClients.name(), COORDINATORS.to_owned().into());
    }
    let patroni = CertificateNames::person(&owner(secrets, config));
    keep(secrets, Entry::Patroni.name(), (&patroni, &Purpose::Operator(authority::LIFE)), now)?;
    let key = (!config.settings.backups.targets.is_empty()).then_some(Entry::BackupKey);
    for account in
        [Entry::RecordsWriter, Entry::RecordsReader, Entry::PeerKey].into_iter().chain(key)
    {
        if let MapEntry::Vacant(missing) = secrets.named.entry(account.name()) {
            missing.insert(make::password()?);
        }
    }
    // A rule only decides about new OSDs, and disks move between nodes.
    let encrypts = config.nodes.values().flat_map(|node| &node.osds).any(|rule| rule.encrypted);
    for node in config.nodes.values() {
        if node.encrypt_var {
            secrets.named.entry(Entry::VarKey.of_node(node.id)).or_insert(make::password()?);
        }
        if encrypts && !node.osds.is_empty() {
            let key = first_osd_key(secrets, node.id);
            secrets.named.entry(Entry::OsdKey.of_node(node.id)).or_insert(key);
        }
        let known = Secret::from(words(&all_addresses(secrets, node)));
        secrets.named.insert(Entry::Addresses.of_node(node.id), known);
        let names = CertificateNames::of(config, node);
        for (entry, names) in [(Entry::Libvirt, names.libvirt()), (Entry::Api, names.api())] {
            keep(secrets, entry.of_node(node.id), (&names, &Purpose::Node), now)?;
        }
    }
    Ok(())
}

/// The key of a node that has none yet. It is not random: with an older copy of the secrets file, all nodes would get other keys,
/// and no encrypted OSD would start again. Nodes refuse a copy that has another authority.
fn first_osd_key(secrets: &ClusterSecrets, node: NodeId) -> Secret {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secrets.authority.current.key.reveal().as_bytes());
    BASE64_STANDARD.encode(hmac::sign(&key, format!("trilith osd key {node}").as_bytes())).into()
}

/// Replaces all of these certificates. Their names do not change.
pub(super) fn renew(
    secrets: &mut ClusterSecrets,
    config: &Config,
    now: OffsetDateTime,
) -> anyhow::Result<()> {
    let owner = CertificateNames::person(&owner(secrets, config));
    let signer = &secrets.authority.current;
    let patroni = authority::issue(signer, &owner, &Purpose::Operator(authority::LIFE), now)?;
    secrets.named.insert(Entry::Patroni.name(), join(&patroni.key, &patroni.certificate));
    renew_nodes(secrets, config, &[Entry::Libvirt, Entry::Api], now)
}

/// Replaces the certificates that each node has for these services.
fn renew_nodes(
    secrets: &mut ClusterSecrets,
    config: &Config,
    services: &[Entry],
    now: OffsetDateTime,
) -> anyhow::Result<()> {
    for node in config.nodes.values() {
        for service in services {
            secrets.named.remove(&service.of_node(node.id));
        }
    }
    complete(secrets, config, now)
}

/// Creates the certificate unless there is a valid one under this name.
fn keep(
    secrets: &mut ClusterSecrets,
    name: SecretName,
    (names, purpose): (&CertificateNames, &Purpose),
    now: OffsetDateTime,
) -> anyhow::Result<()> {
    let signer = &secrets.authority.current;
    let kept = secrets.named.get(&name).and_then(pair);
    if !kept.is_some_and(|kept| authority::serves(&kept, signer, names, now)) {
        let made = authority::issue(signer, names, purpose, now)?;
        secrets.named.insert(name, join(&made.key, &made.certificate));
    }
    Ok(())
}

/// Reads a key with its certificate.
pub(super) fn pair(text: &Secret) -> Option<KeyPair> {
    let (key, certificate) = split(text)?;
    Some(KeyPair { certificate: certificate.to_owned(), key })
}

/// Returns the common name of Patroni's certificate, to which Patroni's data in ZooKeeper belong. It never changes,
/// even if the node that first had this name is removed.
///
/// Releases without a separate certificate for Patroni allow access to these data only to the names of the
/// coordinators. Therefore the name is that of the node that has been a coordinator for the longest time and still is
/// one.
fn owner(secrets: &ClusterSecrets, config: &Config) -> String {
    let kept = secrets.named.get(&Entry::Patroni.name()).and_then(pair);
    let common = |pair: &KeyPair| Some(Certificate::read(&pair.certificate).ok()?.names.common);
    if let Some(name) = kept.as_ref().and_then(common) {
        return name;
    }
    let oldest = config.coordinator_nodes().filter_map(|node| {
        // The name in the certificate, because the node may have a new name in the cluster file.
        let name = common(&secrets.nodes.get(&node.id)?.identity)?;
        let since = made(secrets.ceph.keys.get(&format!("mgr.{}", name.split('.').next()?))?)?;
        Some((since, node.id, name))
    });
    let oldest = oldest.min().map(|(_, _, name)| name);
    let first = || config.coordinator_nodes().next().map(|it| CertificateNames::of(config, it));
    oldest.or_else(|| Some(first()?.common)).unwrap_or_default()
}

/// Returns when a Ceph key was created ([`make::ceph_key`]), in seconds since 1970-01-01 UTC. The key of a manager is
/// created when its node becomes a coordinator.
fn made(key: &Secret) -> Option<u32> {
    let bytes = BASE64_STANDARD.decode(key.reveal()).ok()?;
    Some(u32::from_le_bytes(bytes.get(2..6)?.try_into().ok()?))
}

/// The largest number of addresses that are stored for a node.
const ADDRESSES: usize = 6;

/// The present addresses of a node for operators, followed by the former ones.
fn all_addresses(secrets: &ClusterSecrets, node: &Node) -> Vec<IpAddr> {
    let mut all = operators::addresses(node);
    let former = addresses(secrets, node.id).into_iter().filter(|ip| !all.contains(ip));
    all.extend(former.collect::<Vec<_>>());
    all.truncate(ADDRESSES);
    all
}

fn words(addresses: &[IpAddr]) -> String {
    addresses.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(" ")
}

/// Returns the addresses at which operators may reach a node, the last ones first. If an earlier release has written the
/// secrets file, they are those in the node's certificate.
pub(super) fn addresses(secrets: &ClusterSecrets, node: NodeId) -> Vec<IpAddr> {
    if let Some(known) = secrets.named.get(&Entry::Addresses.of_node(node)) {
        return known.reveal().split(' ').filter_map(|word| word.parse().ok()).collect();
    }
    let own = secrets.nodes.get(&node).map(|own| own.identity.certificate.as_str());
    let certificate = own.and_then(|own| Certificate::read(own).ok());
    certificate.map_or_default(|it| it.names.addresses.into_iter().collect())
}

/// Returns the entries for the bundle of one node.
pub(super) fn share(secrets: &ClusterSecrets, node: &Node) -> Vec<(SecretName, Secret)> {
    let named = &secrets.named;
    let same = |entry: Entry| (entry.name(), named.get(&entry.name()).cloned());
    let own = |entry: Entry| (entry.name(), named.get(&entry.of_node(node.id)).cloned());
    let mut all = vec![
        own(Entry::Libvirt),
        own(Entry::Api),
        own(Entry::VarKey),
        own(Entry::OsdKey),
        same(Entry::LibvirtUse),
        same(Entry::LibvirtClients),
        same(Entry::FormerAgent),
        same(Entry::RecordsReader),
        same(Entry::OtherReader),
        same(Entry::Lost),
        same(Entry::VmEntity),
    ];
    // Without the entry, a node accepts the operators of the cluster's authority.
    let operators = Some(secrets.operator_authorities());
    let operators = operators.filter(|operators| *operators != secrets.authority.trusted());
    all.push((Entry::Operators.name(), operators.map(Secret::from)));
    if node.role == Role::Coordinator {
        all.extend(
            [
                Entry::Patroni,
                Entry::RecordsWriter,
                Entry::OtherWriter,
                Entry::BackupKey,
                Entry::PeerKey,
                Entry::FormerPeerKeys,
                Entry::SiteCertificate,
            ]
            .map(same),
        );
    }
    all.into_iter().filter_map(|(name, secret)| Some((name, secret?))).collect()
}

/// Replaces the key for peer clusters. The old one stays, to decrypt the secrets in older records.
pub(super) fn rotate_peer_key(secrets: &mut ClusterSecrets) -> anyhow::Result<()> {
    if let Some(old) = secrets.named.insert(Entry::PeerKey.name(), make::password()?) {
        let former = secrets.named.get(&Entry::FormerPeerKeys.name()).map_or("", Secret::reveal);
        let all = Secret::from(format!("{}\n{former}", old.reveal()));
        secrets.named.insert(Entry::FormerPeerKeys.name(), all);
    }
    Ok(())
}

/// Replaces the certificates of libvirtd. In a cluster of an older release, takes the next step from the nodes' general
/// certificates to separate ones, and then to those of the coordinators alone. Live migration works between nodes with the
/// bundles from before and after a step, except that a hypervisor needs its new bundle after the last one.
pub(super) fn rotate_libvirt(
    secrets: &mut ClusterSecrets,
    config: &Config,
    now: OffsetDateTime,
) -> anyhow::Result<&'static str> {
    let stored = secrets.named.get(&Entry::LibvirtUse.name());
    let (next, said) = match stored.map_or_default(|it| LibvirtUse::parse(it.reveal())) {
        LibvirtUse::General => (
            LibvirtUse::Both,
            "step 1 of 3: nodes use separate certificates for live migration, and still accept the general ones. All \
             nodes must run this release; give every node a new bundle with `trilith apply`, and only then run this \
             command again",
        ),
        LibvirtUse::Both => (
            LibvirtUse::Own,
            "step 2 of 3: the general certificates no longer allow live migration. Give every node a new bundle with \
             `trilith apply`, and only then run this command again",
        ),
        LibvirtUse::Own => {
            renew_nodes(secrets, config, &[Entry::Libvirt], now)?;
            let clients = (Entry::LibvirtClients.name(), COORDINATORS.to_owned().into());
            return Ok(match secrets.named.insert(clients.0, clients.1) {
                Some(_) => "replaced; now give every node a new bundle with `trilith apply`",
                None => {
                    "step 3 of 3: replaced, and libvirt accepts only coordinators. All nodes must run this release; \
                     then give every node a new bundle with `trilith apply`"
                }
            });
        }
    };
    secrets.named.insert(Entry::LibvirtUse.name(), Secret::from(next.word().to_owned()));
    Ok(said)
}

/// Replaces the password of the agents' account in ZooKeeper. The agents' data belong to the account and its password,
/// so nodes keep the old password until all nodes have the new one.
pub(super) fn rotate_agent(secrets: &mut ClusterSecrets) -> anyhow::Result<&'static str> {
    if secrets.named.remove(&Entry::FormerAgent.name()).is_some() {
        return Ok(
            "step 2 of 2: the old password is no longer valid. Give every node a new bundle with `trilith apply`",
        );
    }
    let former = std::mem::replace(&mut secrets.zookeeper.agent, make::password()?);
    secrets.named.insert(Entry::FormerAgent.name(), former);
    Ok(
        "step 1 of 2: replaced; the old password is still valid. Give every node a new bundle with `trilith apply`, \
         and only then run this command again",
    )
}

#[cfg(test)]
mod tests {
    use trilith_config::cluster_file;

    use super::*;

    const HOMELAB: &str = include_str!("../../../tests/clusters/valid/homelab.yaml");
    const NOW: OffsetDateTime =
        OffsetDateTime::UNIX_EPOCH.saturating_add(time::Duration::days(20_000));

    /// Returns the common name of Patroni's certificate after `year` years and with these changes to the cluster file.
    fn owner_after(secrets: &mut ClusterSecrets, year: i64, changes: &[(&str, &str)]) -> String {
        let text = changes.iter().fold(HOMELAB.to_owned(), |text, (from, to)| {
            assert!(text.contains(from), "{from}");
            text.replace(from, to)
        });
        let config = cluster_file::load(&text).unwrap();
        make::complete(secrets, &config, NOW + time::Duration::days(365 * year)).unwrap();
        let (_, certificate) = split(&secrets.named[&Entry::Patroni.name()]).unwrap();
        Certificate::read(certificate).unwrap().names.common
    }

    /// The first new bundle for a cluster of an older release may also change the domain.
    #[test]
    fn patroni_keeps_its_common_name_when_the_domain_changes() {
        let domain = ("home.example.net", "attic.example.net");
        let mut secrets =
            make::cluster(&cluster_file::load(HOMELAB).unwrap(), Vec::new(), NOW).unwrap();
        secrets.named.clear();
        for year in 0..5 {
            let owner = owner_after(&mut secrets, year, &[domain]);
            assert_eq!(owner, "hv1.home.example.net");
        }
    }

    /// Node 1 became a coordinator later than node 2, so the data do not belong to its name.
    #[test]
    fn patronis_common_name_is_that_of_the_oldest_coordinator() {
        let mut secrets =
            make::cluster(&cluster_file::load(HOMELAB).unwrap(), Vec::new(), NOW).unwrap();
        secrets.named.clear();
        secrets.ceph.keys.insert(
            "mgr.hv1".into(),
            make::ceph_key(secrets.ceph.key_type("mgr.hv1"), NOW + time::Duration::days(1))
                .unwrap(),
        );
        assert_eq!(owner_after(&mut secrets, 0, &[]), "hv2.home.example.net");
    }
}
