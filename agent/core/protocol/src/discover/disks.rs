//! Proposes the disk rules of a node: the OS on its smallest flash disk, and Ceph on all others.
//! A server with one disk can have both on it.

use std::collections::{BTreeMap, BTreeSet};

use trilith_config::cluster_file::{DiskKind, DiskSelector, Transport};
use trilith_lifecycle::boot::CONFIG_LABEL;
use trilith_lifecycle::disks::choose::mismatch;
use trilith_lifecycle::disks::paths::Physical;
use trilith_lifecycle::disks::rule::DiskRule as _;
use trilith_lifecycle::disks::{is_virtual, size};
use trilith_lifecycle::slots::LEAST;
use trilith_node::diagnosis::disks::Disk;
use trilith_node::hardware_report::quoted;
use trilith_types::yaml::Value;

use super::defaults::{self, Defaults, flow};
use super::leftovers::kinds;

/// The GiB that the system keeps of a disk with an OSD, each with the least GiB of that disk. The last
/// row has the least sizes that an installation accepts.
const SYSTEM_SIZES: [(u64, u64); 3] = [(64, 200), (32, 80), (25, 30)];

/// The physical disks of a server.
pub(super) struct Disks<'a>(Vec<Physical<'a, Disk>>);

impl<'a> Disks<'a> {
    pub(super) fn new(disks: &'a [Disk]) -> Self {
        Self(Physical::all(disks.iter().map(|disk| (disk.name.as_str(), disk))))
    }

    /// The disks that a node can use.
    fn usable(&self) -> Vec<&Physical<'a, Disk>> {
        self.0.iter().filter(|disk| is_usable(disk.disk)).collect()
    }

    /// The usable disks as text, such as `480 GB ssd, 2 × 4 TB hdd`.
    pub(super) fn summary(&self) -> String {
        let mut counts = BTreeMap::new();
        for disk in self.usable() {
            let kind = disk.disk.block.kind.map_or_else(|| "disk".into(), |kind| kind.to_string());
            *counts.entry((kind, size(disk.disk.block.size))).or_insert(0) += 1;
        }
        let text = |((kind, size), count): ((String, String), u32)| match count {
            1 => format!("{size} {kind}"),
            _ => format!("{count} × {size} {kind}"),
        };
        let all: Vec<String> = counts.into_iter().rev().map(text).collect();
        if all.is_empty() { "none".to_owned() } else { all.join(", ") }
    }

    /// The disk for the OS or /var, then its mirror if there is one. Those that `node_defaults`
    /// chooses are preferred. They are none of the disks in `late`, which the initrd cannot open.
    fn system(
        &self,
        late: &BTreeMap<String, String>,
        defaults: &Defaults,
    ) -> Vec<&Physical<'a, Disk>> {
        let [first, second] = self.chosen_for_system(defaults);
        let mut disks = self.usable();
        disks.retain(|disk| !late.contains_key(disk.name));
        disks.sort_by_key(|disk| {
            let block = &disk.disk.block;
            let is_slow = block.kind.is_none_or(|kind| kind == DiskKind::Hdd);
            (!first.contains(&disk.name), is_slow, block.size, second.contains(&disk.name))
        });
        let mirror = disks.iter().skip(1).find(|disk| second.contains(&disk.name));
        disks.first().into_iter().chain(mirror).copied().collect()
    }

    /// The names of the disks that `node_defaults` selects for the OS or /var, and for the mirror.
    fn chosen_for_system(&self, defaults: &Defaults) -> [Vec<&'a str>; 2] {
        [&defaults.system, &defaults.mirror]
            .map(|rule| rule.as_deref().map_or_default(|rule| self.selected(rule)))
    }

    /// The lines for the disks of [`Self::system`].
    fn system_rules(&self, system: &[&Physical<'a, Disk>], defaults: &Defaults) -> Vec<String> {
        let key = if defaults.is_diskless { "var_disk" } else { "system_disk" };
        let [first, second] = self.chosen_for_system(defaults);
        let mut all = self.usable();
        all.retain(|disk| first.contains(&disk.name) || second.contains(&disk.name));
        let wanted = 1 + usize::from(defaults.mirror.is_some());
        let is_chosen = system.first().is_some_and(|disk| first.contains(&disk.name));
        if is_chosen && system.len() == wanted && all.len() == wanted {
            return vec![format!("# It gets its `{key}` from `node_defaults`.")];
        }
        let own = |(key, disk): (&str, &&Physical<'a, Disk>)| {
            Some(format!("{key}: {}", self.exact(disk)?))
        };
        let mut lines: Vec<String> =
            [key, "mirror_disk"].into_iter().zip(system).map_while(own).collect();
        if lines.is_empty() {
            lines.push("# It has no disk for the OS.".to_owned());
        } else if defaults.system.is_some() || defaults.mirror.is_some() {
            let mirror = if defaults.mirror.is_some() { " and `mirror_disk`" } else { "" };
            lines.insert(0, format!("# The disks do not fit `{key}`{mirror} of `node_defaults`, which this replaces."));
        }
        lines
    }

    /// The usable disks that are left beside those of [`Self::system`].
    fn others(
        &self,
        late: &BTreeMap<String, String>,
        defaults: &Defaults,
    ) -> Vec<&Physical<'a, Disk>> {
        let (system, mut others) = (self.system(late, defaults), self.usable());
        others.retain(|disk| system.iter().all(|it| it.name != disk.name));
        others
    }

    /// The kind and the size of each disk for Ceph.
    pub(super) fn for_ceph(
        &self,
        late: &BTreeMap<String, String>,
        defaults: &Defaults,
    ) -> Vec<(Option<DiskKind>, u64)> {
        let others = self.others(late, defaults).into_iter();
        others.map(|disk| (disk.disk.block.kind, disk.disk.block.size)).collect()
    }

    /// The GiB for the system if the only disk also gets an OSD. `None`: there are more disks, or the
    /// disk is too small or only for /var.
    fn system_size(&self, late: &BTreeMap<String, String>, defaults: &Defaults) -> Option<u64> {
        let is_alone = self.usable().len() == 1 && !defaults.is_diskless;
        let only = self
            .system(late, defaults)
            .pop()
            .filter(|disk| is_alone && self.exact(disk).is_some())?;
        let row = SYSTEM_SIZES.into_iter().find(|(_, least)| only.disk.block.size >= least << 30);
        row.map(|(system, _)| system)
    }

    /// The disks that a person's rules in `node_defaults` give to Ceph. `None`: there are no such
    /// rules, or they do not fit this server.
    fn inherited(
        &self,
        late: &BTreeMap<String, String>,
        defaults: &Defaults,
    ) -> Option<Vec<&'a str>> {
        let taken: Vec<&str> = self.system(late, defaults).iter().map(|disk| disk.name).collect();
        let system = *taken.first()?;
        let selected = |rule: &Value| self.selected(&flow(rule));
        let mut all = Vec::new();
        for rule in defaults.chosen.as_ref()? {
            let is_shared = !rule["system_size"].is_null();
            let disks = match rule.get("disk") {
                None => vec![system],
                // It must be the rule of the system disk, which the node replaces.
                Some(_) if is_shared => return None,
                Some(disk) => selected(disk),
            };
            let db = rule["db"].get("disk").map(selected);
            let fits = disks.len() == defaults::count(rule)
                && disks.iter().any(|name| taken.contains(name)) == is_shared
                && db.is_none_or(|db| db.iter().any(|name| !taken.contains(name)));
            all.extend(fits.then_some(disks)?);
        }
        Some(all)
    }

    /// The number of disks with OSDs that the node has with [`Self::rules`].
    pub(super) fn osd_count(
        &self,
        late: &BTreeMap<String, String>,
        may_share: bool,
        defaults: &Defaults,
    ) -> usize {
        if let Some(inherited) = self.inherited(late, defaults) {
            return inherited.len();
        }
        let is_shared = may_share && self.system_size(late, defaults).is_some();
        self.others(late, defaults).len() + usize::from(is_shared)
    }

    /// The lines for the node, without indentation. `may_share`: a single disk also gets an OSD.
    pub(super) fn rules(
        &self,
        late: &BTreeMap<String, String>,
        may_share: bool,
        defaults: &Defaults,
    ) -> Vec<String> {
        let (system, mut usable) = (self.system(late, defaults), self.others(late, defaults));
        let mut lines = self.system_rules(&system, defaults);
        lines.extend(not_blank(&system, "wipe"));
        if let Some(names) = self.inherited(late, defaults) {
            usable.retain(|disk| names.contains(&disk.name));
            let remark = "# Ceph gets the disks that `node_defaults.osds` chooses.".to_owned();
            return [remark]
                .into_iter()
                .chain(not_blank(&usable, "overwrite"))
                .chain(lines)
                .collect();
        }
        if defaults.chosen.is_some() {
            lines.push(
                "# The disks do not fit `node_defaults.osds`, which this list replaces.".to_owned(),
            );
        }
        let settings = &defaults.settings;
        if let Some(size) = self.system_size(late, defaults).filter(|_| may_share) {
            lines.push(format!(
                "osds: [{{system_size: {size}GiB{settings}}}] # Ceph gets the rest of the disk"
            ));
            return lines;
        }
        let mut others: BTreeMap<_, Vec<&Physical<'a, Disk>>> = BTreeMap::new();
        for disk in usable {
            others.entry(disk.disk.block.kind).or_default().push(disk);
        }
        lines.push(if others.is_empty() { "osds: []" } else { "osds:" }.to_owned());
        for (kind, disks) in others {
            let rules =
                self.osds(kind, &disks).into_iter().map(|rule| format!("  - {{{rule}{settings}}}"));
            lines.extend(not_blank(&disks, "overwrite").map(|remark| format!("  {remark}")));
            lines.extend(rules);
        }
        lines
    }

    /// The rules for OSDs on these disks, which are all others of one kind: one rule for all,
    /// unless it also selects other disks.
    fn osds(&self, kind: Option<DiskKind>, disks: &[&Physical<'a, Disk>]) -> Vec<String> {
        let least = disks.iter().map(|disk| disk.disk.block.size).min().unwrap_or_default();
        let least = size(least).replace(' ', "");
        let names: Vec<&str> = disks.iter().map(|disk| disk.name).collect();
        let common = kind.map(|kind| format!("{{kind: {kind}, min_size: {least}}}"));
        match common.filter(|rule| self.selected(rule) == names) {
            Some(rule) if disks.len() == 1 => vec![format!("disk: {rule}")],
            Some(rule) => vec![format!("disk: {rule}, count: {}", disks.len())],
            None => {
                let rules = disks.iter().filter_map(|disk| self.exact(disk));
                rules.map(|rule| format!("disk: {rule}")).collect()
            }
        }
    }

    /// A rule that selects only this disk.
    fn exact(&self, disk: &Physical<'a, Disk>) -> Option<String> {
        let block = disk.block();
        let serial = block.label_serial().map(|it| format!("{{serial: {}}}", quoted(it)));
        let wwn = block.wwn.as_deref().map(|it| format!("{{wwn: {}}}", quoted(it)));
        let path = block.paths.first().map(|it| format!("{{path: {}}}", quoted(it)));
        let mut rules = [serial, wwn, path].into_iter().flatten();
        rules.find(|rule| self.selected(rule) == [disk.name])
    }

    /// The names of the disks that a rule selects.
    fn selected(&self, rule: &str) -> Vec<&'a str> {
        let Ok(rule) = DiskSelector::parse(rule) else { return Vec::new() };
        let fits = |disk: &&Physical<'a, Disk>| mismatch(&rule, disk.name, &disk.block()).is_none();
        self.0.iter().filter(fits).map(|disk| disk.name).collect()
    }
}

/// Whether a node can use a disk: it is neither virtual nor on USB, not the boot medium, and large
/// enough.
pub(super) fn is_usable(disk: &Disk) -> bool {
    let Disk { name, block, .. } = disk;
    let is_fixed = block.transport != Some(Transport::Usb) && !name.starts_with("sr");
    block.size >= LEAST && is_fixed && !is_virtual(name) && !is_medium(disk)
}

/// Whether a disk is a boot medium.
pub(super) fn is_medium(disk: &Disk) -> bool {
    disk.partitions.iter().any(|part| part.label.as_deref() == Some(CONFIG_LABEL))
}

/// A comment for disks that hold data, and are therefore left alone until `key` names them.
fn not_blank(disks: &[&Physical<'_, Disk>], key: &str) -> Option<String> {
    let full = disks.iter().filter(|disk| !kinds(disk).is_empty());
    let all: BTreeSet<String> = disks.iter().flat_map(|disk| kinds(disk).into_keys()).collect();
    let all = all.into_iter().collect::<Vec<_>>().join(", ");
    let serials = full.filter_map(|disk| disk.disk.block.label_serial().map(quoted));
    let serials = serials.collect::<Vec<_>>().join(", ");
    (!serials.is_empty())
        .then(|| format!("# It holds data ({all}). To erase it, add `{key}: [{serials}]`."))
}
