//! A disk of a VM.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::hardware::Bus;
use super::{is_default, volumes};
use crate::names::{ImageName, VmId};

/// A disk of a VM, which is a volume in Ceph.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Disk {
    /// Size in bytes; at least that of the image.
    pub size: u64,
    /// The image that the disk begins with; without one, it is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub image: Option<ImageName>,
    /// The pool of its data; without one, it is `machines`. Only a move of the disk changes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// Its bus.
    #[serde(default, skip_serializing_if = "is_default")]
    pub bus: Bus,
    /// The serial number that the OS sees.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serial: Option<String>,
    /// Its number, which stays when other disks are removed; missing: one more than the disk before it, from 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<u8>,
    /// The copy that has its data since its last move to another pool. The cluster sets it, and changes must keep it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub copy: u32,
}

impl Disk {
    /// The name of its volume in Ceph. `number` is from [`super::Spec::numbered_disks`].
    pub fn volume(&self, vm: &VmId, number: usize) -> String {
        volumes::part(vm, &self.part(number))
    }

    /// Its name in snapshots, backups and replicas, such as `disk0`, or `disk0-1` after a move.
    pub fn part(&self, number: usize) -> String {
        match self.copy {
            0 => format!("disk{number}"),
            copy => format!("disk{number}-{copy}"),
        }
    }

    /// An empty disk in the pool `machines`. `size` is in bytes.
    pub fn new(size: u64) -> Self {
        let bus = Bus::default();
        Self { size, image: None, pool: None, bus, serial: None, number: None, copy: 0 }
    }

    /// The name of the pool of its data.
    pub fn pool(&self) -> &str {
        self.pool.as_deref().unwrap_or(volumes::POOL)
    }
}
