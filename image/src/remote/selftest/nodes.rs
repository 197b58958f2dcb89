//! Lets the agents measure their nodes, one node after the other, so that the load stays small.

use anyhow::Result;
use hyper::StatusCode;
use serde::Serialize;
use serde::de::DeserializeOwned;
use trilith_core::cluster::selftest::probes::{HOST, Host, LINKS, Link, OSD, Writes, link_lines};
use trilith_core::cluster::selftest::{Check, Fault, Line, Outcome, Reason};
use trilith_core::config::cluster_file::Node;
use trilith_core::config::operators;

use super::is_interrupted;
use super::report::Report;
use crate::remote::api::Api;
use crate::remote::node::agent::{Agent, Refusal};

/// Sends a request to the agent of a node.
pub(super) fn ask<T: DeserializeOwned>(
    api: &Api,
    node: &Node,
    path: &str,
    what: &impl Serialize,
) -> Result<T> {
    let host = format!("{}.{}", node.name, api.config().domain);
    let mut agent = Agent::connect(&host, &operators::addresses(node), api.credential())?;
    Ok(serde_json::from_slice(&agent.say(path, what)?)?)
}

/// The status with which an agent has refused a request.
pub(super) fn status(error: &anyhow::Error) -> Option<StatusCode> {
    error.downcast_ref::<Refusal>().map(|refusal| refusal.code)
}

/// Tests all nodes. Returns the reason why the VM cannot run on them.
///
/// # Errors
/// The certificate is not that of an admin.
pub(super) fn test(api: &Api, report: &mut Report) -> Result<Option<Reason>> {
    let mut obstacle = None;
    for node in api.config().nodes.values() {
        report.step(&format!("{}: hardware, disks and links", node.name));
        let line = |outcome| Line::new(Check::Agent, outcome).on(node.id);
        if is_interrupted() {
            report.add(line(Outcome::NotTested(Reason::Interrupted)));
            continue;
        }
        match measure(api, node, report) {
            Ok(host) => obstacle = obstacle.or((!host.has_bios).then_some(Reason::NoBios)),
            Err(error) if status(&error) == Some(StatusCode::FORBIDDEN) => return Err(error),
            Err(error) if status(&error) == Some(StatusCode::NOT_FOUND) => {
                obstacle = Some(Reason::OldRelease);
                report.add(line(Outcome::NotTested(Reason::OldRelease)));
            }
            Err(error) => {
                report.explain(line(Outcome::Failed(Fault::Silent)), &format!("{error:#}"));
            }
        }
    }
    Ok(obstacle)
}

fn measure(api: &Api, node: &Node, report: &mut Report) -> Result<Host> {
    let host: Host = ask(api, node, HOST, &())?;
    for line in host.lines(node, api.config().coordinators.contains(&node.id)) {
        report.add(line);
    }
    match &host.var {
        Some(writes) => add_writes(report, node, writes, None),
        None => report.add(Line::new(Check::Var, Outcome::NotTested(Reason::InMemory)).on(node.id)),
    }
    if host.osds.is_empty() && !node.osds.is_empty() {
        report.add(Line::new(Check::Osd, Outcome::Failed(Fault::NoOsd)).on(node.id));
    }
    for number in host.osds.iter().take_while(|_| !is_interrupted()) {
        add_writes(report, node, &ask::<Writes>(api, node, OSD, number)?, Some(*number));
    }
    if !is_interrupted() {
        for line in link_lines(&ask::<Vec<Link>>(api, node, LINKS, &())?) {
            report.add(line.on(node.id));
        }
    }
    Ok(host)
}

fn add_writes(report: &mut Report, node: &Node, writes: &Writes, osd: Option<u32>) {
    report.explain(writes.line(osd).on(node.id), writes.error.as_deref().unwrap_or_default());
}
