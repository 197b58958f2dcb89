//! The objects that exist in a cluster.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use trilith_cluster::networks::api::{GroupList, NetworkList, PublicList, TenantList};
use trilith_cluster::vms::Image;
use trilith_cluster::vms::api::{ImageList, NodeList, VmList, VmPage, VmView};
use trilith_cluster::vms::volume::{VolumeList, VolumeView};
use trilith_endpoints as endpoints;
use trilith_types::names::{ImageName, LabelValue, NodeName, VmName, VolumeName};
use trilith_types::networks::Records;
use trilith_types::vms::Spec;

use crate::remote::api::Api;

/// All objects that a plan depends on.
pub(super) struct State {
    pub(super) nodes: BTreeSet<NodeName>,
    pub(super) images: BTreeMap<ImageName, Image>,
    /// The records of networks, without ports.
    pub(super) networks: Records,
    pub(super) volumes: BTreeMap<VolumeName, VolumeView>,
    pub(super) vms: BTreeMap<VmName, VmView>,
    pub(super) trash: Vec<VmView>,
}

impl State {
    /// Reads the state with one request for each kind of object.
    pub(super) fn read(api: &mut Api) -> Result<Self> {
        let NodeList { nodes } = api.get(&endpoints::list_nodes())?;
        let ImageList { images, .. } = api.get(&endpoints::list_images())?;
        let TenantList { tenants } = api.get(&endpoints::list_tenants())?;
        let NetworkList { networks, .. } = api.get(&endpoints::list_networks())?;
        let GroupList { groups } = api.get(&endpoints::list_security_groups())?;
        let PublicList { publics } = api.get(&endpoints::list_public_addresses())?;
        let VolumeList { volumes } = api.get(&endpoints::list_volumes())?;
        let VmPage { vms, .. } = api.get(&endpoints::list_vms())?;
        let VmList { vms: trash } = api.get(&endpoints::list_trash())?;
        let networks = Records {
            tenants: by(tenants, |it| &it.name),
            networks: by(networks.into_iter().map(|it| it.network), |it| &it.name),
            groups: by(groups, |it| &it.name),
            publics: by(publics.into_iter().map(|it| it.public), |it| &it.name),
            ..Records::default()
        };
        Ok(Self {
            nodes: nodes.into_iter().map(|it| it.name).collect(),
            images: by(images, |it| &it.name),
            networks,
            volumes: by(volumes, |it| &it.name),
            vms: by(vms, |it| &it.name),
            trash,
        })
    }
}

/// Sorts objects by their names.
pub(super) fn by<K: Ord + Clone, T>(
    all: impl IntoIterator<Item = T>,
    name: impl Fn(&T) -> &K,
) -> BTreeMap<K, T> {
    all.into_iter().map(|it| (name(&it).clone(), it)).collect()
}

/// The value of a label of a VM.
pub(super) fn label<'a>(spec: &'a Spec, key: &str) -> Option<&'a LabelValue> {
    spec.labels.iter().find(|(own, _)| own.as_str() == key).map(|(_, value)| value)
}
