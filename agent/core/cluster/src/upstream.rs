//! Nodes that have lost only the upstream network. Each node watches its gateway ([`Watch`]) and reports the result. If the
//! fault is that of a few nodes ([`avoided`]), they get no VMs, and theirs migrate ([`moves`]). Nothing restarts.

use std::net::IpAddr;
use std::time::Duration;

use trilith_types::names::NodeId;

use super::shutdown::{Cluster, moves_of};
use super::vms::Vm;
pub use crate::records::stored::upstream::Upstream;
use crate::vms::placement::avoided;

#[cfg(test)]
mod tests;

/// The shortest silence that is a loss. A kernel trusts the last answer of a neighbour for up to 45 s, so only after this
/// time have all nodes noticed a failure of the gateway itself.
const SHORTEST: Duration = Duration::from_secs(50);
/// The time for which a gateway must answer to count as working. By then, a switch has brought back all its ports.
const STEADY: Duration = Duration::from_mins(1);

/// A node's contact with its gateway.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Contact {
    /// There was no answer since the controller has started.
    Never,
    /// Answers have only just begun or ended, or there is no gateway.
    Unsure,
    /// It answers steadily.
    Works,
    /// It has stopped answering.
    Lost,
}

impl Contact {
    /// The report that follows the `stored` one. `number`: the highest number of a request for a move.
    pub fn report(self, stored: Upstream, number: u64) -> Upstream {
        let lost_after = match self {
            Self::Never => stored.lost_after,
            Self::Lost => stored.lost_after.or(Some(number)),
            Self::Unsure | Self::Works => None,
        };
        Upstream { works: self == Self::Works, lost_after }
    }
}

/// Whether the gateway answers, and since when that is so.
#[derive(Debug, Default)]
pub struct Watch(Option<(bool, Duration)>);

impl Watch {
    /// Notes the result of a probe.
    pub fn note(&mut self, answers: bool, now: Duration, fence_after: Duration) -> Contact {
        if answers != self.0.is_some_and(|(last, _)| last) {
            self.0 = Some((answers, now));
        }
        match self.0 {
            None => Contact::Never,
            Some((true, since)) if now >= since + STEADY => Contact::Works,
            Some((false, since)) if now >= since + fence_after.max(SHORTEST) => Contact::Lost,
            Some(_) => Contact::Unsure,
        }
    }
}

/// Whether the text of `/proc/net/arp` has an Ethernet address for the gateway.
pub fn is_resolved(table: &str, gateway: IpAddr) -> bool {
    let gateway = gateway.to_string();
    table.lines().any(|line| {
        let mut words = line.split_whitespace();
        words.next() == Some(gateway.as_str()) && words.nth(1).is_some_and(|flags| flags != "0x0")
    })
}

/// The records of the VMs with network cards that can leave the [`avoided`] nodes, with requests of this number.
pub fn moves(cluster: Cluster<'_>, is_held: bool, number: u64) -> Vec<Vm> {
    let live = cluster.nodes.iter().filter(|(_, it)| it.alive);
    let lost = avoided(live.filter_map(|(id, it)| Some((id, it.report.as_ref()?))));
    if is_held || lost.is_empty() {
        return Vec::new();
    }
    let report = |id: NodeId| cluster.nodes.get(&id).filter(|it| it.stays())?.report.as_ref();
    let mut places = cluster.places.clone();
    for (id, place) in &mut places {
        place.drained |= report(*id).is_none_or(|it| !it.upstream.works);
    }
    moves_of(Cluster { places: &places, ..cluster }, number, |vm| {
        report(vm.place.node)?.upstream.lost_after.filter(|_| !vm.spec.nics.is_empty())
    })
}
