//! Refuses to upgrade a cluster whose release is too old to run beside this one.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, anyhow};
use hyper::StatusCode;
use trilith_cluster::apply::Configuration;
use trilith_cluster::rollout::{View, oldest};
use trilith_protocol::configuration::PATH;
use trilith_types::names::NodeId;

use super::Way;
use crate::remote::node::agent::Refusal;

/// The most nodes that are asked for one version. Each node that this computer cannot reach costs a timeout.
const MOST_ASKED: usize = 3;

/// Fails if a node is too old, or if that is unknown. The API answers for nodes that are off.
pub(super) fn check(way: &Way<'_>, view: &View) -> Result<()> {
    let mut formats = BTreeMap::new();
    let mut reasons = Vec::new();
    for (version, mut nodes) in oldest::nodes_to_ask(view) {
        // This computer reaches at least one coordinator.
        nodes.sort_by_key(|id| !way.cluster.config.coordinators.contains(id));
        match first_format(way, &nodes) {
            Ok(format) => _ = formats.insert(version.clone(), format),
            Err(error) => reasons.push(format!("version {version}: {error:#}; ")),
        }
    }
    oldest::check(view, &formats)?;
    let unasked = oldest::unasked(view, &formats);
    if unasked.is_empty() {
        return Ok(());
    }
    // A coordinator that has just started answers before it has reported its version.
    let coordinators: Vec<NodeId> = way.cluster.config.coordinators.iter().copied().collect();
    match first_format(way, &coordinators) {
        Ok(format) if oldest::has_checked_all(format) => return Ok(()),
        // A read-only certificate cannot ask for the format, and cannot begin a rollout either.
        Err(error) if has_code(&error, StatusCode::FORBIDDEN) => return Ok(()),
        Ok(_) | Err(_) => {}
    }
    let about = way.about().with_context(|| {
        format!(
            "cannot check whether all nodes are new enough for a direct upgrade; switch on those \
             that are off, or make the API reachable: {}the API",
            reasons.concat()
        )
    })?;
    Ok(oldest::check_unasked(unasked, &about.can)?)
}

/// The newest record format that the first of these nodes to answer knows.
fn first_format(way: &Way<'_>, nodes: &[NodeId]) -> Result<u16> {
    let mut answer = Err(anyhow!("no node with this version answers"));
    for id in nodes.iter().take(MOST_ASKED) {
        answer = format_of(way, *id).with_context(|| format!("node {id}"));
        if answer.is_ok() {
            break;
        }
    }
    answer
}

fn format_of(way: &Way<'_>, id: NodeId) -> Result<u16> {
    let node = way.cluster.config.node(id).context("it is not in the cluster file")?;
    match way.reach(node)?.get(PATH) {
        Ok(answer) => Ok(serde_json::from_slice::<Configuration>(&answer)?.format),
        // Release 0.1 does not know this path.
        Err(error) if has_code(&error, StatusCode::NOT_FOUND) => Ok(0),
        Err(error) => Err(error),
    }
}

fn has_code(error: &anyhow::Error, code: StatusCode) -> bool {
    error.downcast_ref::<Refusal>().is_some_and(|refusal| refusal.code == code)
}
