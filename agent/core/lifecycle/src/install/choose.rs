//! Selects the disk that a node is installed on.

use std::collections::BTreeMap;

use trilith_config::edition::Edition;

use super::Desired;
use crate::disks::choose::{Refusal, fitting, sole};
use crate::disks::erasure::Permission;
use crate::disks::{Candidate, System, Var};

/// The disk that the node is installed on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Chosen<'a> {
    /// Kernel name of the disk.
    pub name: &'a str,
    /// The installation on the disk; `None`: the disk is partitioned anew, whatever is on it.
    pub system: Option<&'a System>,
}

/// Selects the one disk that the rule matches and that may be written to.
pub fn choose<'a>(
    desired: &Desired,
    disks: &'a BTreeMap<String, Candidate>,
) -> Result<Chosen<'a>, Refusal> {
    let reset = unused_reset(desired, disks);
    let content = |disk: &'a Candidate| content(desired, reset, disk);
    if let (Some(_), &[one, other]) = (&desired.mirror, &fitting(desired.wanted(), disks)[..]) {
        let (name, disk) = std::cmp::min_by_key(one, other, |(_, disk)| rank(desired, reset, disk));
        let refusal =
            |why| Refusal { reason: format!("{name} fits the rule, and {why}"), disks: Vec::new() };
        return Ok(Chosen { name, system: content(disk).map_err(refusal)? });
    }
    let (name, system) = sole(desired.wanted(), disks, content)?;
    Ok(Chosen { name, system })
}

/// The other disk of a mirror, if it has an installation that may be erased. The running node would refuse that disk.
pub(super) fn given_up(
    desired: &Desired,
    disks: &BTreeMap<String, Candidate>,
    chosen: &str,
) -> Option<String> {
    let reset = unused_reset(desired, disks);
    let (name, disk) = fitting(desired.wanted(), disks).into_iter().find(|it| it.0 != chosen)?;
    (!disk.traces.is_empty() && content(desired, reset, disk) == Ok(None)).then(|| name.to_owned())
}

/// The reset of the medium, unless one of the node's disks shows that it was used.
fn unused_reset(desired: &Desired, disks: &BTreeMap<String, Candidate>) -> Option<Edition> {
    let own = fitting(desired.wanted(), disks);
    desired.reset.filter(|reset| own.iter().all(|(_, disk)| disk.edition < *reset))
}

/// Orders the two disks of a mirror. The node's data comes first. Other data comes before a blank disk, so that it is reported.
/// Of two blank disks the smaller one is first, because its copy must fit on the other.
fn rank<'a>(
    desired: &Desired,
    reset: Option<Edition>,
    disk: &'a Candidate,
) -> (u8, u64, Option<&'a str>) {
    let content = match content(desired, reset, disk) {
        Ok(Some(system)) if system.installed_from.as_ref() == Some(&desired.medium) => 0,
        Ok(Some(System { var: Var::Ours(_), installed_from: Some(_), .. })) => 1,
        Err(_) => 2,
        Ok(Some(_)) => 3,
        Ok(None) => 4,
    };
    (content, disk.block.size, disk.block.label_serial())
}

/// The installation on the disk; `None`: there is none, and the disk may be partitioned anew. The error says why the
/// disk must be left alone.
fn content<'a>(
    desired: &Desired,
    reset: Option<Edition>,
    disk: &'a Candidate,
) -> Result<Option<&'a System>, String> {
    let permission = Permission::new(disk, &desired.wipe, reset);
    let Some(system) = &disk.system else { return permission.other_by_medium().map(|()| None) };
    // Slots are named before anything is written to `/var`: without a name there is no data to lose.
    let is_unused = system.layout.is_free() && system.installed_from.is_none();
    if is_unused && matches!(system.var, Var::Unreadable(_)) {
        return Ok(None);
    }
    Ok((!permission.erases(&system.var)?).then_some(system))
}
