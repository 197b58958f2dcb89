//! Pairs clusters, and removes peers.

use trilith_types::names::ClusterName;
use trilith_types::vms::UPSTREAM;

use crate::backups::changes::alive;
use crate::records::{Key, Refusal, Snapshot, Transaction};
use crate::replicas::peers::{Peer, PeerRules, address};
use crate::replicas::promotion::NO_NETWORK;
use crate::replicas::protocol::Greeting;
use crate::vms::api::Fault;
use crate::vms::changes::Cluster;

/// Maximum of addresses of a peer.
pub const ADDRESSES: usize = 16;

/// Finds a peer by its name.
pub fn find<'a>(records: &'a Snapshot, name: &str) -> Result<&'a Peer, Refusal> {
    Ok(&records.peers.get(name).ok_or_else(|| Refusal::missing("peer", name))?.value)
}

/// Whether this node works for a peer.
pub fn is_own(cluster: Cluster<'_>, name: &ClusterName) -> bool {
    find(cluster.records, name.as_str())
        .is_ok_and(|it| it.runner(&alive(cluster)) == Some(cluster.settings.node))
}

/// The record of a peer after a question of this node, which runs in `boot`. `problem`: why there was no answer.
///
/// A coordinator that is in [`Peer::boots`] adds the new boots of the others, so that rolling reboots are no outage. After an
/// outage none is in it, and a report from before has only a boot that never returns.
pub fn asked(cluster: Cluster<'_>, peer: &Peer, boot: &str, problem: Option<String>) -> Peer {
    let (own, mut next) = (cluster.settings.node, peer.clone());
    if problem.is_none() || peer.boots.contains(boot) {
        let others = cluster.settings.nodes.iter().filter(|(id, it)| it.coordinator && **id != own);
        let reports = others.filter_map(|(id, _)| cluster.records.nodes.get(id));
        let boots = reports.map(|it| it.boot.as_str()).chain([boot]);
        next.boots = boots.filter(|it| !it.is_empty()).map(str::to_owned).collect();
    }
    Peer { node: Some(own), problem, ..next }
}

/// Writes a peer, unless it is unchanged.
pub fn put(records: &Snapshot, peer: &Peer) -> Transaction {
    let is_new = records.peers.get(peer.name.as_str()).is_none_or(|it| it.value != *peer);
    if is_new { records.put(peer) } else { Transaction::default() }
}

/// The record that a new pairing changes.
pub fn unpaired(cluster: Cluster<'_>, name: &str, replace: bool) -> Result<Peer, Refusal> {
    let name = ClusterName::try_from(name.to_owned())?;
    match find(cluster.records, name.as_str()) {
        Ok(old) if old.key.is_some() && !replace => Err(Refusal::conflict(format!(
            "{name} is a peer already: add --replace to pair it again"
        ))),
        old => Ok(old.cloned().unwrap_or_else(|_| Peer::new(name))),
    }
}

/// Checks the addresses of an invitation.
pub fn addresses(given: &[String]) -> Result<Vec<String>, Refusal> {
    if !(1..=ADDRESSES).contains(&given.len()) {
        return Err(Refusal::Wrong(format!("an invitation has 1 to {ADDRESSES} addresses")));
    }
    given.iter().map(|it| address(it).map_err(Refusal::from)).collect()
}

/// The peer that has made an invitation with this key and these addresses.
pub fn joined(
    cluster: Cluster<'_>,
    name: &str,
    (key, given): (&str, &[String]),
    replace: bool,
) -> Result<Peer, Refusal> {
    let mut others = cluster.records.peers.iter().filter(|(other, _)| *other != name);
    if let Some((other, _)) = others.find(|(_, it)| it.value.key.as_deref() == Some(key)) {
        return Err(Refusal::conflict(format!("that cluster is the peer {other} already")));
    }
    let old = unpaired(cluster, name, replace)?;
    Ok(Peer {
        key: Some(key.into()),
        invitation: None,
        addresses: addresses(given)?,
        problem: None,
        ..old
    })
}

/// Finds the peer with a key or an invitation. The node with its waiting connection works for it.
pub fn admitted(
    cluster: Cluster<'_>,
    key: &str,
    greeting: &Greeting,
    now: u64,
) -> Result<Peer, Refusal> {
    let records = cluster.records;
    let mut all = records.peers.values().map(|it| &it.value);
    match (all.clone().find(|it| it.key.as_deref() == Some(key)), greeting) {
        _ if !records.alive.contains(&cluster.settings.node) => Err(Refusal::unavailable("its node is not ready")),
        (Some(peer), Greeting::Waits) => Ok(Peer { node: Some(cluster.settings.node), ..peer.clone() }),
        (Some(peer), _) => Ok(peer.clone()),
        (None, Greeting::Join(secret)) => all.find(|it| it.is_invited(secret, now))
            .map(|it| Peer { key: Some(key.into()), invitation: None, ..it.clone() })
            .ok_or_else(|| Refusal::conflict("the invitation is used, replaced or older than a day: run `trilith peer invite` again")),
        (None, _) => Err(Refusal::conflict("it does not know the key of this cluster: pair them again with `trilith peer invite`")),
    }
}

/// The networks in new rules for a peer that do not exist.
pub fn unknown_networks(records: &Snapshot, old: &Peer, rules: &PeerRules) -> Vec<Fault> {
    let exists = |it: &str| {
        [NO_NETWORK, UPSTREAM].contains(&it)
            || records.networks.networks.keys().any(|own| own.as_str() == it)
    };
    let unknown = rules
        .networks
        .iter()
        .filter(|(theirs, it)| !exists(it) && old.rules.networks.get(*theirs) != Some(it));
    unknown.map(|(_, it)| Fault::new("/networks", format!("there is no network {it:?}"))).collect()
}

/// Removes a peer that has no replicas.
pub fn remove(records: &Snapshot, name: &str) -> Result<Transaction, Refusal> {
    let peer = find(records, name)?;
    let replica = records.replicas.values().find(|it| it.value.peer.as_str() == name);
    match replica.map(|it| &it.value.terms.name) {
        Some(vm) => Err(Refusal::conflict(format!(
            "{vm} is replicated with {name}: run `trilith replica remove {vm}` first"
        ))),
        None => Ok(records.delete(&Key::of(peer))),
    }
}
