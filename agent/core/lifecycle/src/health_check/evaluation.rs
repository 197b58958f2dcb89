//! Compares the node's state before the upgrade with its state now and decides whether the new release is healthy.

use std::collections::BTreeSet;

use trilith_types::status::trial::Verdict;
use trilith_types::status::{FaultNames, NodeStatus, ServiceRole, State, words};

use super::{Before, Link, Now, Parts};

/// The unit whose failure is not worth a reboot: no other service needs it, and the status reports it.
const DISPENSABLE: &str = "trilith-snmp.service";

/// The number of OSDs, sessions or problems that are named. A coordinator has a session with every node, and the verdict
/// must fit into its entry in ZooKeeper.
const NAMED: usize = 3;

/// What is missing compared with the state before the upgrade.
#[derive(Default)]
struct Missing {
    /// Faults of this node alone. They always count, whatever happens to other nodes.
    own: Vec<String>,
    /// Missing parts that need other nodes.
    shared: Vec<String>,
}

/// Evaluates a boot on trial.
///
/// The result is *inconclusive* if the site may be at fault: no earlier peer answers, or no link has carrier, or
/// something is missing that needs other nodes and too few nodes are up for a quorum. Faults of this node alone always
/// count, and so does a missing peer that other services still reach.
pub fn evaluate(before: &Before, now: &Now) -> Verdict {
    let mut missing = Missing::default();
    if !now.booted {
        missing.own.push("boot: units of this boot have not started yet".into());
    }
    let Some(status) = &now.status else {
        let why = now.silent.as_deref().unwrap_or("not asked yet");
        missing.own.push(format!("agent: it does not answer: {why}"));
        return Verdict::Waiting { reasons: missing.own };
    };
    let is = Parts::of(status, &now.links);
    let was = &before.parts;
    host(was, &is, status, now, &mut missing);
    quorums(was, &is, status, &mut missing);
    let unplugged = unplugged(was, &is, now);
    if unplugged.is_none() {
        agents(was, &is, &mut missing);
    }
    if missing.own.is_empty()
        && let Some(reason) =
            unplugged.or_else(|| cut_off(was, &is)).or_else(|| too_few(was, &is, &missing))
    {
        return Verdict::Inconclusive { reason };
    }
    let reasons: Vec<String> = missing.own.into_iter().chain(missing.shared).collect();
    if reasons.is_empty() { Verdict::Proven } else { Verdict::Waiting { reasons } }
}

/// Checks what the node provides without other nodes.
fn host(was: &Parts, is: &Parts, status: &NodeStatus, now: &Now, missing: &mut Missing) {
    if let Some(name) = was.node.as_ref().filter(|_| is.node.is_none()) {
        missing.own.push(format!("node: it was {name} before and has no node bundle now"));
    }
    let network = subject(earlier(was, was.network.as_ref(), "network"), true, status, "network");
    // A removed cable changes the network, too: that may be a fault of the site.
    let lost = was.links.iter().any(|name| now.links.get(name) == Some(&Link::NoCarrier));
    if lost { &mut missing.shared } else { &mut missing.own }.extend(network);
    // A service may wait for other nodes before it runs.
    let services = earlier(was, was.services.as_ref(), "services");
    missing.shared.extend(subject(services, false, status, "services"));
    if was.libvirt && !is.libvirt {
        let state = state(status, "libvirt");
        missing.own.push(format!("libvirt: it answered before and does not now{state}"));
    } else if was.kvm && !is.kvm {
        let kvm = status.values("libvirt").and_then(|it| it.kvm.as_ref());
        let kvm = kvm.map_or_default(|kvm| format!(": it {}", words::kvm(kvm)));
        missing.own.push(format!("libvirt: KVM worked before and does not now{kvm}"));
    }
}

/// The faults that a subject had before the upgrade, if they were known. `settled`: its problems, if no step was left.
fn earlier(was: &Parts, settled: Option<&BTreeSet<String>>, name: &str) -> Option<FaultNames> {
    let settled = settled.cloned().map(|problems| FaultNames { problems, steps: BTreeSet::new() });
    settled.or_else(|| was.unfinished.get(name).cloned())
}

/// Checks a subject whose faults were known before: it must have no new problems, and no steps left except those that
/// failed before. `always`: check it even if they were unknown.
fn subject(was: Option<FaultNames>, always: bool, status: &NodeStatus, name: &str) -> Vec<String> {
    if was.is_none() && !always {
        return Vec::new();
    }
    let Some(subject) = status.subjects.get(name) else {
        return vec![format!("{name}: it is missing in the agent's status")];
    };
    let new = was.zip(subject.faults()).map(|(was, faults)| {
        // A fallback for problems that a step has hidden would refuse every release that repairs the step.
        let were_hidden = faults.has_repaired(&was);
        let new = faults.since(&was);
        let new = new.problems.iter().filter(|_| !were_hidden).chain(&new.steps);
        new.filter(|problem| problem.object != DISPENSABLE)
            .map(|problem| format!("{name}: {problem}; this problem did not exist before"))
            .collect::<Vec<_>>()
    });
    let unfinished = format!("{name}: it is not up yet{}", state(status, name));
    let is_provisional = subject.faults().is_some_and(|it| it.is_provisional);
    match (&subject.state, new) {
        (State::Converged | State::Degraded { .. }, new) => new.unwrap_or_default(),
        (State::Retry { .. }, Some(new)) if new.is_empty() && !is_provisional => new,
        (State::Retry { .. }, Some(new)) => {
            std::iter::once(unfinished).chain(new.into_iter().take(NAMED)).collect()
        }
        (State::Waiting { .. } | State::Running | State::Retry { .. }, _) => vec![unfinished],
    }
}

/// Checks quorums, OSDs and BGP sessions, which need other nodes.
fn quorums(was: &Parts, is: &Parts, status: &NodeStatus, missing: &mut Missing) {
    let lost = |was: &Option<ServiceRole>, is: &Option<ServiceRole>| was.is_some() && is.is_none();
    let mut say = |name: &str, what: &str| {
        missing.shared.push(format!("{name}: {what} before and is not now{}", state(status, name)));
    };
    if lost(&was.zookeeper, &is.zookeeper) {
        say("zookeeper", "this node's server was in the ensemble");
    }
    if lost(&was.ceph, &is.ceph) {
        say("ceph", "this node's monitor was in quorum");
    }
    if lost(&was.patroni, &is.patroni) {
        say("patroni", "this node's Postgres led or streamed");
    }
    let osds: Vec<_> = was.osds.difference(&is.osds).collect();
    for number in osds.iter().take(NAMED) {
        say("osds", &format!("OSD {number} was up"));
    }
    let sessions: Vec<_> =
        was.bgp.difference(&is.bgp).filter(|name| !excused(name, was, is, status)).collect();
    for name in sessions.iter().take(NAMED) {
        say("frr", &format!("the session with {name} was established"));
    }
    for (name, what, count) in [("osds", "OSDs", osds.len()), ("frr", "sessions", sessions.len())] {
        if count > NAMED {
            missing.shared.push(format!("{name}: {count} {what} are missing in all"));
        }
    }
}

/// Whether a BGP session may be missing: its peer is a node that is gone, or a router while a session with another
/// router is up.
fn excused(name: &String, was: &Parts, is: &Parts, status: &NodeStatus) -> bool {
    let node = |name: &String| was.peers.contains(name) || status.peers.contains_key(name);
    if node(name) {
        return was.peers.contains(name) && !is.peers.contains(name);
    }
    is.bgp.iter().any(|other| !node(other))
}

/// Reports that no other agent answers although other services reach their nodes.
fn agents(was: &Parts, is: &Parts, missing: &mut Missing) {
    if was.peers.is_empty() || !was.peers.is_disjoint(&is.peers) {
        return;
    }
    if let Some(service) = meets_others(was, is) {
        let peers = list(&was.peers);
        missing.own.push(format!(
            "agents: {peers} answered before and none does now, although {service} reaches other nodes"
        ));
    }
}

/// A service that reaches other nodes now.
fn meets_others(was: &Parts, is: &Parts) -> Option<&'static str> {
    let session = (!was.peers.is_disjoint(&is.bgp)).then_some("frr");
    in_quorum(is).or(session)
}

/// A service that is part of a quorum with other nodes.
fn in_quorum(is: &Parts) -> Option<&'static str> {
    let quorums = [
        ("zookeeper", &is.zookeeper, ServiceRole::Standalone),
        ("ceph", &is.ceph, ServiceRole::Leader),
        ("patroni", &is.patroni, ServiceRole::Leader),
    ];
    let quorum = quorums
        .into_iter()
        .find(|(_, role, alone)| role.as_ref().is_some_and(|role| role != alone));
    // OSDs that are up are connected to monitors: to those of other nodes, if this node has none.
    let osds = (is.ceph.is_none() && !is.osds.is_empty()).then_some("osds");
    quorum.map(|(name, ..)| name).or(osds)
}

/// The state of a subject in the agent's status, unless it has converged.
fn state(status: &NodeStatus, name: &str) -> String {
    match status.subjects.get(name).map(|subject| &subject.state) {
        None | Some(State::Converged | State::Running) => String::new(),
        Some(State::Degraded { problems }) if problems.len() > NAMED => {
            let first = State::Degraded { problems: problems[..NAMED].to_vec() };
            format!(" ({first}; and {} more)", problems.len() - NAMED)
        }
        Some(state) => format!(" ({state})"),
    }
}

/// Why the result is inconclusive if no link has carrier any more.
fn unplugged(was: &Parts, is: &Parts, now: &Now) -> Option<String> {
    let unplugged = |link: &Link| *link == Link::NoCarrier;
    let all = !was.links.is_empty() && is.links.is_empty() && now.links.values().any(unplugged);
    all.then(|| format!("no link has carrier; before, {} had", list(&was.links)))
}

/// Why the result is inconclusive if no other node answers any more.
fn cut_off(was: &Parts, is: &Parts) -> Option<String> {
    let all = !was.peers.is_empty() && was.peers.is_disjoint(&is.peers);
    all.then(|| format!("no other node answers; before, {} did", list(&was.peers)))
}

/// Why the result is inconclusive if too few nodes are up for a quorum: then shared services cannot come back, whatever
/// the release is like. A node counts as up if its agent answers or a BGP session with it is established. A node in a
/// quorum reaches enough others in any case, so a release that only breaks the connections between agents still fails.
fn too_few(was: &Parts, is: &Parts, missing: &Missing) -> Option<String> {
    let there: BTreeSet<String> = is.peers.union(&is.bgp).cloned().collect();
    let gone: BTreeSet<String> = was.peers.difference(&there).cloned().collect();
    let (all, here) = (was.peers.len() + 1, was.peers.len() + 1 - gone.len());
    let enough = here > all / 2 || in_quorum(is).is_some();
    (!enough && !missing.shared.is_empty()).then(|| {
        format!(
            "{here} of {all} nodes are up, too few for a quorum; {} answered before",
            list(&gone)
        )
    })
}

fn list(names: &BTreeSet<String>) -> String {
    names.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}
