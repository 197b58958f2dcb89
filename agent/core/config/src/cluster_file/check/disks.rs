//! Checks disk rules and OSDs.

use trilith_types::names::{Count, is_device_name};

use super::{Check, Told, given_or, items};
use crate::cluster_file::given::Given;
use crate::cluster_file::known_requests::ONE_DISK;
use crate::cluster_file::merge::MergedNode;
use crate::cluster_file::problem::{Draft, error, warning};
use crate::cluster_file::raw::{List, RawDisk, RawFile, RawOsd, RawOsdDb};
use crate::cluster_file::spots::Spot;
use crate::cluster_file::{DiskKind, DiskSelector, Osd, OsdDb, Transport};

/// The rule for the system disk, if the node has one.
pub(super) fn system_disk(
    check: Check<'_>,
    node: &MergedNode,
) -> Result<Option<DiskSelector>, Told> {
    match &node.system_disk {
        Given::Absent => Ok(None),
        Given::Wrong => Err(Told),
        Given::Is(raw, spot) => rule(check, node, raw, *spot).map(Some).ok_or(Told),
    }
}

/// The rule for the mirror of the system disk, if the node has one.
pub(super) fn mirror_disk(
    check: Check<'_>,
    node: &MergedNode,
    system: Option<&DiskSelector>,
) -> Result<Option<DiskSelector>, Told> {
    let (disk, spot) = match &node.mirror_disk {
        Given::Absent => return Ok(None),
        Given::Wrong => return Err(Told),
        Given::Is(raw, spot) => (rule(check, node, raw, *spot).ok_or(Told)?, *spot),
    };
    let (reason, help) = if node.system_disk.is_absent() {
        (
            "there is no system disk to mirror",
            "give the node `system_disk`, or remove `mirror_disk`",
        )
    } else if system.is_some_and(|system| same_name(system, &disk)) {
        ("this rule selects the system disk", "name the second disk")
    } else if items(&node.osds).any(|(osd, _)| !osd.system_size.is_absent()) {
        (
            "a system disk with an OSD cannot be mirrored",
            "remove `mirror_disk`, or the rule with `system_size`",
        )
    } else {
        return Ok(Some(disk));
    };
    check.tell_on(node, error(spot, reason).on_key().help(help));
    Err(Told)
}

/// The rule for the `/var` disk of a diskless node, if it has one.
pub(super) fn var_disk(check: Check<'_>, node: &MergedNode) -> Result<Option<DiskSelector>, Told> {
    match &node.var_disk {
        Given::Absent => Ok(None),
        Given::Wrong => Err(Told),
        Given::Is(_, spot) if !node.system_disk.is_absent() => {
            let reason = "a node with a system disk has /var on it";
            let help = "remove `var_disk`, or `system_disk` if nothing is to be installed";
            check.tell_on(node, error(*spot, reason).on_key().help(help));
            Err(Told)
        }
        Given::Is(_, spot) if node.encrypt_var.get() == Some(&true) => {
            let reason = "/var can be encrypted only on a system disk";
            let help = "write `system_disk` instead, or `encrypt_var: false` for this node";
            check.tell_on(node, error(*spot, reason).on_key().help(help));
            Err(Told)
        }
        Given::Is(raw, spot) => rule(check, node, raw, *spot).map(Some).ok_or(Told),
    }
}

/// The disks that may be used although they are not empty. A node without disk rules cannot have
/// such a list.
pub(super) fn wipe(check: Check<'_>, node: &MergedNode) -> Vec<String> {
    let names = full_disks(check, node, &node.wipe);
    let Some((_, spot)) = node.wipe.at() else { return names };
    if node.system_disk.is_absent() && node.var_disk.is_absent() {
        let reason = "`wipe` has no effect without a system disk or a disk for /var";
        let help = "give the node `system_disk` or `var_disk`, or remove `wipe`";
        check.tell_on(node, error(spot, reason).help(help).on_key());
    }
    names
}

/// The names of disks that may be used although they are not empty. Reports names that no disk has.
fn full_disks(check: Check<'_>, node: &MergedNode, names: &List<String>) -> Vec<String> {
    let expected = "a serial number or a name in /dev/disk/by-id";
    for (name, spot) in items(names) {
        refuse_device(check, node, (name.as_str(), spot), expected);
    }
    items(names).map(|(name, _)| name.clone()).collect()
}

/// Refuses the kernel's name of a disk, such as `/dev/sda`, where a lasting name is `expected`.
fn refuse_device(check: Check<'_>, node: &MergedNode, (name, spot): (&str, Spot), expected: &str) {
    if is_device_name(name) {
        let reason = format!("{expected} is expected here, which stays the same after a restart");
        let help = format!(
            "`trilith node {} disks` shows the serial number and the by-id names of each disk",
            node.label
        );
        let draft = error(spot, reason).help(help);
        check.tell_new(draft.seen_on(node.spot, &node.label, check.spots));
    }
}

/// Refuses the kernel's names of disks in a rule.
fn refuse_devices(check: Check<'_>, node: &MergedNode, raw: &RawDisk) {
    if let Some((serial, spot)) = raw.serial.at() {
        refuse_device(check, node, (serial.as_str(), spot), "a serial number");
    }
    for (id, folder) in [(&raw.id, "by-id"), (&raw.path, "by-path")] {
        if let Some((id, spot)) = id.at() {
            let expected = format!("a name in /dev/disk/{folder}");
            refuse_device(check, node, (id.as_str(), spot), &expected);
        }
    }
}

fn rule(check: Check<'_>, node: &MergedNode, raw: &RawDisk, spot: Spot) -> Option<DiskSelector> {
    refuse_devices(check, node, raw);
    let RawDisk { id, path, serial, wwn, model, kind, transport, min_size, max_size } = raw;
    let disk = DiskSelector {
        id: id.get().cloned(),
        path: path.get().cloned(),
        serial: serial.get().cloned(),
        wwn: wwn.get().cloned(),
        model: model.get().cloned(),
        kind: kind.get().copied(),
        transport: transport.get().copied(),
        min_size: min_size.get().copied(),
        max_size: max_size.get().copied(),
    };
    if disk == DiskSelector::default() {
        let help = "give at least one of id, path, serial, wwn, model, kind, transport, min_size, max_size";
        let draft = error(spot, "a disk rule without a criterion matches every disk").help(help);
        // If the only criterion is wrong, that has already been reported.
        if is_empty(raw) {
            check.tell_on(node, draft);
        }
        return None;
    }
    if let (Some(min), Some((max, at))) = (disk.min_size, max_size.at())
        && min > *max
    {
        let reason = format!("no disk is at least {min} and at most {max} large");
        check.tell_on(node, error(at, reason).help("swap min_size and max_size"));
        return None;
    }
    Some(disk)
}

/// Whether a rule has no keys, not even wrong ones.
fn is_empty(raw: &RawDisk) -> bool {
    let RawDisk { id, path, serial, wwn, model, kind, transport, min_size, max_size } = raw;
    let names = id.is_absent() && path.is_absent() && serial.is_absent() && wwn.is_absent();
    let looks = model.is_absent() && kind.is_absent() && transport.is_absent();
    names && looks && min_size.is_absent() && max_size.is_absent()
}

/// The owner of a disk that another rule for OSDs selects.
const OSD_DISK: &str = "the disk of another OSD rule";
/// The advice for two rules for OSDs that select the same disk.
const ONE_RULE: &str = "choose another disk, or write one rule with `count: 2` for two equal disks";

/// The OSDs of a node. Reports rules that certainly select the same disk.
pub(super) fn osds(
    check: Check<'_>,
    node: &MergedNode,
    [system, var, mirror]: [Option<&DiskSelector>; 3],
) -> Option<Vec<Osd>> {
    let mut osds = Vec::new();
    let others =
        [(system, "the system disk"), (var, "the disk of /var"), (mirror, "the mirror disk")];
    let others = others.into_iter().filter_map(|(disk, owner)| Some((disk?.clone(), owner)));
    let mut taken: Vec<(DiskSelector, &str)> = others.collect();
    let bases = taken.clone();
    let mut sound = matches!(node.osds, Given::Absent | Given::Is(..));
    for (raw, spot) in items(&node.osds) {
        let Some(osd) = osd(check, node, (raw, spot), system) else {
            sound = false;
            continue;
        };
        let at = raw.disk.at().map_or(spot, |(_, spot)| spot);
        warn_of_db(check, node, (raw, &osd), &taken);
        if osd.system_size.is_some() && osds.iter().all(|it: &Osd| it.system_size.is_none()) {
            osds.push(osd);
            continue;
        }
        if let Some((_, owner)) = taken.iter().find(|(disk, _)| same_disk(disk, &osd.disk)) {
            let help = if *owner == OSD_DISK { ONE_RULE } else { ONE_DISK };
            check.tell_on(node, error(at, format!("this rule selects {owner}")).help(help));
            sound = false;
        } else if let Some(draft) = bases.iter().find_map(|base| overlap(&osd.disk, base, at)) {
            check.tell_new(draft.seen_on(node.spot, &node.label, check.spots));
        }
        taken.push((osd.disk.clone(), OSD_DISK));
        osds.push(osd);
    }
    sound.then_some(osds)
}

/// Warns of a node's own rule for OSDs that loses the encryption of the defaults without saying so.
pub(super) fn warn_of_plain_osds(check: Check<'_>, file: &RawFile) {
    let mut defaults = file.node_defaults.get().into_iter().flat_map(|it| items(&it.osds));
    if !defaults.any(|(rule, _)| given_or(&rule.encrypted, false)) {
        return;
    }
    let own = items(&file.nodes).flat_map(|(node, _)| items(&node.osds));
    for (_, spot) in own.filter(|(rule, _)| rule.encrypted.is_absent()) {
        let reason = "this rule creates OSDs without encryption, unlike `node_defaults.osds`";
        let help = "the list of a node replaces the default: add `encrypted: true` here, or \
                    `encrypted: false` if that is intended";
        check.tell(warning(spot, reason).help(help));
    }
}

/// Whether two rules certainly select the same disk: they have the same unique criterion, or all criteria are equal.
fn same_disk(a: &DiskSelector, b: &DiskSelector) -> bool {
    same_name(a, b) || a == b
}

/// Whether two rules have the same unique criterion.
fn same_name(a: &DiskSelector, b: &DiskSelector) -> bool {
    let same_id = a.id.is_some() && a.id == b.id;
    let same_path = a.path.is_some() && a.path == b.path;
    let same_serial = a.serial.is_some() && a.serial == b.serial;
    let same_wwn = a.wwn.is_some() && a.wwn == b.wwn;
    same_id || same_path || same_serial || same_wwn
}

/// The problem of a rule for OSDs if it overlaps the rule for the system disk or the disk of /var
/// (`base`) so much that one of the two never gets a disk. The agent creates no OSD on a disk that
/// matches `base`. The installer and the initrd use no disk that matches a rule for OSDs.
fn overlap(osds: &DiskSelector, (base, owner): &(DiskSelector, &str), at: Spot) -> Option<Draft> {
    if covers(base, osds) {
        let reason = format!(
            "no disk becomes an OSD: each that matches this rule also matches the one for {owner}"
        );
        let help = format!("exclude these disks there, such as by `max_size`; {ONE_DISK}");
        return Some(error(at, reason).help(help));
    }
    let reason = format!(
        "no disk can become {owner}: each that matches the rule for it also matches this rule"
    );
    let help = format!("exclude these disks here, such as by `min_size`; {ONE_DISK}");
    covers(osds, base).then(|| warning(at, reason).help(help))
}

/// Whether every disk that `narrow` matches certainly matches `wide`.
fn covers(wide: &DiskSelector, narrow: &DiskSelector) -> bool {
    let narrow = with_nvme(narrow);
    let DiskSelector { id, path, serial, wwn, model, kind, transport, min_size, max_size } =
        with_nvme(wide);
    let names = (id.is_none() || id == narrow.id) && (path.is_none() || path == narrow.path);
    let numbers =
        (serial.is_none() || serial == narrow.serial) && (wwn.is_none() || wwn == narrow.wwn);
    let looks = (model.is_none() || model == narrow.model)
        && (kind.is_none() || kind == narrow.kind)
        && (transport.is_none() || transport == narrow.transport);
    let min = min_size.is_none_or(|min| narrow.min_size.is_some_and(|size| size >= min));
    let max = max_size.is_none_or(|max| narrow.max_size.is_some_and(|size| size <= max));
    names && numbers && looks && min && max
}

/// A rule with both criteria for NVMe if it has one of them, because each follows from the other.
fn with_nvme(rule: &DiskSelector) -> DiskSelector {
    let mut rule = rule.clone();
    if rule.kind == Some(DiskKind::Nvme) || rule.transport == Some(Transport::Nvme) {
        rule.kind = rule.kind.or(Some(DiskKind::Nvme));
        rule.transport = rule.transport.or(Some(Transport::Nvme));
    }
    rule
}

/// Warns of a rule for metadata that gets no disk, because all of its disks have another use.
fn warn_of_db(
    check: Check<'_>,
    node: &MergedNode,
    (raw, osd): (&RawOsd, &Osd),
    taken: &[(DiskSelector, &str)],
) {
    let (Some(db), Some((_, spot))) = (&osd.db, raw.db.at()) else { return };
    if taken.iter().map(|(disk, _)| disk).chain([&osd.disk]).any(|it| covers(it, &db.disk)) {
        let reason = "no OSD is created: each disk that matches `db` is for the system or for OSDs";
        check.tell_on(
            node,
            warning(spot, reason).help("give the metadata a disk of its own, or remove `db`"),
        );
    }
}

/// The least `system_size`, in bytes: the partitions of an installation, rounded up.
const LEAST_SYSTEM: u64 = 25 << 30;

/// The disk of a rule with `system_size`.
fn shared(
    check: Check<'_>,
    node: &MergedNode,
    raw: &RawOsd,
    system: Option<&DiskSelector>,
) -> Option<DiskSelector> {
    let (size, spot) = raw.system_size.at()?;
    let is_many = |count: &Given<Count>| given_or(count, Count::ONE) != Count::ONE;
    let own = raw.disk.at().and_then(|(disk, at)| rule(check, node, disk, at));
    let (reason, help) = if node.system_disk.is_absent() {
        ("`system_size` needs a system disk", "give the node `system_disk`")
    } else if own.is_some() && own.as_ref() != system {
        ("a rule with `system_size` uses the disk of `system_disk`", "remove `disk`")
    } else if is_many(&raw.count) || is_many(&raw.per_disk) {
        ("the system disk can have only one OSD", "remove `count` and `per_disk`")
    } else if size.bytes() < LEAST_SYSTEM {
        ("the system needs at least 25GiB", "write `system_size: 64GiB`")
    } else {
        return system.cloned();
    };
    check.tell_on(node, error(spot, reason).help(help));
    None
}

fn osd(
    check: Check<'_>,
    node: &MergedNode,
    (raw, spot): (&RawOsd, Spot),
    system: Option<&DiskSelector>,
) -> Option<Osd> {
    let help = "write `disk: {kind: nvme, min_size: 900GB}`: which disks";
    let db = db(check, node, &raw.db);
    let disk = if raw.system_size.is_absent() {
        rule(check, node, &check.need(&raw.disk, spot, "disk", help)?, raw.disk.at()?.1)?
    } else {
        shared(check, node, raw, system)?
    };
    Some(Osd {
        disk,
        count: given_or(&raw.count, Count::ONE),
        per_disk: given_or(&raw.per_disk, Count::ONE),
        class: raw.class.get().copied(),
        db: db.ok()?,
        encrypted: given_or(&raw.encrypted, false),
        system_size: raw.system_size.get().copied(),
        auto_replace: given_or(&raw.auto_replace, false),
        overwrite: full_disks(check, node, &raw.overwrite),
    })
}

fn db(check: Check<'_>, node: &MergedNode, raw: &Given<RawOsdDb>) -> Result<Option<OsdDb>, Told> {
    let (raw, spot) = match raw {
        Given::Absent => return Ok(None),
        Given::Wrong => return Err(Told),
        Given::Is(raw, spot) => (raw, *spot),
    };
    let disk = check.need(&raw.disk, spot, "disk", "write `disk: {kind: nvme}`: the faster disk");
    let size = check.need(&raw.size, spot, "size", "write `size: 60GiB`: what each OSD gets of it");
    let at = raw.disk.at().map_or(spot, |(_, spot)| spot);
    let disk = disk.and_then(|disk| rule(check, node, &disk, at)).ok_or(Told)?;
    Ok(Some(OsdDb { disk, size: size.ok_or(Told)? }))
}
