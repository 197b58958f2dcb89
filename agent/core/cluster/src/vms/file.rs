//! The format of the files for `trilith vm apply`. The settings of a VM are those of the API.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use trilith_types::names::{DomainName, ImageName, NetName, Sha256, SshKey, VolumeName};
use trilith_types::networks::acl::AclRule;
use trilith_types::networks::rules::Rule;
use trilith_types::networks::{Exit, Reservation, Subnet};
use trilith_types::vms::{Power, Spec, is_default};
use utoipa::{OpenApi, ToSchema};

pub use trilith_types::vms::identity::{OWNER, SEED};

/// The header of an upload with the value for [`super::Image::source`].
pub const SOURCE: &str = "trilith-source";

/// A file for `trilith vm apply`.
#[derive(Debug, Serialize, ToSchema)]
pub struct VmFile {
    /// The version of the format: 1.
    pub version: u8,
    /// The name that marks the objects of this file. Each file for a cluster needs its own.
    pub name: String,
    /// Images, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub images: BTreeMap<String, ImageEntry>,
    /// Networks, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub networks: BTreeMap<String, NetworkEntry>,
    /// Security groups, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<String, GroupEntry>,
    /// Volumes, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub volumes: BTreeMap<String, VolumeEntry>,
    /// VMs, by name; `web{01..20}` and `web{a,b}` stand for several.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, Spec>)]
    pub vms: BTreeMap<String, VmEntry>,
}

/// An image. It is added if the cluster has none of this name.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ImageEntry {
    /// A URL, or a path from the folder of this file.
    pub from: String,
    /// The name of the disk in an archive that has several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<String>,
    /// Whether the file is a raw disk, whatever it contains.
    #[serde(default, skip_serializing_if = "is_default")]
    pub raw: bool,
    /// The SHA-256 that the file must have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub sha256: Option<Sha256>,
    /// The SHA-512 that the file must have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sha512: Option<String>,
    /// The SHA-256 that the image in the cluster must have, as in `trilith image show`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub content: Option<Sha256>,
}

/// A network. It is bridged if it has a trunk, and else managed.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct NetworkEntry {
    /// Its tenant, which is created if necessary; without one, it is `default`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub tenant: Option<NetName>,
    /// Its subnets, at most one of each family.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub subnets: Vec<Subnet>,
    /// The way out of a managed network; without one, it stays, or is NAT if the cluster permits it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit: Option<Exit>,
    /// The trunk of a bridged network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub trunk: Option<NetName>,
    /// The VLAN ID of a bridged network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vlan: Option<u16>,
    /// The DNS servers of a bridged network.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub dns: Vec<IpAddr>,
    /// The DNS domain of a managed network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub domain: Option<DomainName>,
    /// Its reserved addresses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reserved: Vec<Reservation>,
    /// The rules at its border, in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub acl: Vec<AclRule>,
}

/// A security group. A rule is written `PROTOCOL[:PORTS][@PEER]`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct GroupEntry {
    /// Its tenant, which is created if necessary; without one, it is `default`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub tenant: Option<NetName>,
    /// The connections that others may open to its members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub inbound: Vec<Rule>,
    /// The connections that its members may open; without this key, all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>)]
    pub outbound: Option<Vec<Rule>>,
}

/// A volume.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct VolumeEntry {
    /// Its size.
    pub size: u64,
    /// The pool of its data; without one, it is `machines`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// The image with which a new volume begins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub image: Option<ImageName>,
}

/// A VM.
#[derive(Debug, Serialize)]
pub struct VmEntry {
    /// Its description.
    #[serde(flatten)]
    pub spec: Spec,
    /// Its other keys.
    #[serde(flatten)]
    pub options: VmOptions,
}

/// The keys of a VM beside its description.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct VmOptions {
    /// Whether it runs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub power: Power,
    /// The volumes that are attached to it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub volumes: BTreeSet<VolumeName>,
    /// Public SSH keys for the login; without this key, they stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>)]
    pub ssh_keys: Option<Vec<SshKey>>,
    /// The path of a file with user data for cloud-init; without this key, they stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user_data: Option<String>,
    /// The path of a file with the network configuration for cloud-init; without this key, it stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_config: Option<String>,
}

#[derive(OpenApi)]
#[openapi(components(schemas(
    VmFile,
    ImageEntry,
    NetworkEntry,
    GroupEntry,
    VolumeEntry,
    VmOptions,
    Spec
)))]
struct Types;

/// The JSON schemas of all types in a file, by name, as in an OpenAPI document.
pub fn schemas() -> Value {
    json!(Types::openapi())["components"]["schemas"].take()
}
