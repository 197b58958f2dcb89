//! Secrets of single services that were added after the format of the bundle was fixed. They are stored as further
//! entries of [`NodeSecrets::named`], which agents of older releases ignore. A bundle from an older release has none of
//! them.

use std::fmt;

use trilith_types::names::{NodeId, SecretName};

use super::certificate::Certificate;
use super::needs::CertificateNames;
use super::{Identity, NodeSecrets, Secret};

/// One of these secrets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Entry {
    /// The certificate and key of Patroni for ZooKeeper, on coordinators only. All coordinators have the same one,
    /// because the records that Patroni creates belong to the certificate's subject.
    Patroni,
    /// The certificate and key of the node's libvirtd.
    Libvirt,
    /// The certificates that libvirtd accepts ([`LibvirtUse`]).
    LibvirtUse,
    /// Exists if libvirtd accepts only coordinators. It is no value of [`LibvirtUse`], because older releases would take an
    /// unknown one for the first.
    LibvirtClients,
    /// The previous password of the agents' account in ZooKeeper. Records that were created with it may still exist.
    FormerAgent,
    /// The certificate and key of the node's API for VMs.
    Api,
    /// The password of the account that changes the records of VMs in ZooKeeper, on coordinators only.
    RecordsWriter,
    /// The password of the account that reads the records of VMs in ZooKeeper.
    RecordsReader,
    /// The next or the previous password of [`Self::RecordsWriter`]. Sessions have it too, and no record stays open to it.
    OtherWriter,
    /// The same for [`Self::RecordsReader`].
    OtherReader,
    /// The IDs of the nodes whose servers are being replaced, separated by spaces.
    Lost,
    /// The Ceph entity with which VMs start, unless it is `client.libvirt`.
    VmEntity,
    /// The progress of `trilith cluster replace-node`. It is stored only in the secrets file.
    Replacement,
    /// The certificates of the authorities that sign for operators, if these are not the cluster's own.
    Operators,
    /// The key and certificate of the authority that signs for operators. They are stored only in the secrets file.
    OperatorAuthority,
    /// The same for the authority that will sign next. Nodes already trust it.
    NextOperatorAuthority,
    /// Exists from a recovery of the operator's folder until the next authority signs. It is stored only in the secrets file.
    LostOperators,
    /// The key that encrypts backups, on coordinators only. It exists from the first target on. A replacement adds a word.
    BackupKey,
    /// The secret from which the key for connections with peer clusters follows, on coordinators only. So do
    /// the keys for secrets in records ([`super::sealing`]).
    PeerKey,
    /// The replaced values of [`Self::PeerKey`], one on each line. They only decrypt older records.
    FormerPeerKeys,
    /// The key and the chain of `api.certificate`, on coordinators only.
    SiteCertificate,
    /// The recovery key of the node's `/var`. It exists once the node has `encrypt_var`, and changes only with the server.
    VarKey,
    /// The node's part of the passphrases of its OSDs. It exists once a rule has `encrypted`, and changes only with the server.
    OsdKey,
    /// The edition of the last bundles ([`crate::edition::Edition`]). It is stored only in the secrets file.
    Edition,
    /// The editions that this copy of the secrets file has made last, separated by blanks. They are stored only there.
    Editions,
    /// The IDs of the nodes that have left the cluster file, separated by blanks. They are stored only in the secrets file.
    RemovedNodes,
    /// The addresses at which operators have reached a node, the last ones first. They are stored only in the secrets
    /// file, for a node whose address changes.
    Addresses,
    /// The keys that seal the [recovery kit](crate::recovery). They are stored only in the secrets file.
    Recovery,
}

/// The certificates that the libvirtd of other nodes accepts. Clusters from older releases begin with the first value,
/// new clusters with the last. `trilith cluster rotate CLUSTER_FILE libvirt` advances by one value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum LibvirtUse {
    /// A node uses its general certificate, which every release accepts.
    #[default]
    General,
    /// A node uses libvirtd's own certificate, and still accepts general ones.
    Both,
    /// Only libvirtd's own certificates are accepted.
    Own,
}

impl Entry {
    /// The entries that are no secrets. Their values may appear in any text.
    pub const SETTINGS: [Self; 11] = [
        Self::LibvirtUse,
        Self::LibvirtClients,
        Self::Operators,
        Self::LostOperators,
        Self::Edition,
        Self::Editions,
        Self::RemovedNodes,
        Self::Addresses,
        Self::Lost,
        Self::VmEntity,
        Self::Replacement,
    ];

    /// The name of the entry in a bundle.
    pub fn name(self) -> SecretName {
        SecretName::own(self)
    }

    /// The name of a node's entry in the secrets file, which has one for every node.
    pub fn of_node(self, node: NodeId) -> SecretName {
        SecretName::own(format_args!("{self}-{node}"))
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Patroni => "patroni",
            Self::Libvirt => "libvirt",
            Self::LibvirtUse => "libvirt-use",
            Self::LibvirtClients => "libvirt-clients",
            Self::FormerAgent => "zookeeper-agent-former",
            Self::Api => "api",
            Self::RecordsWriter => "zookeeper-records",
            Self::RecordsReader => "zookeeper-reader",
            Self::OtherWriter => "zookeeper-records-other",
            Self::OtherReader => "zookeeper-reader-other",
            Self::Lost => "lost",
            Self::VmEntity => "vm-entity",
            Self::Replacement => "replacement",
            Self::Operators => "operators",
            Self::OperatorAuthority => "operator-authority",
            Self::NextOperatorAuthority => "operator-authority-next",
            Self::LostOperators => "operator-authority-lost",
            Self::BackupKey => "backup-key",
            Self::PeerKey => "peer-key",
            Self::FormerPeerKeys => "peer-keys-former",
            Self::SiteCertificate => "site-certificate",
            Self::VarKey => "var-key",
            Self::OsdKey => "osd-key",
            Self::Edition => "edition",
            Self::Editions => "editions",
            Self::RemovedNodes => "removed-nodes",
            Self::Addresses => "addresses",
            Self::Recovery => "recovery",
        })
    }
}

impl LibvirtUse {
    /// The stored form of the value.
    pub fn word(self) -> &'static str {
        match self {
            Self::General => "general",
            Self::Both => "both",
            Self::Own => "own",
        }
    }

    /// Reads the form that [`Self::word`] returns. Any other text gives the first value.
    pub fn parse(word: &str) -> Self {
        let known = [Self::Both, Self::Own].into_iter().find(|it| it.word() == word);
        known.unwrap_or_default()
    }
}

/// The value of [`Entry::LibvirtClients`].
pub const COORDINATORS: &str = "coordinators";

/// The beginning of a certificate in PEM.
const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----";

/// Joins a key and its certificate, both in PEM, into one text.
pub fn join(key: &Secret, certificate: &str) -> Secret {
    Secret::from(format!("{}\n{certificate}", key.reveal().trim_end()))
}

/// Splits a text that [`join`] has made into key and certificate.
pub fn split(text: &Secret) -> Option<(Secret, &str)> {
    let at = text.reveal().find(CERTIFICATE)?;
    let (key, certificate) = text.reveal().split_at(at);
    Some((Secret::from(key.to_owned()), certificate))
}

impl NodeSecrets {
    /// The secret of this entry, if the bundle has it.
    pub fn further(&self, entry: Entry) -> Option<&Secret> {
        self.named.get(&entry.name())
    }

    /// The certificate and key of a service, if the bundle has them.
    pub fn identity_of(&self, entry: Entry) -> Option<Identity> {
        let (key, certificate) = split(self.further(entry)?)?;
        let authority = self.identity.authority.clone();
        Some(Identity { authority, certificate: certificate.to_owned(), key })
    }

    /// The certificates of the authorities that sign for operators, in PEM. Only the ports for operators trust them. In a
    /// cluster of an older release, the cluster's authority signs for operators as well.
    pub fn operator_authorities(&self) -> &str {
        self.further(Entry::Operators).map_or(&self.identity.authority, Secret::reveal)
    }

    /// The certificates that libvirtd accepts.
    pub fn libvirt_use(&self) -> LibvirtUse {
        let word = self.further(Entry::LibvirtUse).map(Secret::reveal);
        // Without a certificate for libvirtd, the node has only its general one.
        let own = self.further(Entry::Libvirt).and(word);
        own.map_or_default(LibvirtUse::parse)
    }

    /// Whether libvirtd accepts only coordinators, which then migrate the VMs of the other nodes.
    pub fn libvirt_is_for_coordinators(&self) -> bool {
        self.libvirt_use() == LibvirtUse::Own && self.further(Entry::LibvirtClients).is_some()
    }
}

impl Identity {
    /// The common name in the certificate's subject.
    pub fn common_name(&self) -> Option<String> {
        Certificate::read(&self.certificate).ok().map(|it| it.names.common)
    }
}

impl CertificateNames {
    /// The names for the certificate of a node's libvirtd: the names and addresses of the node, and its own subject.
    #[must_use]
    pub fn libvirt(&self) -> Self {
        Self { common: libvirt_subject(&self.common), ..self.clone() }
    }

    /// The names for the certificate of a node's API: the names and addresses of the node, and its own subject.
    #[must_use]
    pub fn api(&self) -> Self {
        Self { common: format!("api.{}", self.common), ..self.clone() }
    }
}

/// The common name of a node's libvirtd, from the common name of the node.
pub fn libvirt_subject(node: &str) -> String {
    format!("libvirt.{node}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joined_key_and_certificate_are_split_again() {
        let key = "-----BEGIN PRIVATE KEY-----\nk\n-----END PRIVATE KEY-----\n".to_owned();
        let key = Secret::from(key);
        let certificate = format!("{CERTIFICATE}\nc\n-----END CERTIFICATE-----\n");
        assert_eq!(split(&join(&key, &certificate)), Some((key, certificate.as_str())));
        assert_eq!(split(&Secret::from("a password".to_owned())), None);
    }
}
