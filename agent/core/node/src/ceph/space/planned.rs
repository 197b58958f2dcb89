//! The free space that the pools of a cluster file have while their OSDs are empty.

use std::collections::{BTreeMap, BTreeSet};

use trilith_config::cluster_file::{Config, DiskKind, FailureDomain, Node, device_classes};

use super::{Layout, Osd, Ratios, Space};
use crate::ceph::pools::MACHINES;

/// Ceph's defaults, which no node changes.
const RATIOS: Ratios = Ratios { nearfull: 0.85, backfillfull: 0.9, full: 0.95 };
/// The type of the buckets that have at most one copy.
const DOMAIN: &str = "domain";

/// An OSD that a node has or will get.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Planned<'a> {
    pub(crate) node: &'a Node,
    /// Its device class; `None`: unknown.
    pub(crate) class: Option<DiskKind>,
    /// Its size in bytes.
    pub(crate) size: u64,
}

impl Space {
    /// The pools of a cluster file on empty OSDs.
    pub(crate) fn planned(config: &Config, osds: &[Planned<'_>]) -> Self {
        let ceph = &config.settings.ceph;
        let layout = |copies: u32, data_parts: u32, class: Option<&String>| Layout {
            id: 0,
            copies,
            data_parts,
            domain: DOMAIN.to_owned(),
            class: class.cloned(),
            used: 0.0,
            is_full: false,
        };
        let classes: Vec<String> =
            device_classes::division(config).own.into_iter().map(|class| class.name).collect();
        let copies = u32::from(ceph.pool.size);
        let mut pools = BTreeMap::from([(MACHINES.to_owned(), layout(copies, 1, classes.first()))]);
        for class in classes.iter().skip(1) {
            pools.insert(format!("{MACHINES}-{class}"), layout(copies, 1, Some(class)));
        }
        if let Some(code) = ceph.erasure {
            let (data, parity) = (u32::from(code.data), u32::from(code.parity));
            pools.insert(code.name(MACHINES), layout(data + parity, data, classes.last()));
        }
        Self {
            osds: (0..).zip(osds.iter().map(|osd| osd.empty(&ceph.failure_domain))).collect(),
            pools,
            noout: BTreeSet::new(),
            ratios: RATIOS,
            keeps_reserve: ceph.rebuild_reserve,
        }
    }
}

impl Planned<'_> {
    #[expect(clippy::cast_precision_loss, reason = "exact up to 8 PiB")]
    fn empty(&self, domain: &FailureDomain) -> Osd {
        let host = self.node.name.to_string();
        let domain = match domain {
            FailureDomain::Osd => None,
            FailureDomain::Host => Some(host.clone()),
            FailureDomain::Label(key) => self.node.labels.get(key).map(ToString::to_string),
        };
        let mut buckets = BTreeMap::from([("host".to_owned(), host)]);
        buckets.extend(domain.map(|name| (DOMAIN.to_owned(), name)));
        let size = self.size as f64;
        Osd {
            buckets,
            class: self.class.map_or_default(|class| class.to_string()),
            weight: size,
            size,
            used: Some(0.0),
            is_up: true,
        }
    }
}
