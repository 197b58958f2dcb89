//! Rules for the systemd units in `overlays/`, checked over all of them.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use crate::artifact;

/// The sockets through which user 0 can start any unit: D-Bus and systemd's own. Neither checks capabilities.
const POWERS: [&str; 2] = ["/run/dbus", "/run/systemd/private"];

/// Restricted services that may use these sockets, with what they request from systemd.
const ALLOWED: [(&str, &str); 6] = [
    ("trilithd", "starts and supervises services"),
    ("trilith-boot-installed", "reboots the machine"),
    ("trilith-health-check", "reboots the machine"),
    ("trilith-install", "reboots the machine"),
    ("trilith-update", "reboots the machine"),
    ("trilith-versions-change", "stops Patroni, and restarts the daemons of Ceph"),
];

/// Every service in `overlays/` by name, with its drop-ins appended.
fn services(folder: &Path, found: &mut BTreeMap<String, String>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        // A link to another unit, or to /dev/null.
        if path.is_symlink() {
            continue;
        }
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        let parent = path.parent().unwrap().file_name().unwrap().to_str().unwrap();
        let unit = match (name.strip_suffix(".service"), parent.strip_suffix(".service.d")) {
            (Some(unit), _) => unit,
            (None, Some(unit)) if path.extension().is_some_and(|it| it == "conf") => unit,
            _ if path.is_dir() => {
                services(&path, found);
                continue;
            }
            _ => continue,
        };
        let text = fs::read_to_string(&path).unwrap();
        found.entry(unit.to_owned()).or_default().push_str(&text);
    }
}

/// All values of a setting.
fn values<'a>(unit: &'a str, key: &str) -> Vec<&'a str> {
    let lines = unit.lines().filter_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    lines.flat_map(str::split_whitespace).collect()
}

/// Why a service that runs as root with fewer capabilities can still gain all powers of root; `None` if it cannot.
fn escape(unit: &str) -> Option<String> {
    let restricted = unit.lines().any(|line| line.starts_with("CapabilityBoundingSet="));
    let root = values(unit, "User").is_empty() && values(unit, "DynamicUser") != ["yes"];
    let families = values(unit, "RestrictAddressFamilies");
    let sockets = families.is_empty() || families.contains(&"AF_UNIX");
    if !(restricted && root && sockets) {
        return None;
    }
    let hidden = values(unit, "InaccessiblePaths");
    let open = POWERS.iter().filter(|path| !hidden.contains(&format!("-{path}").as_str()));
    let open: Vec<&str> = open.copied().collect();
    (!open.is_empty()).then(|| format!("reaches {}", open.join(" and ")))
}

#[test]
fn restricted_root_services_cannot_reach_systemd() {
    let mut all = BTreeMap::new();
    services(&artifact::repository().join("overlays"), &mut all);
    assert!(
        all.contains_key("trilith-controller") && all.contains_key("ceph-mon@"),
        "{:?}",
        all.keys()
    );
    let escapes = all.iter().filter_map(|(name, unit)| Some((name.as_str(), escape(unit)?)));
    let (allowed, wrong): (Vec<_>, Vec<_>) =
        escapes.partition(|(name, _)| ALLOWED.iter().any(|(it, _)| it == name));
    assert_eq!(wrong, [], "add InaccessiblePaths=-/run/dbus -/run/systemd/private");
    assert_eq!(allowed.len(), ALLOWED.len(), "no longer needed in ALLOWED: {allowed:?}");
}

/// systemd ignores `DeviceAllow=` for a path that does not exist when the unit starts.
#[test]
fn a_device_of_a_module_is_named_by_its_number_unless_the_unit_waits_for_it() {
    let mut all = BTreeMap::new();
    services(&artifact::repository().join("overlays"), &mut all);
    for (name, unit) in &all {
        for device in values(unit, "DeviceAllow").iter().filter_map(|it| it.strip_prefix("/dev/")) {
            let is_built_in = ["console", "kmsg", "%I"].contains(&device);
            let waits =
                values(unit, "ConditionPathExists").contains(&format!("/dev/{device}").as_str());
            assert!(is_built_in || waits || device.starts_with("char/"), "{name}: /dev/{device}");
        }
    }
}

/// systemd ignores `DeviceAllow=` for a class that `/proc/devices` does not list, such as `block-nvme`.
#[test]
fn classes_of_devices_have_the_names_of_the_kernel() {
    let mut all = BTreeMap::new();
    services(&artifact::repository().join("overlays"), &mut all);
    let known = [
        "block-*",
        "block-blkext",
        "block-sd",
        "block-virtblk",
        "char-megaraid_sas_ioctl",
        "char-nvme",
        "char-sg",
        "char-ttyS",
    ];
    for (name, unit) in &all {
        for class in values(unit, "DeviceAllow") {
            let is_class = class.starts_with("block-") || class.starts_with("char-");
            assert!(!is_class || known.contains(&class), "{name}: is {class} in /proc/devices?");
        }
    }
    assert!(values(&all["trilith-smart@"], "DeviceAllow").contains(&"block-blkext"));
}

#[test]
fn the_services_that_vms_need_stop_after_them() {
    let mut all = BTreeMap::new();
    services(&artifact::repository().join("overlays"), &mut all);
    let (unit, after) = ("trilith-shutdown.service", values(&all["trilith-shutdown"], "After"));
    assert!(values(&all["libvirtd"], "Wants").contains(&unit));
    let needed = "libvirtd ceph-osd@ ceph-mon@ zookeeper frr trilithd trilith-controller trilith-keeper \
                  trilith-network trilith-responder trilith-vm-tpm@";
    for name in needed.split_whitespace() {
        let is_named = after.contains(&format!("{name}.service").as_str());
        assert!(is_named || values(&all[name], "Before").contains(&unit), "{name}");
    }
}
