//! Assigns the OSDs of each device class to a pool. A pool with both hard disks and flash is as slow as the hard disks,
//! because each write waits for its slowest copy.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Config, DiskKind, FailureDomain, Node, PoolClass};

/// A device class with its number of OSDs in the cluster file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Class {
    /// The name of the class in Ceph, such as `ssd`.
    pub name: String,
    /// The number of OSDs.
    pub osds: u32,
}

/// One OSD of the cluster file.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Place {
    /// The failure domain of the OSD, such as the name of its node. No two copies may be in the same one.
    domain: String,
    /// Its device class; `None`: the cluster file does not give the kind of the disk.
    class: Option<DiskKind>,
}

/// The assignment of a cluster file's OSDs to pools.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Division {
    /// Classes with a pool of their own, the fastest first. Empty: one pool uses all OSDs.
    pub own: Vec<Class>,
    /// Classes without a pool, because their OSDs are in fewer failure domains than a pool has copies.
    pub unused: Vec<Class>,
    /// Whether OSDs of different or unknown kinds share one pool.
    pub mixed: bool,
}

/// The device class of the OSDs that a rule creates. If the rule gives none, Ceph distinguishes only hard disks and
/// other disks.
pub fn class(given: Option<DiskKind>, disk: Option<DiskKind>) -> Option<DiskKind> {
    given.or(disk.map(|kind| match kind {
        DiskKind::Hdd => DiskKind::Hdd,
        DiskKind::Ssd | DiskKind::Nvme => DiskKind::Ssd,
    }))
}

/// Assigns the OSDs of a cluster file to pools, by `ceph.pool.class` or by their device classes.
pub fn division(config: &Config) -> Division {
    let pool = config.settings.ceph.pool;
    let osds: Vec<Place> = config.nodes.values().flat_map(|node| places(config, node)).collect();
    let chosen = match pool.class {
        None => return divide(&osds, pool.size),
        Some(PoolClass::Any) => return Division::default(),
        Some(PoolClass::Nvme) => DiskKind::Nvme,
        Some(PoolClass::Ssd) => DiskKind::Ssd,
        Some(PoolClass::Hdd) => DiskKind::Hdd,
    };
    let count = osds.iter().filter(|osd| osd.class == Some(chosen)).count();
    let first = Class { name: chosen.to_string(), osds: u32::try_from(count).unwrap_or(u32::MAX) };
    let Division { own, mut unused, mixed: _ } = divide(&osds, pool.size);
    unused.retain(|class| class.name != first.name);
    let others = own.into_iter().filter(|class| class.name != first.name).collect::<Vec<_>>();
    Division { own: [vec![first], others].concat(), unused, mixed: false }
}

/// The number of failure domains with OSDs of a device class; `None`: of any class.
pub(super) fn domains(config: &Config, class: Option<&str>) -> usize {
    let fits =
        |osd: &Place| class.is_none() || osd.class.map(|it| it.to_string()).as_deref() == class;
    let osds = config.nodes.values().flat_map(|node| places(config, node));
    osds.filter(fits).map(|osd| osd.domain).collect::<BTreeSet<_>>().len()
}

/// The OSDs that a node should have.
fn places(config: &Config, node: &Node) -> Vec<Place> {
    let mut places = Vec::new();
    for (rule, osd) in node.osds.iter().enumerate() {
        let class = class(osd.class, osd.disk.kind);
        for number in 0..u32::from(osd.count.get()) * u32::from(osd.per_disk.get()) {
            let domain = match &config.settings.ceph.failure_domain {
                FailureDomain::Osd => format!("{}/{rule}/{number}", node.name),
                FailureDomain::Host => node.name.to_string(),
                FailureDomain::Label(key) => {
                    node.labels.get(key).map_or_default(ToString::to_string)
                }
            };
            places.push(Place { domain, class });
        }
    }
    places
}

/// Assigns OSDs to pools with this number of copies.
fn divide(osds: &[Place], copies: u8) -> Division {
    let mut classes: BTreeMap<Option<DiskKind>, (u32, BTreeSet<&str>)> = BTreeMap::new();
    for Place { domain, class } in osds {
        let (count, domains) = classes.entry(*class).or_default();
        *count += 1;
        domains.insert(domain);
    }
    let mixed = Division { mixed: classes.len() > 1, ..Division::default() };
    if classes.contains_key(&None) {
        return mixed;
    }
    let mut division = Division::default();
    for (class, (osds, domains)) in classes {
        let name = class.map_or_default(|class| class.to_string());
        let fits = domains.len() >= usize::from(copies);
        let list = if fits { &mut division.own } else { &mut division.unused };
        list.push(Class { name, osds });
    }
    if division.own.is_empty() { mixed } else { division }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn osds(all: &[(&str, Option<DiskKind>)]) -> Vec<Place> {
        let place = |(domain, class): &(&str, _)| Place { domain: (*domain).into(), class: *class };
        all.iter().map(place).collect()
    }

    fn names(classes: &[Class]) -> Vec<&str> {
        classes.iter().map(|class| class.name.as_str()).collect()
    }

    #[test]
    fn each_class_gets_a_pool_and_the_fastest_comes_first() {
        let (ssd, hdd) = (Some(DiskKind::Ssd), Some(DiskKind::Hdd));
        let all = [("a", hdd), ("a", ssd), ("b", hdd), ("b", ssd), ("b", ssd), ("c", ssd)];
        let division = divide(&osds(&all), 2);
        assert_eq!(division.own[0], Class { name: "ssd".into(), osds: 4 });
        assert_eq!(names(&division.own), ["ssd", "hdd"]);
        let division = divide(&osds(&all), 3);
        assert_eq!((names(&division.own), names(&division.unused)), (vec!["ssd"], vec!["hdd"]));
        assert!(!division.mixed);
    }

    #[test]
    fn osds_share_a_pool_if_classes_are_too_small_or_unknown() {
        let (ssd, hdd) = (Some(DiskKind::Ssd), Some(DiskKind::Hdd));
        let few = divide(&osds(&[("a", ssd), ("b", ssd), ("c", hdd)]), 3);
        let unknown = divide(&osds(&[("a", ssd), ("b", ssd), ("c", ssd), ("d", None)]), 3);
        let mixed = Division { mixed: true, ..Division::default() };
        assert_eq!((few, unknown), (mixed.clone(), mixed));
        assert_eq!(divide(&osds(&[("a", None), ("b", None)]), 2), Division::default());
        assert_eq!(divide(&[], 3), Division::default());
    }

    #[test]
    fn class_without_a_rule_distinguishes_only_hard_disks() {
        assert_eq!(class(None, Some(DiskKind::Nvme)), Some(DiskKind::Ssd));
        assert_eq!(class(Some(DiskKind::Nvme), Some(DiskKind::Hdd)), Some(DiskKind::Nvme));
        assert_eq!(class(Some(DiskKind::Hdd), None), Some(DiskKind::Hdd));
        assert_eq!(class(None, None), None);
    }
}
