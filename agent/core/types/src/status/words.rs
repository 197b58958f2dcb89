//! Texts for people, made from the typed values of a subject.

use std::collections::BTreeMap;

use super::values::{BgpState, Ceph, Kvm, Libvirt, Osd, Postgres, Reserve, Session, Values};
use crate::names::size;
use crate::utc;

/// Texts by name, as in [`super::Details`].
type Texts = BTreeMap<String, String>;

/// Texts for the members of a service, and for the peers of BGP sessions.
pub(super) fn members(values: &Values) -> Texts {
    let members = values.members.iter().map(|(name, state)| (name.clone(), state.to_string()));
    let sessions = values.sessions.iter().map(|(name, it)| (name.clone(), session(it)));
    members.chain(sessions).collect()
}

/// Texts for the details that only some services have.
pub(super) fn more(values: &Values) -> Texts {
    let named = |(name, text): (&str, String)| (name.to_owned(), text);
    let zxid = values.zxid.map(|zxid| ("zxid", format!("{zxid:#x}")));
    let old = values.keys.iter().filter(|it| !it.old.is_empty());
    let old = old.map(|it| ("not replaced", Vec::from_iter(it.old.clone()).join(", ")));
    let mut texts: Texts = zxid
        .into_iter()
        .chain(values.postgres.iter().flat_map(postgres))
        .chain(values.libvirt.iter().flat_map(libvirt))
        .chain(values.reserve.iter().map(|it| ("reserve", reserve(it))))
        .chain(values.kvm.iter().map(|it| ("kvm", kvm(it))))
        .chain(values.ceph.iter().flat_map(ceph))
        .chain(old)
        .map(named)
        .collect();
    for it in &values.osds {
        let on_disk = values.osds.iter().filter(|other| other.disk == it.disk);
        texts.insert(it.disk.clone(), on_disk.map(osd).collect::<Vec<_>>().join("; "));
    }
    let foreign = values.foreign_disks.iter();
    texts.extend(foreign.map(|(disk, reason)| (disk.clone(), format!("foreign {reason}"))));
    texts
}

fn session(session: &Session) -> String {
    match session {
        Session { state: BgpState::Established, since: Some(since), .. } => {
            format!("established since {}", utc::format(*since))
        }
        Session { state, .. } => state.to_string(),
    }
}

fn postgres(postgres: &Postgres) -> impl Iterator<Item = (&'static str, String)> {
    let Postgres { paused, timeline, since, synchronous } = postgres;
    let parts = [
        ("timeline", timeline.map(|timeline| timeline.to_string())),
        ("postgres since", since.clone()),
        ("synchronous", (!synchronous.is_empty()).then(|| synchronous.join(", "))),
        ("paused", paused.then(|| "yes".to_owned())),
    ];
    parts.into_iter().filter_map(|(name, text)| Some((name, text?)))
}

fn libvirt(libvirt: &Libvirt) -> [(&'static str, String); 3] {
    let Libvirt { version, qemu, running_vms, defined_vms } = libvirt;
    [
        ("libvirt", version.clone()),
        ("qemu", qemu.clone()),
        ("machines", format!("{running_vms} running, {defined_vms} defined")),
    ]
}

fn reserve(reserve: &Reserve) -> String {
    let (reserved, all) = (size(reserve.reserved), size(reserve.memory));
    if reserve.room_for_vms {
        format!("{reserved} of {all} are kept for the node's services")
    } else {
        format!(
            "this node is too small for VMs: it has {all} of memory, and {reserved} are kept for its services"
        )
    }
}

/// Text that says whether KVM works.
pub fn kvm(kvm: &Kvm) -> String {
    match (kvm.works, &kvm.reason) {
        (true, _) => "works".into(),
        (false, Some(reason)) => format!("does not work: {reason}"),
        (false, None) => "does not work".into(),
    }
}

fn osd(osd: &Osd) -> String {
    let state = osd.state.as_ref().map(|state| format!(", {state}"));
    format!("osd {}{}", osd.number, state.unwrap_or_default())
}

fn ceph(ceph: &Ceph) -> [(&'static str, String); 6] {
    // Only the overview of the cluster shows the space and the findings.
    let Ceph {
        daemons_know_aes256k: _,
        knows_aes256k: _,
        down_osds: _,
        health,
        checks,
        findings: _,
        monitors,
        managers,
        osds,
        osds_in,
        placement_groups,
        pools,
        space: _,
    } = ceph;
    let reasons: Vec<_> = checks.values().map(String::as_str).collect();
    let health = match reasons.as_slice() {
        [] => health.to_string(),
        reasons => format!("{health}: {}", reasons.join("; ")),
    };
    let groups: Vec<_> =
        placement_groups.iter().map(|(state, count)| format!("{count} {state}")).collect();
    [
        ("health", health),
        ("monitors", format!("{} of {} in quorum", monitors.of, monitors.all)),
        ("managers", format!("{} of {} active", managers.of, managers.all)),
        ("osds", format!("{} up, {osds_in} in, of {}", osds.of, osds.all)),
        ("placement groups", groups.join(", ")),
        ("pools", pools.join(", ")),
    ]
}
