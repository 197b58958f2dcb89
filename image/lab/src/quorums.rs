//! Waits for a cluster's quorums. The state is read from the services themselves and from the agents that manage them.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use trilith_config::cluster_file::{NetworkName, Role};
use trilith_types::status::{NodeStatus, SubjectStatus};

use crate::lab::{Container, Lab};

pub mod ceph; // monitors, OSDs and the pool

/// The longest wait for a cluster to form or to recover before a test fails. Benchmarks check the actual times.
pub const PATIENCE: Duration = Duration::from_mins(3);

/// Patroni's configuration, which the agent renders. `patronictl` needs the file, and the node's administrator may read
/// it.
const PATRONI: &str = "/run/trilith/patroni/patroni.yml";

/// Switches nodes on.
pub fn start(lab: &Lab, names: &[&str]) -> Result<()> {
    names.iter().try_for_each(|name| lab.start(name))
}

/// The names of the coordinators.
pub fn coordinators(lab: &Lab) -> Result<Vec<&str>> {
    let mut names = Vec::new();
    for node in lab.nodes() {
        if node.config()?.role == Role::Coordinator {
            names.push(node.name());
        }
    }
    Ok(names)
}

/// The coordinators.
pub fn nodes(lab: &Lab) -> Result<Vec<Container<'_>>> {
    coordinators(lab)?.into_iter().map(|name| lab.node(name)).collect()
}

/// The node's address on the cluster network.
pub fn address(node: &Container<'_>) -> Result<IpAddr> {
    let network = node.config()?.network(NetworkName::Cluster).context("no network")?;
    Ok(network.addresses.first().context("no address")?.address.addr())
}

/// How long a cluster can take to form: all nodes start at once, and share the processors of this machine.
const FORMING: Duration = Duration::from_mins(15);

/// Waits until the nodes, which have just started, have formed a cluster. Reports each stage.
pub fn form(lab: &Lab, mut report: impl FnMut(&str) -> Result<()>) -> Result<()> {
    let all = coordinators(lab)?;
    within(FORMING, || zookeeper_serves(lab, &all)).context("ZooKeeper does not form")?;
    report("ZooKeeper has its quorum")?;
    within(FORMING, || ceph::monitors_serve(lab, &all)).context("Ceph does not form")?;
    report("Ceph's monitors have their quorum")?;
    within(FORMING, || all_formed(lab)).context("the cluster does not form")?;
    report("Ceph's OSDs, Postgres and routing are complete")
}

/// Repeats a check until it passes, or until `patience` is over.
pub fn within(patience: Duration, attempt: impl Fn() -> Result<()>) -> Result<()> {
    let begin = Instant::now();
    loop {
        match attempt() {
            Err(error) if begin.elapsed() > patience => return Err(error),
            // A check that fails at once would otherwise take a whole processor from the nodes.
            Err(_) => thread::sleep(Duration::from_millis(250)),
            Ok(()) => return Ok(()),
        }
    }
}

/// Waits until all parts of the cluster have formed: networks, ZooKeeper, Ceph, Patroni, routing.
pub fn all_formed(lab: &Lab) -> Result<()> {
    let all = coordinators(lab)?;
    databases_serve(lab, &all)?;
    // The agents are queried first, because each call of Ceph's own tool costs a second of CPU time.
    for node in lab.nodes().filter(|node| node.disks().next().is_some()) {
        ceph::osds_are_active(&node)?;
    }
    let osds = lab.nodes().map(|node| Ok(node.config()?.osds.len())).sum::<Result<_>>()?;
    ceph::storage_serves(lab, &all, osds)?;
    for node in lab.nodes() {
        node.until("all routing sessions are established", PATIENCE, || routes(&node, lab))?;
    }
    Ok(())
}

/// Waits until exactly these coordinators form the quorums.
pub fn formed(lab: &Lab, members: &[&str]) -> Result<()> {
    databases_serve(lab, members)?;
    ceph::storage_serves(lab, members, servers(lab, members).len())
}

/// These nodes without the witness.
pub fn servers<'a>(lab: &Lab, names: &[&'a str]) -> Vec<&'a str> {
    let nodes = || lab.cluster().config().nodes.values();
    let is_witness = |name: &str| nodes().any(|it| it.witness && it.name.as_str() == name);
    names.iter().copied().filter(|name| !is_witness(name)).collect()
}

fn databases_serve(lab: &Lab, members: &[&str]) -> Result<()> {
    zookeeper_serves(lab, members)?;
    let members = &servers(lab, members);
    // The agents are queried first, because each call of `patronictl` costs a second of CPU time.
    has_roles(lab, members, "patroni", "Postgres serves")?;
    let asked = lab.node(members.first().context("no member")?)?;
    asked.until("Patroni has a leader and replicas", PATIENCE, || {
        let in_step = usize::from(waits_for_a_replica(lab) && members.len() > 1);
        patroni(&asked, members, in_step)?;
        replicas_stream(lab, asked.name(), members.len() - 1)
    })
}

/// Checks that this number of replicas streams, according to Postgres itself. Patroni only reports what members last
/// wrote into ZooKeeper, and those entries stay until the sessions expire, even after a power cut of all nodes.
fn replicas_stream(lab: &Lab, asked: &str, wanted: usize) -> Result<()> {
    let question = "select count(*) filter (where state = 'streaming'), bool_or(sync_state = 'sync'), \
                    pg_is_in_recovery() from pg_stat_replication";
    let answer = sql(lab, asked, question)?;
    // `bool_or` of no rows is null.
    let sync = match wanted {
        0 => "",
        _ if waits_for_a_replica(lab) => "t",
        _ => "f",
    };
    ensure!(answer.trim() == format!("{wanted}|{sync}|f"), "the leader's replicas: {answer}");
    Ok(())
}

/// Whether a commit waits for a replica.
fn waits_for_a_replica(lab: &Lab) -> bool {
    lab.cluster().config().settings.postgres.patroni.synchronous
}

/// Waits until the ZooKeeper servers of these nodes are in a quorum.
pub fn zookeeper_serves(lab: &Lab, members: &[&str]) -> Result<()> {
    has_roles(lab, members, "zookeeper", "ZooKeeper serves")
}

/// Waits until the agents of these nodes report a role in a service.
fn has_roles(lab: &Lab, members: &[&str], service: &str, what: &str) -> Result<()> {
    for name in members {
        lab.node(name)?.wait_status(what, PATIENCE, |status| {
            subject(status, service).is_ok_and(|service| service.details.role.is_some())
        })?;
    }
    Ok(())
}

/// Checks that Patroni has one leader, this number of synchronous replicas, and all other replicas streaming.
fn patroni(node: &Container<'_>, members: &[&str], in_step: usize) -> Result<()> {
    let roles = database(node)?;
    let present: Vec<_> =
        roles.iter().filter(|(name, ..)| members.contains(&name.as_str())).collect();
    let count = |wanted: &str| present.iter().filter(|(_, role, _)| role == wanted).count();
    let streaming = present.iter().filter(|(.., state)| state == "streaming").count();
    ensure!(
        present.len() == members.len()
            && count("Leader") == 1
            && count("Sync Standby") == in_step
            && streaming + 1 == members.len(),
        "{roles:?}"
    );
    Ok(())
}

/// Name, role and state of each member, as reported by Patroni.
fn database(node: &Container<'_>) -> Result<Vec<(String, String, String)>> {
    let text = node.shell(&format!("timeout 20 patronictl -c {PATRONI} list --format json"))?;
    let members: Vec<Value> = serde_json::from_str(&text).with_context(|| text.clone())?;
    let word = |member: &Value, key: &str| member[key].as_str().unwrap_or_default().to_owned();
    Ok(members.iter().map(|m| (word(m, "Member"), word(m, "Role"), word(m, "State"))).collect())
}

/// The coordinator whose Postgres accepts writes, according to Patroni on the node `asked`.
pub fn database_leader<'a>(lab: &'a Lab, asked: &str) -> Result<Container<'a>> {
    let members = database(&lab.node(asked)?)?;
    let leader = members.into_iter().find(|(_, role, _)| role == "Leader").context("no leader")?;
    lab.node(&leader.0)
}

/// Runs SQL on the leader and returns what it prints.
pub fn sql(lab: &Lab, asked: &str, statement: &str) -> Result<String> {
    database_leader(lab, asked)?.shell(&format!(
        "runuser -u postgres -- psql --host=/run/patroni --no-psqlrc -v ON_ERROR_STOP=1 -Atqc \"{statement}\""
    ))
}

/// Checks that a coordinator has a BGP session with every other node, and any other node with every coordinator.
fn routes(node: &Container<'_>, lab: &Lab) -> Result<()> {
    let all = coordinators(lab)?;
    let wanted = if all.contains(&node.name()) { lab.names().len() - 1 } else { all.len() };
    let text = node.shell("vtysh -d bgpd -c 'show bgp summary established json'")?;
    let summary: Value = serde_json::from_str(&text).with_context(|| text.clone())?;
    // The summary is grouped by address family. A session appears in each family that it carries.
    let families = summary.as_object().into_iter().flat_map(serde_json::Map::values);
    let peers: BTreeSet<&String> =
        families.filter_map(|it| it["peers"].as_object()).flat_map(serde_json::Map::keys).collect();
    // The sessions of a ring have the names of links.
    let count = peers.iter().filter(|peer| peer.parse::<IpAddr>().is_ok()).count();
    ensure!(count == wanted, "{count} sessions of {wanted}");
    Ok(())
}

/// The coordinator whose ZooKeeper leads. Fails unless there is exactly one.
pub fn leader(lab: &Lab) -> Result<String> {
    let mut leaders = Vec::new();
    for name in coordinators(lab)? {
        let status = lab.node(name)?.status()?;
        if subject(&status, "zookeeper")?.details.leads() {
            leaders.push(name);
        }
    }
    ensure!(leaders.len() == 1, "leaders: {leaders:?}");
    Ok(leaders[0].to_owned())
}

/// The state of one subject in a node's status.
pub fn subject<'a>(status: &'a NodeStatus, name: &str) -> Result<&'a SubjectStatus> {
    status.subjects.get(name).with_context(|| format!("no subject {name}"))
}

/// A value in the answer of a node's ZooKeeper server to `srvr`. Fails outside of an ensemble.
pub fn zookeeper_report(node: &Container<'_>, name: &str) -> Result<String> {
    let answer = zookeeper_answer(node, "srvr")?;
    let value = answer.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    value
        .map(str::to_owned)
        .with_context(|| format!("ZooKeeper on {} answers {answer:?}", node.name()))
}

/// The answer of ZooKeeper on a node to a command of four letters.
pub fn zookeeper_answer(node: &Container<'_>, command: &str) -> Result<String> {
    let ask = format!("printf {command} | openssl s_client -quiet -cert node.pem -key node.key");
    node.shell(&format!("cd /run/trilith/controller; {ask} {}:2281 || true", address(node)?))
}
