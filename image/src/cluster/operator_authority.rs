//! The certificate authority for operators. Only the ports for operators and the API trust it, so the certificate of a
//! person opens no service between nodes. A cluster of an older release has none until its first replacement: until then,
//! the cluster's authority signs for operators as well.

use time::OffsetDateTime;
use trilith_config::cluster_file::Config;
use trilith_config::secrets::Secret;
use trilith_config::secrets::services::{Entry, join};

use super::services::pair;
use super::store::{ClusterSecrets, KeyPair};
use super::{authority, make};

impl ClusterSecrets {
    /// Returns the authority that signs the certificates of operators.
    pub(super) fn operator_signer(&self) -> KeyPair {
        self.key_pair(Entry::OperatorAuthority).unwrap_or_else(|| self.authority.current.clone())
    }

    /// Returns the authority for a certificate that is stored. After a recovery, it must outlast the present authority.
    pub(super) fn lasting_signer(&self) -> KeyPair {
        let next = self.key_pair(Entry::NextOperatorAuthority);
        next.filter(|_| self.has_lost_operators()).unwrap_or_else(|| self.operator_signer())
    }

    /// Whether nodes still accept the certificates from before a recovery, which `trilith apply` will end.
    pub(super) fn has_lost_operators(&self) -> bool {
        self.named.contains_key(&Entry::LostOperators.name())
    }

    /// Returns the certificates of all authorities whose operators are accepted, in PEM format.
    pub(super) fn operator_authorities(&self) -> String {
        let own = self.key_pair(Entry::OperatorAuthority).map(|it| it.certificate);
        let next = self.key_pair(Entry::NextOperatorAuthority).map(|it| it.certificate);
        own.unwrap_or_else(|| self.authority.trusted()) + &next.unwrap_or_default()
    }

    fn key_pair(&self, entry: Entry) -> Option<KeyPair> {
        self.named.get(&entry.name()).and_then(pair)
    }
}

/// Gives a new cluster its authority for operators.
pub(super) fn create(
    secrets: &mut ClusterSecrets,
    config: &Config,
    now: OffsetDateTime,
) -> anyhow::Result<()> {
    prepare(secrets, config, now)?;
    switch(secrets, now)
}

/// Takes the next of the two steps that replace the authority.
pub(super) fn rotate(
    secrets: &mut ClusterSecrets,
    config: &Config,
    now: OffsetDateTime,
) -> anyhow::Result<&'static str> {
    if secrets.key_pair(Entry::NextOperatorAuthority).is_some() {
        switch(secrets, now)?;
        return Ok(
            "step 2 of 2: the new authority signs. Create new certificates with `trilith cluster operator`, and give \
             every node a new bundle with `trilith apply`: then all earlier certificates are refused",
        );
    }
    prepare(secrets, config, now)?;
    Ok(
        "step 1 of 2: a new authority for operators is created and trusted, the old one still signs. All nodes must run \
         this release; give every node a new bundle with `trilith apply`, and only then run this command again",
    )
}

/// Takes the first step together with that of the cluster's authority, whose replacement ends all certificates. A cluster
/// without an authority for operators gets none this way, because its nodes may be too old for one.
pub(super) fn follow(
    secrets: &mut ClusterSecrets,
    config: &Config,
    now: OffsetDateTime,
) -> anyhow::Result<()> {
    let has = |entry| secrets.key_pair(entry).is_some();
    if has(Entry::OperatorAuthority) && !has(Entry::NextOperatorAuthority) {
        prepare(secrets, config, now)?;
    }
    Ok(())
}

/// Takes the first step after a recovery, and leaves the second one to `trilith apply`. A next authority that exists is
/// dropped, because it may have signed for the lost computer.
pub(super) fn lose(
    secrets: &mut ClusterSecrets,
    config: &Config,
    now: OffsetDateTime,
) -> anyhow::Result<()> {
    secrets.named.insert(Entry::LostOperators.name(), Secret::from("pending".to_owned()));
    prepare(secrets, config, now)
}

/// Creates the next authority.
fn prepare(
    secrets: &mut ClusterSecrets,
    config: &Config,
    now: OffsetDateTime,
) -> anyhow::Result<()> {
    let next = authority::new(&format!("{} operators", config.name), now)?;
    secrets.named.insert(Entry::NextOperatorAuthority.name(), join(&next.key, &next.certificate));
    Ok(())
}

/// Lets the next authority sign, if there is one, and forgets the present one.
pub(super) fn switch(secrets: &mut ClusterSecrets, now: OffsetDateTime) -> anyhow::Result<()> {
    secrets.named.remove(&Entry::LostOperators.name());
    if let Some(next) = secrets.named.remove(&Entry::NextOperatorAuthority.name()) {
        secrets.named.insert(Entry::OperatorAuthority.name(), next);
        secrets.operator = make::operator(&secrets.operator_signer(), now)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use trilith_config::cluster_file;

    use super::*;
    use crate::cluster::now;

    #[test]
    fn only_certificates_from_after_the_last_recovery_outlast_it() {
        let text = include_str!("../../../tests/clusters/valid/homelab.yaml");
        let config = cluster_file::load(text).unwrap();
        let mut secrets = make::cluster(&config, Vec::new(), now()).unwrap();
        let first = secrets.lasting_signer().certificate;
        lose(&mut secrets, &config, now()).unwrap();
        let second = secrets.lasting_signer().certificate;
        lose(&mut secrets, &config, now()).unwrap();
        let third = secrets.lasting_signer().certificate;
        assert!(first != second && second != third);
        // The nodes know only the first one, so `trilith apply` needs it.
        assert_eq!(secrets.operator_signer().certificate, first);
        assert_eq!(secrets.operator_authorities(), format!("{first}{third}"));
        switch(&mut secrets, now()).unwrap();
        assert_eq!(secrets.operator_authorities(), third);
        assert!(!secrets.has_lost_operators());
    }
}
