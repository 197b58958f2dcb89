//! Lets the agents measure their nodes. In each group, one node follows the other, so that the load stays small.

use std::thread::{self, ScopedJoinHandle};

use anyhow::{Context as _, Result};
use hyper::StatusCode;
use serde::Serialize;
use serde::de::DeserializeOwned;
use trilith_cluster::selftest::probes::{HOST, Host, LINKS, Link, OSD, Writes, link_lines};
use trilith_cluster::selftest::{Check, Fault, Line, Outcome, Reason};
use trilith_config::cluster_file::{Config, Node};
use trilith_config::operators;
use trilith_config::secrets::Secret;
use trilith_types::names::NodeId;

use super::is_interrupted;
use super::report::Report;
use crate::remote::api::Api;
use crate::remote::node::agent::{Agent, Refusal};

/// The number of nodes in a group. All groups are measured at once, so a large cluster takes no longer.
const GROUP: usize = 8;

/// The cluster file and the operator certificate.
pub(super) type Access<'a> = (&'a Config, &'a Secret);

/// The results of a node.
struct Findings {
    node: NodeId,
    /// Its lines, each with a message.
    lines: Vec<(Line, String)>,
    /// Why the VM cannot run on it.
    obstacle: Option<Reason>,
}

impl Findings {
    fn add(&mut self, lines: impl IntoIterator<Item = Line>) {
        self.lines.extend(lines.into_iter().map(|line| (line, String::new())));
    }

    fn add_writes(&mut self, writes: Writes, osd: Option<u32>) {
        let line = writes.line(osd);
        self.lines.push((line, writes.error.unwrap_or_default()));
    }
}

/// Sends a request to the agent of a node.
pub(super) fn ask<T: DeserializeOwned>(
    (config, credential): Access<'_>,
    node: &Node,
    path: &str,
    what: &impl Serialize,
) -> Result<T> {
    let host = format!("{}.{}", node.name, config.domain);
    let mut agent = Agent::connect(&host, &operators::addresses(node), credential)?;
    Ok(serde_json::from_slice(&agent.say(path, what)?)?)
}

/// The status with which an agent has refused a request.
fn status(error: &anyhow::Error) -> Option<StatusCode> {
    error.downcast_ref::<Refusal>().map(|refusal| refusal.code)
}

/// Tests all nodes. Returns the reason why the VM cannot run on them.
///
/// # Errors
/// The certificate is not that of an admin.
pub(super) fn test(api: &Api, report: &mut Report) -> Result<Option<Reason>> {
    let (access, shared) = ((api.config()?, api.credential()), &*report);
    let nodes: Vec<&Node> = api.config()?.nodes.values().collect();
    let groups: Vec<_> = thread::scope(|scope| {
        let groups = nodes.chunks(GROUP);
        let threads: Vec<_> =
            groups.map(|it| scope.spawn(move || each(access, it, shared))).collect();
        threads.into_iter().map(ScopedJoinHandle::join).collect()
    });
    let mut obstacle = None;
    for group in groups {
        for found in group.ok().context("the test of some nodes has ended with a panic")?? {
            obstacle = obstacle.or(found.obstacle);
            for (line, detail) in found.lines {
                report.explain(line.on(found.node), &detail);
            }
        }
    }
    Ok(obstacle)
}

fn each(access: Access<'_>, nodes: &[&Node], report: &Report) -> Result<Vec<Findings>> {
    nodes.iter().map(|node| one(access, node, report)).collect()
}

fn one(access: Access<'_>, node: &Node, report: &Report) -> Result<Findings> {
    report.step(&format!("{}: hardware, disks and links", node.name));
    let mut found = Findings { node: node.id, lines: Vec::new(), obstacle: None };
    let measured = if is_interrupted() { Ok(()) } else { measure(access, node, &mut found) };
    let (outcome, detail) = match measured {
        Ok(()) if is_interrupted() => (Outcome::NotTested(Reason::Interrupted), String::new()),
        Ok(()) => return Ok(found),
        Err(error) if status(&error) == Some(StatusCode::FORBIDDEN) => return Err(error),
        Err(error) => (Outcome::Failed(Fault::Silent), format!("{error:#}")),
    };
    found.lines.push((Line::new(Check::Agent, outcome), detail));
    Ok(found)
}

fn measure(access: Access<'_>, node: &Node, found: &mut Findings) -> Result<()> {
    let (config, _) = access;
    let host: Host = ask(access, node, HOST, &())?;
    found.obstacle = (!host.has_bios).then_some(Reason::NoBios);
    let needs_servers = config.coordinators.contains(&node.id) && !config.time_servers.is_empty();
    found.add(host.lines(node, needs_servers));
    match host.var.clone() {
        Some(writes) => found.add_writes(writes, None),
        None => found.add([Line::new(Check::Var, Outcome::NotTested(Reason::InMemory))]),
    }
    found.add(host.absent_osds(node));
    for number in host.osds.iter().take_while(|_| !is_interrupted()) {
        found.add_writes(ask(access, node, OSD, number)?, Some(*number));
    }
    if !is_interrupted() {
        found.add(link_lines(&ask::<Vec<Link>>(access, node, LINKS, &())?));
    }
    Ok(())
}
