//! The partitions of an installed disk: those of `overlays/install`, in that order.

use serde::{Deserialize, Serialize};
use trilith_types::architecture::Architecture;
use trilith_types::names::RootHash;
use trilith_types::version::{self, Version};

use crate::boot::{MIRROR_TYPE, ROOT_TYPE as ROOT, VAR_TYPE};
use crate::release::Manifest;

/// Partition label of an empty slot.
pub const EMPTY: &str = "_empty";

/// Minimum size of a disk in bytes: the sum of `overlays/install`, and the two partition tables.
pub const LEAST: u64 = (2 << 30) + 2 * ((3 << 30) + (64 << 20)) + LEAST_VAR + (2 << 20);
/// Minimum size of `/var` in bytes.
pub const LEAST_VAR: u64 = 16 << 30;

/// Partition type of an EFI system partition (UEFI 2.10, 5.3.3).
pub const ESP: &str = "c12a7328-f81f-11d2-ba4b-00a0c93ec93b";
/// Partition type of a root's hash tree.
pub const TREE: &str = Architecture::NATIVE.slot_types()[1];

/// Partition type of the data of an OSD. The label of the partition is the `fsid` of the cluster.
pub const OSD: &str = "7d1c5a0e-3b86-4f52-9c47-61e0b2a8d3f1";

/// A partition. UUIDs are in lower case.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Part {
    /// Number in the partition table, from 1.
    pub number: u32,
    /// UUID of the partition's type.
    pub kind: String,
    /// UUID of the partition.
    pub uuid: String,
    /// Label of the partition.
    pub label: String,
}

/// The partitions of an installed disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Layout {
    /// The EFI system partition.
    pub esp: Part,
    /// The two slots, each with a root and its hash tree.
    pub slots: [(Part, Part); 2],
    /// /var.
    pub var: Part,
}

/// The names and UUIDs of a release's partitions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Release {
    /// Label of both partitions: name and version.
    pub label: String,
    /// UUID of the root partition.
    pub data: String,
    /// UUID of the hash tree's partition.
    pub tree: String,
}

/// Slot A or B, by its index in [`Layout::slots`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Slot(pub usize);

impl Release {
    /// The names and UUIDs of the partitions for a release.
    pub fn of(manifest: &Manifest) -> Self {
        let Manifest { version, root_hash, .. } = manifest;
        Self { label: version.label(), data: root_hash.data(), tree: root_hash.tree() }
    }
}

impl Slot {
    /// The other slot.
    #[must_use]
    pub fn other(self) -> Self {
        Self(1 - self.0.min(1))
    }
}

impl Layout {
    /// Recognizes the partitions of an installed disk, which an OSD may follow. Returns `None` for any other partitions.
    pub fn of(parts: &[Part]) -> Option<Self> {
        let parts = match parts {
            [system @ .., last] if last.kind == OSD => system,
            all => all,
        };
        let [esp, a, a_tree, b, b_tree, var] = parts else { return None };
        let kinds = [esp, a, a_tree, b, b_tree].map(|part| part.kind.as_str());
        let has_var = [VAR_TYPE, MIRROR_TYPE].contains(&var.kind.as_str());
        (kinds == [ESP, ROOT, TREE, ROOT, TREE] && has_var).then(|| Self {
            esp: esp.clone(),
            slots: [(a.clone(), a_tree.clone()), (b.clone(), b_tree.clone())],
            var: var.clone(),
        })
    }

    /// The slot with the complete release: a slot gets its names only once it is verified.
    pub fn slot_of(&self, release: &Release) -> Option<Slot> {
        let Release { label, data, tree } = release;
        let has = |(root, hash): &(Part, Part)| {
            (&root.uuid, &hash.uuid) == (data, tree) && root.label == *label && hash.label == *label
        };
        self.slots.iter().position(has).map(Slot)
    }

    /// The slot for a new release, and whether it is free. If neither is free, it is the slot with the older release.
    pub fn slot_to_use(&self) -> (Slot, bool) {
        let is_free = |slot: usize| is_free(&self.slots[slot]);
        match (is_free(0), is_free(1)) {
            (true, _) => (Slot(0), true),
            (false, true) => (Slot(1), true),
            (false, false) => {
                let label = |slot: usize| self.slots[slot].0.label.as_str();
                (Slot(usize::from(version::compare(label(1), label(0)).is_lt())), false)
            }
        }
    }

    /// The slot with this root.
    pub fn slot_running(&self, root: &RootHash) -> Option<Slot> {
        let is_it =
            |(data, tree): &(Part, Part)| data.uuid == root.data() && tree.uuid == root.tree();
        self.slots.iter().position(is_it).map(Slot)
    }

    /// The version of the release in a slot, if there is one.
    pub fn version(&self, slot: Slot) -> Option<Version> {
        let (root, tree) = self.slots.get(slot.0)?;
        Version::of_label(&root.label).filter(|_| root.label == tree.label)
    }

    /// Whether a slot has no complete release.
    pub fn is_free_slot(&self, slot: Slot) -> bool {
        self.slots.get(slot.0).is_some_and(is_free)
    }

    /// The roots that may still boot once this release is installed. Newer ones may not, because the boot loader would
    /// prefer them.
    pub fn may_start(&self, release: &Release) -> Vec<RootHash> {
        let not_newer = |root: &Part| version::compare(&root.label, &release.label).is_le();
        let kept = self.slots.iter().filter(|(root, _)| not_newer(root));
        kept.filter_map(|(root, tree)| RootHash::of_partitions(&root.uuid, &tree.uuid)).collect()
    }

    /// Whether no release was ever installed completely on the disk.
    pub fn is_free(&self) -> bool {
        self.slots.iter().all(is_free)
    }
}

/// Whether a slot is free. Its two labels are written one after the other, so one label alone does not count.
fn is_free((root, tree): &(Part, Part)) -> bool {
    root.label == EMPTY || tree.label == EMPTY
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(labels: [&str; 2]) -> Vec<Part> {
        let kinds = [ESP, ROOT, TREE, ROOT, TREE, VAR_TYPE];
        let labels = ["esp", labels[0], labels[0], labels[1], labels[1], "var"];
        let part = |(number, (kind, label)): (u32, (&str, &str))| Part {
            number,
            kind: kind.into(),
            uuid: format!("{number}"),
            label: label.into(),
        };
        (1..).zip(kinds.into_iter().zip(labels)).map(part).collect()
    }

    #[test]
    fn only_all_partitions_in_order_are_an_installed_disk() {
        let mut all = parts([EMPTY, EMPTY]);
        assert!(Layout::of(&all).unwrap().is_free());
        for (kind, is_installed) in [(OSD, true), (VAR_TYPE, false)] {
            let last = Part { kind: kind.into(), ..all[5].clone() };
            assert_eq!(Layout::of(&[&all[..], &[last]].concat()).is_some(), is_installed);
        }
        assert_eq!(Layout::of(&all[..5]), None);
        all.swap(0, 5);
        assert_eq!(Layout::of(&all), None);
    }

    #[test]
    fn a_new_release_replaces_the_older_one() {
        let uses = |a, b| Layout::of(&parts([a, b])).unwrap().slot_to_use();
        assert_eq!(uses(EMPTY, EMPTY), (Slot(0), true));
        assert_eq!(uses("trilith_1.9", EMPTY), (Slot(1), true));
        assert_eq!(uses("trilith_1.9", "trilith_1.10"), (Slot(0), false));
        assert_eq!(uses("trilith_1.10", "trilith_1.9"), (Slot(1), false));
        assert_eq!(uses("trilith_2", "trilith_2.1"), (Slot(0), false));
    }

    /// An installed release boots even if the disk has a newer one.
    #[test]
    fn a_newer_release_does_not_start_in_the_place_of_the_installed_one() {
        let mut all = parts(["trilith_1.9", "trilith_1.10"]);
        let (first, second) =
            ("4f68bce3-e8cd-4db1-96e7-fbcaf984b709", "0a1b2c3d-4e5f-6071-8293-a4b5c6d7e8f9");
        for (part, uuid) in all[1..5].iter_mut().zip([first, first, second, second]) {
            part.uuid = uuid.into();
        }
        let layout = Layout::of(&all).unwrap();
        let kept = |slot: usize| {
            let label = layout.slots[slot].0.label.clone();
            layout.may_start(&Release { label, ..Release::default() }).len()
        };
        assert_eq!((kept(0), kept(1)), (1, 2));
    }

    #[test]
    fn a_slot_has_a_release_only_with_both_labels() {
        let mut all = parts(["trilith_1", EMPTY]);
        let release = Release { label: "trilith_1".into(), data: "2".into(), tree: "3".into() };
        let find = |all: &[Part]| Layout::of(all).unwrap().slot_of(&release);
        assert_eq!(find(&all), Some(Slot(0)));
        all[2].label = EMPTY.into();
        assert_eq!(find(&all), None);
        assert!(Layout::of(&all).unwrap().is_free());
    }

    /// [`LEAST`] is the sum of the sizes in `overlays/install`.
    #[test]
    #[expect(clippy::disallowed_methods, reason = "a test reads the definitions")]
    fn the_minimum_size_follows_from_the_partition_definitions() {
        let folder = trilith_golden::repository("overlays/install");
        let files = std::fs::read_dir(folder).unwrap();
        let size = |file: std::fs::DirEntry| {
            let text = std::fs::read_to_string(file.path()).unwrap();
            let size = text.lines().find_map(|line| line.strip_prefix("SizeMinBytes=")).unwrap();
            let (number, unit) = size.split_at(size.len() - 1);
            number.parse::<u64>().unwrap() << if unit == "G" { 30 } else { 20 }
        };
        let sum: u64 = files.map(|file| size(file.unwrap())).sum();
        assert_eq!(LEAST, sum + (2 << 20));
    }
}
