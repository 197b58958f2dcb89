//! The named objects that exist only for PVC's clients: the parts of profiles, and further names of pools. No VM depends on them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::json;
use trilith_cluster::records::{Key, Kind, Record, Refusal, Table, Transaction, Versioned};
use trilith_cluster::vms::changes::Cluster;
use trilith_types::names::{ImageName, TemplateName, VolumeId};
use trilith_types::vms::{Disk, Spec};
use utoipa::ToSchema;

/// Maximum of objects.
const MOST: usize = 500;
/// The largest record in bytes: a pool with 1,600 volumes.
const LARGEST: usize = 64 << 10;

/// The record of an object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = PvcObject)]
pub struct Object {
    /// Its name, which no other object of its kind has.
    #[schema(value_type = String)]
    pub name: TemplateName,
    /// Its content.
    pub content: Content,
}

/// The content of an object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = PvcContent)]
pub enum Content {
    /// A system template: a VM without disks and cards.
    System(Box<Spec>),
    /// A network template: PVC's number of the network of each card.
    Network(Vec<String>),
    /// A storage template: the disks by their names, such as `sda`.
    Storage(BTreeMap<String, Disk>),
    /// A script: the image that replaces it.
    #[schema(value_type = String)]
    Script(ImageName),
    /// A further name of a pool.
    Pool {
        /// The pool in Ceph.
        pool: String,
        /// The volumes that were created with this name of the pool.
        #[schema(value_type = Vec<String>)]
        volumes: BTreeSet<VolumeId>,
    },
}

/// A request to change an object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = PvcChange)]
pub struct Replace {
    /// The present object; without one, the new one is created.
    pub old: Option<Object>,
    /// The new object, of the same kind and name; without one, the old one is deleted.
    pub new: Option<Object>,
}

impl Replace {
    /// The entry of the object.
    pub fn key(&self) -> Result<Key<Object>, Refusal> {
        let key = self.new.as_ref().or(self.old.as_ref()).map(Key::of);
        key.ok_or_else(|| Refusal::Wrong("give `old`, `new` or both".into()))
    }

    /// The transaction for this request; `None`: the present object is not the old one.
    pub fn apply(
        &self,
        cluster: Cluster<'_>,
        objects: &Table<String, Versioned<Object>>,
    ) -> Result<Option<Transaction>, Refusal> {
        let (Self { old, new }, key, records) = (self, self.key()?, cluster.records);
        if objects.get(&key.name).map(|it| &it.value) != old.as_ref() {
            return Ok(None);
        }
        if (old.is_none() && objects.len() >= MOST) || json!(new).to_string().len() > LARGEST {
            return Err(Refusal::Conflict(format!(
                "a cluster has room for {MOST} such objects of {LARGEST} bytes each"
            )));
        }
        Ok(Some(new.as_ref().map_or_else(|| records.delete(&key), |new| records.put(new))))
    }
}

/// The name of the record for an object of this kind.
pub fn key(kind: &str, name: &str) -> String {
    format!("{kind}.{name}")
}

impl Record for Object {
    const KIND: Kind = Kind::Pvc;

    fn entry_name(&self) -> String {
        self.key()
    }
}

impl Object {
    /// Its kind, as in PVC's paths.
    pub fn kind(&self) -> &'static str {
        match self.content {
            Content::System(_) => "system",
            Content::Network(_) => "network",
            Content::Storage(_) => "storage",
            Content::Script(_) => "script",
            Content::Pool { .. } => "pool",
        }
    }

    /// The name of its record.
    pub fn key(&self) -> String {
        key(self.kind(), self.name.as_str())
    }
}
