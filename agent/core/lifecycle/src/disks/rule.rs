//! Compares a disk rule of the cluster file with a disk.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use trilith_config::cluster_file::{DiskKind, DiskSelector, Transport};
use trilith_types::names::{ByteSize, DiskId, Wwn, is_device_name};
use trilith_types::yaml;

use super::Block;
use super::names::is_same_model;

/// Reads a rule for disks, and compares disks with it.
#[easy_ext::ext(DiskRule)]
pub impl DiskSelector {
    /// Reads a rule as it is in the cluster file: `{kind: ssd, min_size: 400GB}`, with or without
    /// braces.
    ///
    /// # Errors
    /// What is wrong with the rule.
    fn parse(text: &str) -> Result<DiskSelector, String> {
        let text = text.trim();
        let braces = if text.starts_with('{') { text.to_owned() } else { format!("{{{text}}}") };
        let rule = yaml::from_str::<Self>(&braces).map_err(|error| error.to_string())?;
        if rule == Self::default() {
            return Err("the rule is empty; write for example {kind: ssd, min_size: 400GB}".into());
        }
        let ids = [&rule.id, &rule.path].map(|id| id.as_ref().map(DiskId::as_str));
        let names = ids.into_iter().chain([rule.serial.as_deref()]).flatten();
        let device = names.filter(|name| is_device_name(name)).map(str::to_owned).next();
        if let Some(name) = device {
            return Err(format!(
                "{name} can be another disk after a restart; write the serial number of the disk"
            ));
        }
        Ok(rule)
    }

    /// Whether the rule matches a disk. An empty rule matches none.
    fn fits(&self, disk: &Block) -> bool {
        self.mismatch(disk).is_none()
    }

    /// Whether the rule identifies this disk uniquely: by ID, path, serial number or WWN.
    fn names(&self, disk: &Block) -> bool {
        let Self { id, path, serial, wwn, .. } = self.clone();
        let exact = Self { id, path, serial, wwn, ..Self::default() };
        exact.fits(disk)
    }

    /// Why the rule does not match a disk, as a text for people; `None`: it matches.
    fn mismatch(&self, disk: &Block) -> Option<String> {
        if *self == Self::default() {
            return Some("the rule is empty".into());
        }
        let misses = misses(self, disk);
        (!misses.is_empty()).then(|| misses.join("; "))
    }

    /// Why the rule may mean only some of these disks, all of which it matches: its `model` is the
    /// beginning that several models have in common, as the kernel shortens them.
    fn ambiguity<'a>(&self, disks: impl IntoIterator<Item = &'a Block>) -> Option<String> {
        let model = self.model.as_ref()?;
        let models = disks.into_iter().filter_map(|disk| disk.model.as_deref());
        let models: BTreeSet<&str> = models.collect();
        let is_short = models.iter().any(|it| !is_same_model(it, model));
        (is_short && models.len() > 1).then(|| {
            let names = models.into_iter().collect::<Vec<_>>().join(", ");
            format!("several models begin with {model}: {names}; write the whole model")
        })
    }
}

/// The properties in which a disk differs from the rule, as texts for people.
fn misses(rule: &DiskSelector, disk: &Block) -> Vec<String> {
    let DiskSelector { id, path, serial, wwn, model, kind, transport, min_size, max_size } = rule;
    let id = id.as_ref().filter(|id| !disk.ids.contains(id.as_str()));
    let path = path.as_ref().filter(|path| !disk.paths.contains(path.as_str()));
    let serial = serial.as_deref().filter(|serial| !disk.has_number(serial));
    let wwn = wwn.as_ref().map(Wwn::as_str).filter(|wwn| !disk.has_wwn(wwn));
    let model = model.as_deref().filter(|model| !disk.has_model(model));
    let kind = kind.filter(|kind| disk.kind != Some(*kind));
    let transport = transport.filter(|transport| disk.transport != Some(*transport));
    let small = min_size.filter(|min| compare(disk.size, *min) == Ordering::Less);
    let large = max_size.filter(|max| compare(disk.size, *max) == Ordering::Greater);
    let has_kind = disk.kind.map(|kind| match (kind, disk.transport) {
        (DiskKind::Hdd, Some(Transport::Virtio)) => "hdd, like most virtual disks".into(),
        _ => kind.to_string(),
    });
    let has_transport = disk.transport.map(|transport| transport.to_string());
    let misses = [
        id.map(|id| format!("it has no by-id name {id}")),
        path.map(|path| format!("it is not at {path}")),
        serial.map(|serial| differs("serial number", disk.label_serial(), serial)),
        wwn.map(|wwn| differs("WWN", disk.wwn.as_deref(), wwn)),
        model.map(|model| differs("model", disk.model.as_deref(), model)),
        kind.map(|kind| differs("kind", has_kind.as_deref(), &kind.to_string())),
        transport.map(|it| differs("transport", has_transport.as_deref(), &it.to_string())),
        small.map(|min| format!("it is smaller than {min}")),
        large.map(|max| format!("it is larger than {max}")),
    ];
    misses.into_iter().flatten().collect()
}

fn differs(what: &str, has: Option<&str>, wanted: &str) -> String {
    format!("its {what} is {}, not {wanted}", has.unwrap_or("unknown"))
}

/// Compares the size of a disk with a size in the cluster file, with a tolerance of 1.25 %.
///
/// People write the size on the label: a disk sold as 480 GB has 480.1 GB, and one with 1.92 TB is
/// also called 1.9 TB. Sizes that are sold differ by more than 2 %, such as 1000 and 1024 GB.
fn compare(bytes: u64, size: ByteSize) -> Ordering {
    let tolerance = size.bytes() / 80;
    if bytes < size.bytes() - tolerance {
        Ordering::Less
    } else if bytes > size.bytes().saturating_add(tolerance) {
        Ordering::Greater
    } else {
        Ordering::Equal
    }
}
