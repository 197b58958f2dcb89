//! Reasons against the restart of a node: quorums, data and VMs that would suffer.

use trilith_lifecycle::versions::Daemon;
use trilith_types::names::NodeId;
use trilith_types::problem::{Problem, problem};
use trilith_types::version::Version;

use super::health::{Ceph, Database, Health, Patroni, Server};
use super::{Member, View};
use crate::vms::placement::rollout::Vms;

/// Problems with a coordinator's own parts of the services. Before an upgrade, the health check records the services
/// that the node is part of. A part that is missing at that moment, such as a Postgres that is rewound after a
/// switchover, would not be missed on the new release either.
fn own(view: &View, me: NodeId) -> Vec<Problem> {
    if !coordinates(view, me) {
        return Vec::new();
    }
    let Health {
        zookeeper,
        ceph,
        patroni,
        keepers: _,
        starting: _,
        watch: _,
        missing_features: _,
        vms: _,
    } = &view.health;
    let database = patroni.as_ref().and_then(|patroni| patroni.members.get(&me));
    let away = has_database(view, me) && matches!(database, None | Some(Database::Away));
    // If Ceph does not answer, nothing is known about the monitor.
    let out = ceph.as_ref().is_some_and(|ceph| !ceph.quorum.contains(&me));
    [
        (!zookeeper.contains_key(&me), "ZooKeeper", "the server on this node does not serve"),
        (out, "Ceph's monitors", "the monitor on this node is not in quorum"),
        (away, "Patroni", "Postgres on this node neither leads nor streams"),
    ]
    .into_iter()
    .filter(|(missing, ..)| *missing)
    .map(|(_, object, reason)| problem(object, reason.into()))
    .collect()
}

/// The smallest majority of `of` members.
fn majority(of: usize) -> usize {
    of / 2 + 1
}

/// All reasons against the restart of this node. Patroni's leader may restart if another member can replace it.
pub(super) fn against(view: &View, me: NodeId) -> Vec<Problem> {
    let mut reasons: Vec<Problem> = sound(view, me).into_iter().collect();
    reasons.extend(zookeeper(view, me));
    reasons.extend(ceph(view, me));
    reasons.extend(patroni(view, me));
    let name = |id| view.member(id).map_or_else(|| format!("node {id}"), |it| it.name.to_string());
    reasons.extend(view.health.keepers.against(me, name));
    reasons.extend(machines(view, me));
    reasons.extend(restarts(view));
    reasons.extend(unclear(view));
    reasons.extend(own(view, me));
    reasons
}

/// All reasons against the restart of Ceph's daemons of one kind on a node.
pub(super) fn against_daemon(view: &View, daemon: Daemon, node: NodeId) -> Vec<Problem> {
    let mut reasons = restarts(view);
    match (&view.health.ceph, daemon) {
        (None, _) => reasons.extend(ceph(view, node)),
        (Some(ceph), Daemon::Mon) => reasons.extend(monitors(view, ceph, node)),
        // No data depends on a manager. But the last one that has restarted may be unable to take over.
        (Some(ceph), Daemon::Mgr) => reasons.extend(manager(ceph)),
        // On a single node, the writes wait for the OSDs.
        (Some(ceph), Daemon::Osd) if view.is_alone() => reasons.extend(placement(ceph)),
        (Some(ceph), Daemon::Osd) => reasons.extend(placement(ceph).or_else(|| stop(ceph, node))),
    }
    reasons
}

/// The nodes that lack common CPU features with this release. It would take them from the other nodes too, so the operator
/// decides first. A rollout back to the former release does not wait.
pub(super) fn lost_features(view: &View, release: &Version) -> Vec<Problem> {
    let lacking = view.health.missing_features.iter().filter_map(|(id, features)| {
        let Member { name, report, .. } = view.member(*id)?;
        report.as_ref().filter(|report| report.running == *release)?;
        let reason = format!(
            "it lacks {} with this release: run `trilith node {name} accept-cpu`, or return to the former release",
            features.listed()
        );
        Some(problem(name.as_str(), reason))
    });
    lacking.collect()
}

/// The other coordinators.
fn others(view: &View, me: NodeId) -> impl Iterator<Item = (NodeId, &Member)> {
    let other = move |(id, member): &(&NodeId, &Member)| member.coordinator && **id != me;
    view.nodes.iter().filter(other).map(|(id, member)| (*id, member))
}

fn coordinators(view: &View) -> usize {
    view.nodes.values().filter(|member| member.coordinator).count()
}

fn coordinates(view: &View, me: NodeId) -> bool {
    view.member(me).is_some_and(|member| member.coordinator)
}

fn has_database(view: &View, id: NodeId) -> bool {
    view.member(id).is_some_and(Member::is_full_coordinator)
}

/// Whether there are other coordinators. A single coordinator restarts without regard for quorums, because none can
/// remain without it.
fn has_peers(view: &View, me: NodeId) -> bool {
    coordinates(view, me) && coordinators(view) > 1
}

/// A majority of the coordinators must answer and run a proven release while this one restarts.
fn sound(view: &View, me: NodeId) -> Option<Problem> {
    if !has_peers(view, me) {
        return None;
    }
    let sound = others(view, me).filter(|(_, member)| member.is_sound()).count();
    let (all, needed) = (coordinators(view), majority(coordinators(view)));
    let reason = format!(
        "without this node {sound} of {all} answer with a proven release, and {needed} are needed"
    );
    (sound < needed).then(|| problem("coordinators", reason))
}

/// Parts of services that restart now. Coordinators restart them one at a time by the restart lock, which does not know
/// of the rollout: together with the restart of a whole node, two parts would be away at once.
pub(super) fn restarts(view: &View) -> Vec<Problem> {
    let answers = view.nodes.values().filter(|member| member.silent.is_none());
    let each = |member: &Member| {
        let restarts = member.report.as_ref().map(|report| report.parts.restarts.clone());
        let name = member.name.clone();
        let reason = |(service, word)| problem(name.as_str(), format!("{word} {service}"));
        restarts.into_iter().flatten().map(reason).collect::<Vec<_>>()
    };
    answers.flat_map(each).collect()
}

/// Nodes that complete the move of a VM that a person has requested. The VM may arrive on the node that restarts. No
/// other move of this kind begins before the restart ([`crate::rollout::local::permitted`]).
pub(super) fn requested_moves(view: &View) -> Vec<Problem> {
    let answers = view.nodes.values().filter(|member| member.silent.is_none());
    let moves = |member: &&Member| member.report.as_ref().is_some_and(|report| report.moves);
    let reason = "completes the move of a VM that a person has requested";
    answers.filter(moves).map(|it| problem(it.name.as_str(), reason.into())).collect()
}

/// Services with a role that is unknown to their node's release: whether they are healthy cannot be decided.
fn unclear(view: &View) -> Vec<Problem> {
    let answers = view.nodes.values().filter(|member| member.silent.is_none());
    let each = |member: &Member| {
        let unclear = member.report.as_ref().map(|report| report.parts.unclear.clone());
        let name = member.name.clone();
        let reason = |(service, role)| {
            let reason =
                format!("its role in {service} is `{role}`, which its release does not know");
            problem(name.as_str(), reason)
        };
        unclear.into_iter().flatten().map(reason).collect::<Vec<_>>()
    };
    answers.flat_map(each).collect()
}

pub(super) fn zookeeper(view: &View, me: NodeId) -> Option<Problem> {
    let servers = &view.health.zookeeper;
    if !servers.values().any(|server| *server == Server::Leader) {
        return Some(problem("ZooKeeper", "no server reports that it leads".into()));
    }
    if !has_peers(view, me) {
        return None;
    }
    let synced = |(id, _): &(NodeId, &Member)| {
        matches!(servers.get(id), Some(Server::Leader | Server::Follower))
    };
    let there = others(view, me).filter(synced).count();
    let (all, needed) = (coordinators(view), majority(coordinators(view)));
    let missing: Vec<String> = others(view, me)
        .filter(|other| !synced(other))
        .map(|(id, member)| {
            let word = if servers.contains_key(&id) { "is behind" } else { "is away" };
            format!("{} {word}", member.name)
        })
        .collect();
    let reason = format!(
        "without this node {there} of {all} servers are up to date, and {needed} are needed: {}",
        missing.join(", ")
    );
    (there < needed).then(|| problem("ZooKeeper", reason))
}

fn ceph(view: &View, me: NodeId) -> Vec<Problem> {
    let Some(ceph) = &view.health.ceph else {
        return vec![problem("Ceph", "its monitors do not answer".into())];
    };
    let mut reasons: Vec<Problem> = monitors(view, ceph, me).into_iter().collect();
    if ceph.osds.get(&me).is_some_and(|count| *count > 0) {
        reasons.extend(placement(ceph));
        reasons.extend(stop(ceph, me).filter(|_| !view.is_alone() && !ceph.lacks_manager));
    }
    reasons
}

pub(super) fn monitors(view: &View, ceph: &Ceph, me: NodeId) -> Option<Problem> {
    if !has_peers(view, me) {
        return None;
    }
    let there = others(view, me).filter(|(id, _)| ceph.quorum.contains(id)).count();
    let (all, needed) = (coordinators(view), majority(coordinators(view)));
    let reason =
        format!("without this node {there} of {all} are in quorum, and {needed} are needed");
    (there < needed).then(|| problem("Ceph's monitors", reason))
}

fn manager(ceph: &Ceph) -> Option<Problem> {
    ceph.lacks_manager.then(|| problem("Ceph", "no manager is active".into()))
}

fn placement(ceph: &Ceph) -> Option<Problem> {
    let unclean = ceph.unclean.iter().filter(|(_, count)| **count > 0);
    let words: Vec<String> = unclean.map(|(state, count)| format!("{count} {state}")).collect();
    let reason = format!("placement groups are inactive or lack copies: {}", words.join(", "));
    manager(ceph).or_else(|| (!words.is_empty()).then(|| problem("Ceph", reason)))
}

pub(super) fn stop(ceph: &Ceph, me: NodeId) -> Option<Problem> {
    let reason = match ceph.stop.get(&me).map(String::as_str) {
        Some("") => return None,
        Some(why) => format!("its OSDs may not stop: {why}"),
        None => "whether its OSDs may stop is not known yet".to_owned(),
    };
    Some(problem("Ceph", reason))
}

fn patroni(view: &View, me: NodeId) -> Option<Problem> {
    if !has_peers(view, me) || !has_database(view, me) {
        return None;
    }
    let reason = match &view.health.patroni {
        None => "none of its members answers".to_owned(),
        Some(patroni) if patroni.paused => {
            "it is paused, so no replica would replace a lost leader".into()
        }
        Some(patroni) if leads(patroni, me) => successor(view, patroni, me).err()?,
        Some(patroni) if !patroni.members.values().any(|it| *it == Database::Leader) => {
            "it has no leader".into()
        }
        // With a witness there is no other replica, and the leader continues alone.
        Some(_) if others(view, me).any(|(_, it)| it.witness) => return None,
        // One of the remaining members must be able to replace the leader, and a commit needs a replica to wait for.
        Some(patroni) => {
            let others = patroni.members.iter().filter(|(id, _)| **id != me);
            let stays = others.into_iter().any(|(_, it)| streams(patroni, *it));
            if stays {
                return None;
            }
            "no other replica streams closely".into()
        }
    };
    Some(problem("Patroni", reason))
}

/// Whether this node is Patroni's leader.
pub(super) fn leads(patroni: &Patroni, me: NodeId) -> bool {
    patroni.members.get(&me) == Some(&Database::Leader)
}

/// Whether a member is a replica with a small enough lag.
fn streams(patroni: &Patroni, it: Database) -> bool {
    match it {
        Database::Synchronous => true,
        Database::Streams(behind) => behind <= patroni.max_lag,
        Database::Leader | Database::Away => false,
    }
}

/// The member that replaces the leader: a synchronous replica, or if commits do not wait for replicas, one with a small
/// lag. Members that already run the new release come first, so that the leadership moves only once.
///
/// # Errors
/// The reason why no member can replace the leader.
pub(super) fn successor(view: &View, patroni: &Patroni, me: NodeId) -> Result<NodeId, String> {
    let fits = |it: Database| match it {
        Database::Synchronous => true,
        _ if patroni.synchronous => false,
        it => streams(patroni, it),
    };
    let others = patroni.members.iter().filter(|(id, it)| **id != me && fits(**it));
    let sound = others.filter(|(id, _)| view.member(**id).is_some_and(Member::is_sound));
    let done = |id: NodeId| {
        let version = view.request.as_ref().map(|request| &request.version);
        version.is_some_and(|version| view.member(id).is_some_and(|member| member.has(version)))
    };
    let first = sound.map(|(id, _)| *id).min_by_key(|id| (!done(*id), *id));
    first.ok_or_else(|| {
        let what = if patroni.synchronous {
            "no synchronous replica"
        } else {
            "no replica with a small lag"
        };
        format!("this node is the leader, and there is {what} to replace it")
    })
}

fn machines(view: &View, me: NodeId) -> Option<Problem> {
    let reason = match view.health.vms.get(&me) {
        None => "libvirt does not answer".to_owned(),
        Some(Vms { running: 0, .. }) => return None,
        Some(Vms { stuck, .. }) if !stuck.is_empty() && !view.is_alone() => {
            let words = stuck.iter().map(|(name, why)| format!("{name} cannot move: {why}"));
            words.collect::<Vec<_>>().join(", ")
        }
        Some(_) => return None,
    };
    Some(problem("VMs", reason))
}

#[cfg(test)]
mod tests {
    use trilith_types::yaml;

    use super::*;

    #[test]
    fn old_states_of_the_data_permit_no_restart_even_of_a_single_node() {
        let me = NodeId::try_from(1_u16).unwrap();
        for lacks_manager in [false, true] {
            let view = format!(
                "nodes: {{1: {{name: n1, coordinator: true}}}}\n\
                 health: {{ceph: {{quorum: [1], osds: {{1: 1}}, stop: {{1: ''}}, lacks_manager: {lacks_manager}}}}}"
            );
            let view: View = yaml::from_str(&view).unwrap();
            let expected = Vec::from_iter(
                lacks_manager.then(|| problem("Ceph", "no manager is active".into())),
            );
            assert_eq!(ceph(&view, me), expected);
            assert_eq!(against_daemon(&view, Daemon::Mgr, me), expected);
            assert_eq!(against_daemon(&view, Daemon::Osd, me), expected);
        }
    }

    #[test]
    fn only_a_single_node_restarts_osds_that_the_data_needs() {
        let reasons = |others: &str| {
            let view = format!(
                "nodes: {{1: {{name: n1, coordinator: true}}{others}}}\n\
                 health: {{ceph: {{quorum: [1], osds: {{1: 1}}, stop: {{1: unsafe}}}}}}"
            );
            let view: View = yaml::from_str(&view).unwrap();
            against_daemon(&view, Daemon::Osd, NodeId::try_from(1_u16).unwrap()).len()
        };
        assert_eq!([reasons(""), reasons(", 2: {name: n2, coordinator: false}")], [0, 1]);
    }
}
