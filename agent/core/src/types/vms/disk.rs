//! A disk of a VM.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::hardware::Bus;
use super::{is_default, volumes};
use crate::types::names::{ImageName, VmId};

/// A disk of a VM, which is a volume in Ceph.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Disk {
    /// Size in bytes; at least that of the image.
    pub size: u64,
    /// The image that the disk begins with; without one, it is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub image: Option<ImageName>,
    /// The pool of its data, which cannot change later; without one, it is `machines`.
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
}

impl Disk {
    /// The name of its volume in Ceph. `number` is from [`Spec::numbered_disks`].
    pub fn volume(&self, vm: &VmId, number: usize) -> String {
        volumes::disk(vm, number)
    }

    /// An empty disk in the pool `machines`. `size` is in bytes.
    pub fn new(size: u64) -> Self {
        Self { size, image: None, pool: None, bus: Bus::default(), serial: None, number: None }
    }

    /// The name of the pool of its data.
    pub fn pool(&self) -> &str {
        self.pool.as_deref().unwrap_or(volumes::POOL)
    }
}
