//! The keys in the store of Ceph's monitors, after `trilith cluster replace-node` or `replace-ceph-keys`. Only the coordinator
//! whose monitor is the leader manages them.
//!
//! Each monitor stores all keys, so a stolen one reveals them all. With a new generation of keys in the node bundle, this
//! subject first records which keys are old. Then it imports those of the bundle, gives each running OSD a new one, and
//! removes those that nobody needs.
//!
//! Two keys come before: `ceph-mon-prepare` gives a monitor the new key `mon.`, and `ceph-mgr-prepare` imports that of
//! `client.admin` with it. A coordinator with the bundle of another generation has another key `mon.`. So it cannot lead, and
//! cannot bring old keys back.

use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};
use trilith_config::secrets::Secret;
use trilith_config::secrets::ceph_key::KeyTypes;
use trilith_config::secrets::replacement::VM_ENTITIES;
use trilith_types::status::values::CephKeys;
use trilith_types::status::{Details, Values};
use trilith_types::subject::{Plan, Subject};

use super::keyrings::allowed;
use super::pools::{Capabilities, Replaced};

pub mod answer; // answers of the monitors
pub mod ciphers; // the change to a newer type of keys
mod step; // one change as a command

pub use step::Step;

/// The name of [`Old`] among the values that the monitors store (`ceph config-key`).
const RECORD: &str = "trilith/old-keys";

/// The beginnings of entities whose old keys are removed. Ceph creates several `client.bootstrap-…` by itself, which can
/// create further keys.
const OBSOLETE: [&str; 3] = ["mgr.", "client.bootstrap-", VM_ENTITIES];

/// The beginning of the entity that can read the key of an encrypted OSD. The OSD's UUID follows.
pub const LOCKBOX: &str = "client.osd-lockbox.";

/// Ceph's keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Keys;

/// The keys of a coordinator's node bundle.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Desired {
    /// Their generation. With 0, this subject does nothing.
    pub generation: u32,
    /// The keys by entity, without `mon.`.
    pub keys: BTreeMap<String, Secret>,
    /// The names of the nodes whose servers are being replaced.
    pub lost: BTreeSet<String>,
}

/// The state of the monitors.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Cluster {
    /// All entities by name.
    pub entities: BTreeMap<String, Entity>,
    /// The record of the old keys.
    pub old: Old,
    /// All OSDs by number.
    pub osds: BTreeMap<u64, Osd>,
    /// The types of keys and tickets.
    pub ciphers: ciphers::Ciphers,
}

/// A user or daemon of Ceph, as `auth export` shows it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Entity {
    /// Its key.
    pub key: Secret,
    /// A second key, which replaces the first one when it is used.
    pub pending_key: Option<Secret>,
    /// Its capabilities.
    #[serde(default)]
    pub caps: Capabilities,
}

/// The keys that existed before a generation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Old {
    /// The generation.
    pub generation: u32,
    /// A short hash of each key.
    pub hashes: BTreeSet<String>,
    /// Whether the monitors were told to refuse the type `aes`.
    #[serde(default)]
    pub is_type_forbidden: bool,
}

/// An OSD.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Osd {
    /// The name of its node.
    pub host: String,
    /// Its UUID.
    pub uuid: String,
    /// Whether Ceph still needs it while it is down; `None`: it is up.
    pub down: Option<Replaced>,
}

impl Desired {
    /// A hash of all keys, by which an operator sees that the monitors have them.
    pub fn hash(&self) -> String {
        hash(&self.keys.values().map(Secret::reveal).collect::<String>().into())
    }
}

impl Cluster {
    /// The OSDs that cannot start again, because they have no key.
    pub fn keyless(&self) -> impl Iterator<Item = (u64, Replaced)> {
        let all = self.osds.iter().filter(|(osd, _)| !self.entities.contains_key(&entity(**osd)));
        all.filter_map(|(number, osd)| Some((*number, osd.down?)))
    }

    /// The entities that are not in the node bundle, and still have an old key.
    fn unchanged<'a>(&'a self, desired: &'a Desired) -> impl Iterator<Item = &'a String> {
        let old = self.entities.iter().filter(|(_, it)| self.old.hashes.contains(&hash(&it.key)));
        old.map(|(name, _)| name).filter(|name| !desired.keys.contains_key(*name))
    }
}

impl Subject for Keys {
    const NAME: &'static str = "keys";
    type Desired = Desired;
    /// `None` unless this node's monitor is the leader.
    type Observed = Option<Cluster>;
    type Step = Step;

    fn plan(desired: &Desired, observed: &Option<Cluster>) -> Plan<Step> {
        let Some(cluster) = observed else { return Plan::default() };
        let mut steps = changes(desired, cluster);
        steps.extend(cluster.keyless().filter_map(|(osd, state)| match state {
            Replaced::In => Some(Step::Out(osd)),
            Replaced::Missed => None,
            Replaced::Free => Some(Step::Purge(osd)),
        }));
        Plan { steps, ..Plan::default() }
    }

    fn details(desired: &Desired, observed: &Option<Cluster>) -> Details {
        let done = observed.as_ref().filter(|cluster| changes(desired, cluster).is_empty());
        let Some(cluster) = done else { return Details::default() };
        let old = cluster.unchanged(desired).cloned().collect();
        Details::of(Values {
            keys: Some(CephKeys { hash: desired.hash(), old }),
            ..Values::default()
        })
    }
}

/// The next changes of keys.
fn changes(desired: &Desired, cluster: &Cluster) -> Vec<Step> {
    if cluster.old.generation != desired.generation {
        let keys = cluster.entities.values().flat_map(|it| it.pending_key.iter().chain([&it.key]));
        let old = Old {
            generation: desired.generation,
            hashes: keys.map(hash).collect(),
            is_type_forbidden: false,
        };
        return vec![Step::Record(old)];
    }
    let mut steps: Vec<_> = obsolete(desired, cluster).into_iter().map(Step::Remove).collect();
    steps.extend(desired.keys.iter().filter_map(|(name, key)| import(cluster, name, key)));
    steps.extend(ciphers::first(desired, cluster));
    let kind = KeyTypes::in_use(&desired.keys).daemons;
    let running = cluster.osds.iter().filter(|(_, it)| it.down.is_none());
    for (osd, _) in running.filter(|(_, it)| !desired.lost.contains(&it.host)) {
        let found = cluster.entities.get(&entity(*osd));
        match found.filter(|it| cluster.old.hashes.contains(&hash(&it.key))) {
            None => {}
            Some(Entity { pending_key: None, .. }) => steps.push(Step::Propose(*osd, kind)),
            // The monitors accept both keys until the last step, so the OSD can restart at any time.
            Some(Entity { pending_key: Some(key), .. }) => steps.extend([
                Step::Store(*osd, key.clone()),
                Step::Use(*osd, key.clone()),
                Step::Commit(*osd),
            ]),
        }
    }
    if steps.is_empty() { ciphers::last(cluster) } else { steps }
}

/// The existing entities that nobody needs.
fn obsolete(desired: &Desired, cluster: &Cluster) -> BTreeSet<String> {
    let lost = cluster.osds.iter().filter(|(_, osd)| desired.lost.contains(&osd.host));
    let lost = lost.flat_map(|(number, osd)| [entity(*number), format!("{LOCKBOX}{}", osd.uuid)]);
    let unused = cluster
        .unchanged(desired)
        .filter(|name| OBSOLETE.iter().any(|beginning| name.starts_with(beginning)));
    lost.filter(|name| cluster.entities.contains_key(name)).chain(unused.cloned()).collect()
}

/// The step for a key of the node bundle. An entity keeps its capabilities, which the subject `pools` limits.
fn import(cluster: &Cluster, name: &str, key: &Secret) -> Option<Step> {
    let found = cluster.entities.get(name);
    if found.is_some_and(|it| it.key == *key && it.pending_key.is_none()) {
        return None;
    }
    let like = found.or(cluster.entities.get(ENTITY).filter(|_| name.starts_with(VM_ENTITIES)));
    let may = like.map_or_else(|| allowed(name), |it| it.caps.clone());
    Some(Step::Import { entity: name.to_owned(), key: key.clone(), may })
}

fn entity(osd: u64) -> String {
    format!("osd.{osd}")
}

/// 48 bits of the SHA-256 of a key, so that those of 5,000 keys fit into one value of the monitors (64 KiB).
fn hash(key: &Secret) -> String {
    BASE64_STANDARD.encode(&digest(&SHA256, key.reveal().as_bytes()).as_ref()[..6])
}

/// The key's name in Ceph.
pub const ENTITY: &str = "client.libvirt";

#[cfg(test)]
mod tests {
    #[test]
    fn golden_plans() {
        trilith_golden::check_plans::<super::Keys>("keys", 8);
    }
}
