//! PVC's names and numbers for VMs, networks, pools and volumes, and its sizes.

use std::collections::BTreeMap;

use trilith_types::names::{BadValue, VmName, VolumeId, VolumeName};
use trilith_types::networks::{Kind, Network};
use trilith_types::pvc::{LAST_VNI, Pvc};
use trilith_types::vms::UPSTREAM;
use trilith_types::vms::volumes::POOL;

/// The usual name of PVC's pool for VMs.
const USUAL_POOL: &str = "vms";
/// The units of sizes, each 1024 times the one before.
const UNITS: &str = "BKMGTP";

/// The names of networks and pools on both sides.
#[derive(Debug, Clone)]
pub struct Names {
    networks: BTreeMap<u32, String>,
    /// PVC's name and the own one. The first entry for a name counts.
    pools: Vec<(String, String)>,
}

impl Names {
    /// Gives each network one number: that in the cluster file, that in its name (see [`network_name`]), its VLAN ID, or one
    /// above all of PVC. The VNI of a managed network is never used: the cluster has chosen it, so an arriving VM would join
    /// that network by chance.
    pub fn new<'a>(pvc: &Pvc, all: impl Iterator<Item = &'a Network>) -> Self {
        let all: Vec<&Network> = all.collect();
        let vlan = |it: &Network| match it.kind {
            Kind::Bridged { vlan, .. } => vlan.map(u32::from),
            Kind::Managed { .. } => None,
        };
        let is_unique = |id: &u32| all.iter().filter(|it| vlan(it) == Some(*id)).count() == 1;
        let given = pvc.networks.iter().map(|(name, vni)| (*vni, name));
        let named = all.iter().filter_map(|it| Some((in_name(it.name.as_str())?.0, &it.name)));
        let vlans = all.iter().filter_map(|it| Some((vlan(it).filter(is_unique)?, &it.name)));
        let others = all.iter().map(|it| (LAST_VNI + 1 + u32::from(it.number), &it.name));
        let mut networks = BTreeMap::<u32, String>::new();
        for (vni, name) in given.chain(named).chain(vlans).chain(others) {
            if networks.values().all(|other| other != name.as_str()) {
                networks.entry(vni).or_insert_with(|| name.to_string());
            }
        }
        let pools = pvc
            .pools
            .iter()
            .flat_map(|(own, all)| all.iter().map(|it| (it.clone(), own.to_string())));
        let mut pools: Vec<_> = pools.collect();
        if pools.iter().all(|(name, _)| name != USUAL_POOL) {
            pools.push((USUAL_POOL.to_owned(), POOL.to_owned()));
        }
        Self { networks, pools }
    }

    /// Adds a name that a client has given to a pool. The names in the cluster file have priority.
    pub fn add_pool(&mut self, name: &str, own: &str) {
        self.pools.push((name.to_owned(), own.to_owned()));
    }

    /// The network with this number. `upstream` has the same name on both sides.
    pub fn network(&self, vni: &str) -> Result<&str, BadValue> {
        let found = vni.parse().ok().and_then(|vni| self.networks.get(&vni)).map(String::as_str);
        found.or((vni == UPSTREAM).then_some(UPSTREAM)).ok_or_else(|| {
            BadValue(format!(
                "no network has PVC's number {vni:?}: create one, and add it to `pvc.networks` in the cluster file"
            ))
        })
    }

    /// The number of a network; `None` for `upstream`, unless the cluster file gives it one.
    pub fn vni(&self, network: &str) -> Option<u32> {
        self.networks.iter().find(|(_, name)| *name == network).map(|(vni, _)| *vni)
    }

    /// The pool for a name of PVC. The names of this cluster's pools are valid as well.
    pub fn pool<'a>(&'a self, name: &'a str) -> Result<&'a str, BadValue> {
        let found = self.pools.iter().find(|(it, _)| it == name).map(|(_, own)| own.as_str());
        found.or(name.starts_with(POOL).then_some(name)).ok_or_else(|| {
            BadValue(format!(
                "no pool has PVC's name {name:?}: add it to `pvc.pools` in the cluster file"
            ))
        })
    }

    /// PVC's name for a pool.
    pub fn shown_pool<'a>(&'a self, pool: &'a str) -> &'a str {
        self.pools.iter().find(|(_, own)| own == pool).map_or(pool, |(name, _)| name)
    }
}

/// The name for a network that a client of PVC creates, such as `vni100-office`.
pub fn network_name(vni: u32, description: &str) -> String {
    label(&format!("vni{vni}-{description}"))
}

/// The number and the description in a name from [`network_name`].
pub fn in_name(name: &str) -> Option<(u32, &str)> {
    let (vni, description) = name.split_once('-').unwrap_or((name, name));
    Some((vni.strip_prefix("vni")?.parse().ok().filter(|vni| *vni <= LAST_VNI)?, description))
}

/// The name for a VM of PVC: `Web_1.example.net` becomes `web-1-example-net`.
pub fn vm(name: &str) -> Result<VmName, BadValue> {
    label(name).try_into()
}

pub(crate) fn label(text: &str) -> String {
    let text = text.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    text.trim_matches('-').to_owned()
}

/// The name for a volume of PVC. `_` becomes `--`, and `X` becomes `---x`, so [`shown_volume`] needs no stored state.
pub fn volume(name: &str) -> Result<VolumeName, BadValue> {
    let own = name.chars().map(|c| match c {
        '_' => "--".to_owned(),
        'A'..='Z' => format!("---{}", c.to_ascii_lowercase()),
        _ => c.to_string(),
    });
    let own = VolumeName::try_from(own.collect::<String>()).ok();
    own.filter(|own| shown_volume(own) == name).ok_or_else(|| {
        BadValue(format!(
            "{name:?} cannot be the name of a volume: use up to 36 of a-z and 0-9, with single '-' or '_' between them"
        ))
    })
}

/// PVC's name for a volume.
pub fn shown_volume(name: &VolumeName) -> String {
    let mut shown = name.to_string();
    for letter in 'a'..='z' {
        shown = shown.replace(&format!("---{letter}"), &letter.to_ascii_uppercase().to_string());
    }
    shown.replace("--", "_")
}

/// The beginning of the names of the clones that are the snapshots of a volume. It stays when the volume is renamed.
pub fn snapshots_of(volume: &VolumeId) -> String {
    format!("snap-{:.8}-", volume.as_str())
}

/// Parses a size such as `10G`, `10GiB` or `1024` to bytes. All units are powers of 1024.
pub fn size(text: &str) -> Result<u64, BadValue> {
    let upper = text.to_ascii_uppercase();
    let (number, unit) =
        upper.split_at(upper.find(|c: char| !c.is_ascii_digit()).unwrap_or(upper.len()));
    let is_unit = |it: char| {
        unit.is_empty() || unit.strip_prefix(it).is_some_and(|rest| ["", "B", "IB"].contains(&rest))
    };
    let bytes = UNITS
        .find(is_unit)
        .and_then(|power| number.parse::<u64>().ok()?.checked_mul(1 << (10 * power)));
    bytes.ok_or_else(|| {
        BadValue(format!("{text:?} is no size: write a whole number with K, M, G or T"))
    })
}

/// Formats a size without rounding. A sending cluster would miss that a disk has grown within a rounded size.
pub fn shown_size(bytes: u64) -> String {
    let power = (bytes.trailing_zeros() as usize % 64 / 10).min(UNITS.len() - 1);
    format!("{}{}", bytes >> (10 * power), &UNITS[power..=power])
}
