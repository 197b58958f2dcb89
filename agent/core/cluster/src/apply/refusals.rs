//! Changes of the cluster file that running nodes cannot carry out: they would lose a quorum or data.

use trilith_config::cluster_file::{Config, Node, Role};
use trilith_node::ceph::osds::Osds;
use trilith_types::names::NodeId;
use trilith_types::problem::{Problem, problem};
use trilith_types::status::NodeStatus;
use trilith_types::subject::Subject as _;

use super::coordinators::{idle, name};
use super::{Alive, Configuration, Difference, Stage};

/// Returns why the cluster file `after` must not replace `before` on running nodes; empty if it may.
pub fn refusals(before: &Config, after: &Config, alive: &Alive<'_>) -> Vec<Problem> {
    let mut refusals = Vec::new();
    if before.name != after.name {
        let reason = format!(
            "the nodes belong to the cluster {}: a cluster keeps its name, write `name: {}`",
            before.name, before.name
        );
        refusals.push(problem("cluster.name", reason));
    }
    if before.coordinators != after.coordinators {
        refusals.extend(coordinators(before, after, alive));
        refusals.extend(releases(before, after, alive));
        refusals.extend(networks(before, after));
    }
    refusals.extend(renamed(before, after));
    refusals.extend(other_witness(before, after));
    refusals.extend(moved_monitors(before, after));
    refusals.extend(removed(before, after, alive));
    refusals
}

/// Refuses a new password of BGP, given by its fingerprint, in several stages: the first node would lose its sessions.
///
/// A change that some `nodes` have already may continue, because there may be no cluster file without stages.
pub fn staged_bgp_password(
    nodes: &[&Configuration],
    fingerprint: &str,
    stages: &[Stage],
) -> Option<Problem> {
    let file = &nodes.first()?.cluster_file;
    let is_unchanged = |node: &&Configuration| {
        node.cluster_file == *file && node.bgp.as_deref() != Some(fingerprint)
    };
    let is_new = nodes.iter().any(|node| node.lacks_bgp(fingerprint));
    let reason = "all nodes need it at the same time, but the other changes go node by node: \
                  undo them in the cluster file, apply, and then make them again";
    (is_new && stages.len() > 1 && nodes.iter().all(is_unchanged))
        .then(|| problem("new password of BGP", reason.to_owned()))
}

/// Coordinators that prevent a change of their list. Those that join or stay must work, since all of them need the new
/// list. Those that leave may be lost while the others have a quorum.
fn coordinators(before: &Config, after: &Config, alive: &Alive<'_>) -> Vec<Problem> {
    let (old, new) = (&before.coordinators, &after.coordinators);
    let reasons = old.union(new).filter_map(|id| Some((id, obstacle(before, after, alive, *id)?)));
    let mut refusals: Vec<Problem> =
        reasons.map(|(id, reason)| problem(&name(before, after, *id), reason)).collect();
    let works =
        |id: &&NodeId| alive.get(id).is_some_and(|it| idle(it, before.is_witness(**id)).is_none());
    let (working, majority) = (old.iter().filter(works).count(), old.len() / 2 + 1);
    if working < majority {
        let reason = format!(
            "{working} of {} work, and {majority} are needed to change the list: start or repair \
             the others",
            old.len()
        );
        refusals.push(problem("coordinators", reason));
    }
    refusals
}

/// Why the list cannot change because of this coordinator; `None`: it does not prevent the change.
fn obstacle(before: &Config, after: &Config, alive: &Alive<'_>, id: NodeId) -> Option<String> {
    let [was_one, is_one] = [before, after].map(|config| config.coordinators.contains(&id));
    match alive.get(&id) {
        None if !was_one => Some(format!(
            "does not answer, and a node must run before it becomes a coordinator: write {}, \
             install the node, and then change the list",
            present(before)
        )),
        None if is_one => {
            let reason = "does not answer, and each coordinator that stays needs the new list: \
                          start it, or replace it as well";
            Some(reason.to_owned())
        }
        Some(status) if was_one && is_one => {
            let service = idle(status, before.is_witness(id))?;
            Some(format!("{service} does not work there: repair it before the list changes"))
        }
        Some(_) if was_one && after.node(id).is_none() => {
            let reason = "still runs as a coordinator: leave it in `nodes` until the list has \
                          changed, and remove it then";
            Some(reason.to_owned())
        }
        Some(_) | None => None,
    }
}

/// The present list, as it is written in the cluster file.
fn present(before: &Config) -> String {
    let ids: Vec<String> = before.coordinators.iter().map(ToString::to_string).collect();
    format!("`coordinators: [{}]`", ids.join(", "))
}

/// The list does not change while the coordinators run different releases, as in a rollout.
fn releases(before: &Config, after: &Config, alive: &Alive<'_>) -> Option<Problem> {
    let all = before.coordinators.union(&after.coordinators);
    let mixed = mixed(before, after, alive, all)?;
    Some(problem("coordinators", format!("{mixed}: upgrade the cluster before the list changes")))
}

/// Names two of these nodes that run different releases.
fn mixed<'a>(
    before: &Config,
    after: &Config,
    alive: &Alive<'_>,
    nodes: impl Iterator<Item = &'a NodeId>,
) -> Option<String> {
    let mut all = nodes.filter_map(|id| Some((*id, alive.get(id)?.version.as_str())));
    let (first, version) = all.next()?;
    let (other, its) = all.find(|(_, other)| *other != version)?;
    let [first, other] = [first, other].map(|id| name(before, after, id));
    Some(format!("{first} runs {version}, and {other} runs {its}"))
}

/// A changed network can require that all nodes change at the same time.
fn networks(before: &Config, after: &Config) -> Option<Problem> {
    let changes = |id: &&NodeId| {
        Difference::between(before, after, **id).is_some_and(|it| it.touches_network())
    };
    let id = after.nodes.keys().find(changes)?;
    let reason = format!(
        "links, addresses or routes of {} change as well: write {}, apply the other changes, and then \
         change the list",
        name(before, after, *id),
        present(before)
    );
    Some(problem("coordinators", reason))
}

/// Services know a coordinator by its name.
fn renamed<'a>(before: &'a Config, after: &'a Config) -> impl Iterator<Item = Problem> + 'a {
    let both = before.coordinator_nodes().filter_map(|old| Some((old, after.node(old.id)?)));
    both.filter(|(old, new)| old.name != new.name && new.role == Role::Coordinator).map(
        |(old, new)| {
            let reason = format!(
                "node {} is a coordinator, and its data belongs to the name {}: write this name again",
                old.id, old.name
            );
            problem(new.name.as_str(), reason)
        },
    )
}

/// A coordinator that becomes a witness would leave its database, OSDs and VMs behind.
fn other_witness<'a>(before: &'a Config, after: &'a Config) -> impl Iterator<Item = Problem> + 'a {
    before.full_coordinators().filter(|old| after.is_witness(old.id)).map(|old| {
        let reason = "a coordinator cannot become a witness: add the witness as a new node, and then \
                      write it into `coordinators` instead of this one";
        problem(old.name.as_str(), reason.to_owned())
    })
}

/// Ceph's monitors are known by their addresses.
fn moved_monitors<'a>(before: &'a Config, after: &'a Config) -> impl Iterator<Item = Problem> + 'a {
    let address = |config: &Config, node: &Node| {
        let network = node.network(config.settings.ceph.public_network)?;
        network.addresses.first().map(|address| address.address.addr())
    };
    let both = before.coordinator_nodes().filter_map(|old| Some((old, after.node(old.id)?)));
    both.filter(|(_, new)| new.role == Role::Coordinator).filter_map(move |(old, new)| {
        let (from, to) = (address(before, old)?, address(after, new)?);
        (from != to).then(|| {
            let reason = format!(
                "its Ceph monitor has the address {from}, which cannot become {to} while the cluster runs"
            );
            problem(new.name.as_str(), reason)
        })
    })
}

/// A node that still runs takes its data with it.
fn removed<'a>(
    before: &'a Config,
    after: &'a Config,
    alive: &'a Alive<'a>,
) -> impl Iterator<Item = Problem> + 'a {
    let gone = before.nodes.values().filter(|node| after.node(node.id).is_none());
    let has_data = |status: &&NodeStatus| {
        let retirement = status.values(Osds::NAME).and_then(|it| it.retirement.as_ref());
        !retirement.is_some_and(|it| it.is_complete)
    };
    let gone = gone.filter(move |node| alive.get(&node.id).is_some_and(has_data));
    gone.filter(|node| !node.osds.is_empty()).map(|node| {
        let name = &node.name;
        let reason = format!(
            "it still runs and has OSDs: put it back into the file, and run `trilith node {name} retire` first"
        );
        problem(name.as_str(), reason)
    })
}
