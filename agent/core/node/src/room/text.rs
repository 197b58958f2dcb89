//! What is left for VMs, as text.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use trilith_types::names::size;

use super::{ForVms, Left, SafeSpace};

/// More nodes than this are counted, not named.
const NAMED: usize = 4;

impl fmt::Display for ForVms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "left for VMs:")?;
        writeln!(f, "   memory      {}", self.memory.text(size))?;
        writeln!(f, "   CPUs        {}", self.cpus.text(|count| count.to_string()))?;
        writeln!(f, "   safe space  {}", self.space.text())
    }
}

impl Left {
    fn text(&self, show: fn(u64) -> String) -> String {
        let sum = show(self.known.values().fold(0, |sum: u64, it| sum.saturating_add(*it)));
        let (each, kept) = (grouped(&self.known, show), grouped(&self.unknown, show));
        match (self.known.len(), self.unknown.len()) {
            (0, 0) => "none: no node runs VMs".to_owned(),
            (0, _) => format!("unknown; the services keep up to {kept}"),
            (1, 0) => sum,
            (_, 0) => format!("{sum}: {each}"),
            _ => format!("{each}; unknown elsewhere, where the services keep up to {kept}"),
        }
    }
}

impl SafeSpace {
    fn text(&self) -> String {
        let copies = match self.copies {
            1 => "1 copy".to_owned(),
            count => format!("{count} copies"),
        };
        let room = if self.keeps_reserve { "and room" } else { "but no room" };
        let kept = format!("Ceph keeps {copies}, {room} for a rebuild");
        if !self.unknown.is_empty() {
            let nodes: Vec<&str> = self.unknown.iter().map(String::as_str).collect();
            return format!("unknown without the disks for OSDs on {}; {kept}", names(&nodes));
        }
        let pools: Vec<String> = match self.pools.len() {
            0 => return "none: no disk gets an OSD".to_owned(),
            1 => self.pools.values().copied().map(size).collect(),
            _ => self.pools.iter().map(|(name, it)| format!("{} in {name}", size(*it))).collect(),
        };
        let least = if self.is_minimum { "at least " } else { "" };
        format!("{least}{}; {kept}", pools.join(", "))
    }
}

/// The amounts of nodes, the largest first: `20 on each of hv1, hv2; 8 on hv3`.
fn grouped(amounts: &BTreeMap<String, u64>, show: fn(u64) -> String) -> String {
    let mut sorted: Vec<(&u64, &String)> = amounts.iter().map(|(name, it)| (it, name)).collect();
    sorted.sort_by_key(|(amount, _)| Reverse(**amount));
    // The memory of equal servers differs by a few pages, so the texts are compared.
    let groups: Vec<_> = sorted.chunk_by(|one, other| show(*one.0) == show(*other.0)).collect();
    if groups.len() > NAMED
        && let [(most, _), .., (least, _)] = sorted[..]
    {
        return format!("{} to {} on each of {} nodes", show(*least), show(*most), sorted.len());
    }
    let texts = groups.iter().filter_map(|group| {
        let nodes: Vec<&str> = group.iter().map(|(_, name)| name.as_str()).collect();
        let each = if nodes.len() > 1 { "each of " } else { "" };
        Some(format!("{} on {each}{}", show(*group.first()?.0), names(&nodes)))
    });
    texts.collect::<Vec<_>>().join("; ")
}

fn names(nodes: &[&str]) -> String {
    if nodes.len() > NAMED { format!("{} nodes", nodes.len()) } else { nodes.join(", ") }
}
