//! Reads typed values from the status of a node whose release writes only texts.
//!
//! Releases built from commit 511b983 and earlier write no `values`. This module reads the texts of exactly those
//! releases. Any other text gives no value, and so no healthy state. The module can be removed with the first release
//! that cannot be reached by an upgrade from one of them.

use std::collections::BTreeMap;

use serde::{Deserialize as _, Deserializer};

use super::values::{
    BgpState, Kvm, Libvirt, MemberState, Osd, OsdState, Postgres, Session, Values,
};
use super::{Details, SubjectStatus};
use crate::types::utc;

type Texts = BTreeMap<String, String>;

/// Reads the subjects of a status, and adds values to those that have only texts.
pub(super) fn subjects<'de, D>(from: D) -> Result<BTreeMap<String, SubjectStatus>, D::Error>
where
    D: Deserializer<'de>,
{
    let mut subjects = BTreeMap::<String, SubjectStatus>::deserialize(from)?;
    for (name, SubjectStatus { details, .. }) in &mut subjects {
        if details.values.is_none() {
            details.values = values(name, details).filter(|values| *values != Values::default());
        }
    }
    Ok(subjects)
}

/// Reads the values from the texts of one subject; `None`: no decision needs values of this subject.
fn values(subject: &str, Details { members, more, .. }: &Details) -> Option<Values> {
    let states = || -> BTreeMap<String, MemberState> {
        members.iter().map(|(name, text)| (name.clone(), text.as_str().into())).collect()
    };
    let values = Values::default();
    Some(match subject {
        "zookeeper" => Values { members: states(), zxid: zxid(more), ..values },
        "ceph" => Values { members: states(), ..values },
        "patroni" => Values { members: states(), postgres: postgres(more), ..values },
        "frr" => {
            let sessions = members.iter().map(|(name, text)| (name.clone(), session(text)));
            Values { sessions: sessions.collect(), ..values }
        }
        "osds" => {
            let osds = more.iter().filter_map(|(disk, text)| osd(disk, text)).collect();
            let foreign = |(disk, text): (&String, &String)| {
                Some((disk.clone(), text.strip_prefix("foreign ")?.to_owned()))
            };
            Values { osds, foreign_disks: more.iter().filter_map(foreign).collect(), ..values }
        }
        "libvirt" => Values { libvirt: libvirt(more), kvm: kvm(more), ..values },
        _ => return None,
    })
}

/// Reads a transaction ID such as `0x100000002`.
fn zxid(more: &Texts) -> Option<u64> {
    u64::from_str_radix(more.get("zxid")?.strip_prefix("0x")?, 16).ok()
}

/// Reads the state of Postgres. `paused` exists only while Patroni is paused.
fn postgres(more: &Texts) -> Option<Postgres> {
    let names = more.get("synchronous").into_iter().flat_map(|names| names.split(", "));
    let postgres = Postgres {
        paused: more.contains_key("paused"),
        timeline: more.get("timeline").and_then(|number| number.parse().ok()),
        since: more.get("postgres since").cloned(),
        synchronous: names.map(str::to_owned).collect(),
    };
    (!more.is_empty()).then_some(postgres)
}

/// Reads `established since 2026-11-21T08:00:00Z`, `established`, or the name of another state.
fn session(text: &str) -> Session {
    let since = text.strip_prefix("established since ").and_then(utc::parse);
    let state = if since.is_some() { BgpState::Established } else { text.into() };
    Session { state, since: since.map(|since| since.as_secs()), bfd: None }
}

/// Reads `osd 3, active`, or `osd 3` of an OSD that does not answer.
fn osd(disk: &str, text: &str) -> Option<Osd> {
    let text = text.strip_prefix("osd ")?;
    let (number, state) =
        text.split_once(", ").map_or((text, None), |(number, state)| (number, Some(state)));
    Some(Osd {
        number: number.parse().ok()?,
        disk: disk.into(),
        serial: None,
        state: state.map(OsdState::from),
    })
}

/// Reads `3 running, 5 defined`.
fn libvirt(more: &Texts) -> Option<Libvirt> {
    let (running, defined) = more.get("machines")?.split_once(" running, ")?;
    Some(Libvirt {
        version: more.get("libvirt")?.clone(),
        qemu: more.get("qemu")?.clone(),
        running_vms: running.parse().ok()?,
        defined_vms: defined.strip_suffix(" defined")?.parse().ok()?,
    })
}

/// Reads `works`, or `does not work: ` and the reason.
fn kvm(more: &Texts) -> Option<Kvm> {
    match more.get("kvm")?.as_str() {
        "works" => Some(Kvm::new(None)),
        text => Some(Kvm::new(Some(text.strip_prefix("does not work: ")?.to_owned()))),
    }
}
