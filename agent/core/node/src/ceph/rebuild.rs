//! A coordinator that has OSDs of its cluster, while no coordinator has a monitor's store.
//!
//! A new store would be that of an empty cluster, which refuses these OSDs. So no store is created before the node has searched
//! its disks, and none if it has found an OSD. The agent cannot read disks: it writes a [`Search`], and `trilith-osd search` keeps
//! the [`Found`] up to date for as long as that file exists. After an operator's [`Order`], the same program rebuilds the store
//! from the maps and keys that each OSD holds.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use trilith_lifecycle::disks::erasure::{OSD_MAGIC, is_osd_of};

use super::osds::activation::Known;
use super::osds::label;

/// The file with the [`Search`], in YAML like the others.
pub const SEARCH: &str = "/run/trilith/rebuild/search";
/// The file with the [`Order`], until the program has its result in [`FOUND`].
pub const ORDER: &str = "/run/trilith/rebuild/order";
/// The file with the [`Found`].
pub const FOUND: &str = "/run/trilith-osd-search/found";
/// The path in the agent's API: `POST` takes an [`Order`], `GET` gives the [`Progress`].
pub const PATH: &str = "/v1/ceph/rebuild";

/// The request to search the disks, with the facts for a new store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Search {
    /// The fsid of the cluster.
    pub cluster: String,
    /// The name of this node and its monitor.
    pub name: String,
    /// The monitors, as `ceph-mon-prepare` reads them.
    pub monitors: String,
    /// Whether no other node has a monitor or an OSD.
    pub is_alone: bool,
}

/// The result of a search. Disks have their kernel names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Found {
    /// The disks with an OSD of the cluster that is not encrypted, or with its metadata.
    pub plain: BTreeSet<String>,
    /// The disks with an encrypted one.
    pub encrypted: BTreeSet<String>,
    /// Why the last order has failed.
    pub failure: Option<String>,
}

/// An operator's order to rebuild the store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Order {
    /// Whether OSDs may be missing that had data.
    pub missing_osds_are_lost: bool,
}

/// The state of the last order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Progress {
    /// The node works on it.
    Running,
    /// Nothing was changed, for this reason.
    Failed(String),
    /// The monitor has its store.
    Done,
}

impl Found {
    /// Notes the beginning of a disk, or of its partition with this label. The installer creates a blank partition for an OSD
    /// before the cluster has formed, so the label alone does not count.
    pub fn note(&mut self, cluster: &str, disk: &str, partition: Option<&str>, beginning: &[u8]) {
        let is_labelled = partition == Some(cluster);
        if is_osd_of(cluster, beginning) || (is_labelled && beginning.starts_with(OSD_MAGIC)) {
            self.plain.insert(disk.into());
        } else if is_labelled && label::encrypted(beginning).is_some() {
            self.encrypted.insert(disk.into());
        }
    }

    /// Whether there is any OSD.
    pub fn has_osds(&self) -> bool {
        !(self.plain.is_empty() && self.encrypted.is_empty())
    }

    /// Why the store cannot be rebuilt from these OSDs.
    pub fn obstacle(&self, search: &Search) -> Option<&'static str> {
        if !self.has_osds() {
            Some("the node has found no OSD of this cluster")
        } else if self.plain.is_empty() {
            Some(
                "the OSDs are encrypted, and a part of their keys was in the lost store: see \"Ceph monitors\" in the \
                 manual's page on recovery",
            )
        } else if search.is_alone {
            None
        } else {
            Some(
                "only a cluster with all monitors and OSDs on one server can rebuild the store by itself: see \"Ceph \
                 monitors\" in the manual's page on recovery",
            )
        }
    }

    /// Why the node forms no cluster, and what to do.
    pub(super) fn problem(&self, search: &Search) -> String {
        let disks: Vec<&str> = self.plain.union(&self.encrypted).map(String::as_str).collect();
        let command = format!("to get the VMs back, run: trilith node {} rebuild", search.name);
        format!(
            "no monitor has a store, and OSDs of this cluster are on {}, so no empty cluster is formed; {}",
            disks.join(", "),
            self.obstacle(search).unwrap_or(&command)
        )
    }
}

impl Order {
    /// Checks the newest map on the OSDs with the numbers `present`. A missing OSD may have newer maps and newer data.
    pub fn check(self, map: &[Known], present: &BTreeSet<u32>) -> Result<(), String> {
        let missing = map.iter().filter(|osd| osd.is_in && !present.contains(&osd.number));
        let missing: Vec<String> = missing.map(|osd| format!("osd.{}", osd.number)).collect();
        if missing.is_empty() || self.missing_osds_are_lost {
            return Ok(());
        }
        Err(format!(
            "the data is also on {}, which this node has not opened: connect the disk, and check that a rule in `osds` \
             matches it; if it is lost for good, add --missing-osds-are-lost, and VMs may return with older data",
            missing.join(", ")
        ))
    }
}

impl Progress {
    /// The state, from whether the order still exists, and the result that was read afterwards.
    pub fn of(is_ordered: bool, found: Option<Found>) -> Self {
        match found.and_then(|found| found.failure) {
            _ if is_ordered => Self::Running,
            Some(reason) => Self::Failed(reason),
            None => Self::Done,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const CLUSTER: &str = "5f5be4a3-1f1c-4c9b-8a53-0c7e7e9a4b11";

    #[test]
    fn only_osds_of_this_cluster_are_found() {
        let mut luks = b"LUKS\xba\xbe".to_vec();
        luks.resize(168, 0);
        luks.extend(b"90204252-85a7-8f98-8de3-0642dcdf8900");
        let mut found = Found::default();
        found.note(CLUSTER, "blank", Some(CLUSTER), &[0; 8192]);
        found.note(CLUSTER, "foreign", None, &[OSD_MAGIC, b"another"].concat());
        found.note(CLUSTER, "var", Some("trilith-var"), &luks);
        assert!(!found.has_osds(), "{found:?}");
        found.note(CLUSTER, "locked", Some(CLUSTER), &luks);
        let alone = Search { is_alone: true, ..Search::default() };
        assert!(found.obstacle(&alone).unwrap().contains("encrypted"));
        found.note(CLUSTER, "whole", None, &[OSD_MAGIC, CLUSTER.as_bytes()].concat());
        found.note(CLUSTER, "metadata", Some(CLUSTER), OSD_MAGIC);
        assert_eq!(found.plain, ["metadata".to_owned(), "whole".to_owned()].into());
        assert_eq!(found.obstacle(&alone), None);
        assert!(found.obstacle(&Search::default()).unwrap().contains("on one server"));
    }

    #[test]
    fn a_missing_osd_with_data_needs_the_flag() {
        let osd = |number, is_in| json!({"osd": number, "uuid": "u", "state": [], "in": is_in});
        let map = Known::all(json!({"osds": [osd(0, 1), osd(1, 1), osd(2, 0)]})).unwrap();
        assert_eq!(Order::default().check(&map, &[0, 1].into()), Ok(()));
        let refusal = Order::default().check(&map, &[0].into()).unwrap_err();
        assert!(refusal.contains("also on osd.1, which"), "{refusal}");
        assert_eq!(Order { missing_osds_are_lost: true }.check(&map, &[0].into()), Ok(()));
    }
}
