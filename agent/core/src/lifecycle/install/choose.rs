//! Selects the disk that a node is installed on.

use std::collections::BTreeMap;

use super::Desired;
use crate::lifecycle::disks::choose::{Refusal, blank, fitting, help, sole};
use crate::lifecycle::disks::{Candidate, System, Var};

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
    if let (Some(_), &[one, other]) = (&desired.mirror, &fitting(desired.wanted(), disks)[..]) {
        let (name, disk) = std::cmp::min_by_key(one, other, |(_, disk)| rank(desired, disk));
        let refusal =
            |why| Refusal { reason: format!("{name} fits the rule, and {why}"), disks: Vec::new() };
        return Ok(Chosen { name, system: content(desired, disk).map_err(refusal)? });
    }
    let (name, system) = sole(desired.wanted(), disks, |disk| content(desired, disk))?;
    Ok(Chosen { name, system })
}

/// Orders the two disks of a mirror. The node's data comes first. Other data comes before a blank disk, so that it is reported.
/// Of two blank disks the smaller one is first, because its copy must fit on the other.
fn rank<'a>(desired: &Desired, disk: &'a Candidate) -> (u8, u64, Option<&'a str>) {
    let content = match content(desired, disk) {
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
fn content<'a>(desired: &Desired, disk: &'a Candidate) -> Result<Option<&'a System>, String> {
    let wipe = disk.block.is_among(&desired.wipe);
    let Some(system) = &disk.system else { return blank(disk, wipe).map(|()| None) };
    // An installation that this medium has begun is continued.
    let here = Some(&desired.medium);
    let begun = system.installed_from.as_ref() == here;
    match &system.var {
        Var::Ours(medium) if wipe && !begun && medium.as_ref() != here => Ok(None),
        Var::Empty | Var::Ours(_) => Ok(Some(system)),
        Var::Others(_) | Var::Unreadable(_) if wipe => Ok(None),
        // Slots are named before anything is written to `/var`: without a name there is no data to lose.
        Var::Unreadable(_) if system.layout.is_free() && system.installed_from.is_none() => {
            Ok(None)
        }
        Var::Others(whose) => Err(format!("{whose}; {}", help(disk))),
        Var::Unreadable(why) => Err(format!("its /var cannot be read ({why}); {}", help(disk))),
    }
}
