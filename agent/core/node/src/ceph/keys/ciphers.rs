//! Changes the monitors of Ceph 20 from the cipher `aes` to `aes256k`, once the node bundle has such keys.

use serde::Deserialize;
use trilith_config::secrets::Secret;
use trilith_config::secrets::ceph_key::{KeyType, KeyTypes};

use super::{Cluster, Desired, Old, Step};

/// The name of the new cipher.
pub(super) const NEW: &str = "aes256k";

/// The ciphers in the answer to `mon dump`. Ceph 18 has none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Ciphers {
    /// For the keys that the monitors create.
    #[serde(rename = "auth_preferred_cipher")]
    preferred: Option<Cipher>,
    /// For tickets.
    #[serde(rename = "auth_service_cipher")]
    service: Option<Cipher>,
    /// For the keys that the monitors accept.
    #[serde(rename = "auth_allowed_ciphers")]
    allowed: Vec<Cipher>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
struct Cipher {
    name: String,
}

impl Ciphers {
    /// Whether the monitors accept keys of the type `aes256k`.
    pub fn accepts_new(&self) -> bool {
        self.allowed.iter().any(|it| it.name == NEW)
    }
}

/// The steps before the OSDs get their keys. A key that a person creates is for a client, so it keeps the type of the clients.
pub(super) fn first(desired: &Desired, cluster: &Cluster) -> Vec<Step> {
    let Ciphers { preferred, service, .. } = &cluster.ciphers;
    let KeyTypes { daemons, clients } = KeyTypes::in_use(&desired.keys);
    let step = |(setting, now, wanted): (_, &Option<Cipher>, _)| {
        (now.as_ref()?.name == "aes" && wanted == KeyType::Aes256k).then_some(Step::Cipher(setting))
    };
    let both =
        [("auth_preferred_cipher", preferred, clients), ("auth_service_cipher", service, daemons)];
    both.into_iter().filter_map(step).collect()
}

/// Forbids the type `aes` once all keys are newer. This happens only once in a generation, so that an operator can allow it again for
/// an old client.
pub(super) fn last(cluster: &Cluster) -> Vec<Step> {
    let is_unused = cluster.entities.values().all(|it| is_new(&it.key));
    if cluster.old.is_type_forbidden || !is_unused || !cluster.ciphers.accepts_new() {
        return Vec::new();
    }
    vec![
        Step::Cipher("auth_allowed_ciphers"),
        Step::Record(Old { is_type_forbidden: true, ..cluster.old.clone() }),
    ]
}

fn is_new(key: &Secret) -> bool {
    KeyType::of(key) == Some(KeyType::Aes256k)
}
