//! Connections to the nodes, for `trilith apply`. Each request uses a new connection: it shows that the node can be
//! reached with its present network.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use hyper::StatusCode;
use serde::de::DeserializeOwned;
use trilith_cluster::apply::Configuration;
use trilith_cluster::rollout::oldest::{self, TooOld};
use trilith_config::cluster_file::{Config, Node, load_bundled};
use trilith_config::operators;
use trilith_config::secrets::Secret;
use trilith_node::diagnosis::STATUS;
use trilith_protocol::configuration::PATH;
use trilith_types::names::NodeId;
use trilith_types::status::{NodeStatus, SubjectStatus};

use crate::remote::node::agent::{Agent, Refusal};

/// The largest number of nodes that are asked at the same time.
const AT_ONCE: usize = 32;

/// How often a node with provisional faults is asked again, and the pause before that.
const REPEATS: u32 = 10;
const PAUSE: Duration = Duration::from_millis(500);

/// How to reach a node: by the name in its certificate, and by its addresses before and after the change.
#[derive(Debug, Clone)]
pub(super) struct Way {
    hosts: Vec<String>,
    addresses: Vec<IpAddr>,
}

/// The answer of a node.
pub(super) enum Answer {
    /// The node answers.
    Present(Box<Present>),
    /// The node does not answer, for this reason.
    Away(String),
}

/// A node that answers.
pub(super) struct Present {
    /// Its configuration.
    pub(super) configuration: Configuration,
    /// Its cluster file.
    pub(super) config: Arc<Config>,
    /// Its status before the change.
    pub(super) status: NodeStatus,
}

impl Way {
    /// The way to a node of this cluster file.
    pub(super) fn to(node: &Node, config: &Config) -> Self {
        let host = format!("{}.{}", node.name, config.domain);
        Self { hosts: vec![host], addresses: operators::addresses(node) }
    }

    /// Adds addresses that the node may still have.
    pub(super) fn with(mut self, addresses: Vec<IpAddr>) -> Self {
        let more = addresses.into_iter().filter(|ip| !self.addresses.contains(ip));
        self.addresses.extend(more.collect::<Vec<_>>());
        self
    }

    /// Adds the way to the same node according to another cluster file.
    pub(super) fn or(mut self, other: Self) -> Self {
        let hosts = other.hosts.into_iter().filter(|host| !self.hosts.contains(host));
        self.hosts.extend(hosts.collect::<Vec<_>>());
        self.with(other.addresses)
    }

    /// Connects and sends one request.
    pub(super) fn ask<T>(
        &self,
        operator: &Secret,
        ask: impl Fn(&mut Agent) -> Result<T>,
    ) -> Result<T> {
        let mut first = None;
        for host in &self.hosts {
            match Agent::connect(host, &self.addresses, operator) {
                Ok(mut agent) => return ask(&mut agent),
                Err(error) => first = first.or(Some(error)),
            }
        }
        Err(first.context("the cluster file has no address for it")?)
    }

    /// Sends a GET request and reads its answer.
    pub(super) fn get<T: DeserializeOwned>(&self, operator: &Secret, path: &str) -> Result<T> {
        let answer = self.ask(operator, |agent| agent.get(path))?;
        serde_json::from_slice(&answer).with_context(|| format!("cannot read the answer to {path}"))
    }

    /// Reads the configuration and the status of the node.
    fn look(&self, operator: &Secret, files: &Files) -> Result<Present> {
        let configuration: Configuration = match self.get(operator, PATH) {
            Err(error) if is_unknown(&error) => {
                return Err(error.context(
                    "its release cannot get a configuration over the network yet: upgrade the cluster first",
                ));
            }
            answer => answer?,
        };
        let config = files.load(&configuration.cluster_file);
        let config =
            config.context("its cluster file is from a newer release: use that `trilith`")?;
        let status = with_all_faults(PAUSE, || self.get(operator, STATUS))?;
        Ok(Present { configuration, config, status })
    }
}

/// Reads a status again while its faults are provisional. Those that it lacks would later count against the change.
fn with_all_faults(
    pause: Duration,
    mut read: impl FnMut() -> Result<NodeStatus>,
) -> Result<NodeStatus> {
    for _ in 0..REPEATS {
        let status = read()?;
        if !status.subjects.values().filter_map(SubjectStatus::faults).any(|it| it.is_provisional) {
            return Ok(status);
        }
        // This request only reads the present status, and cannot wait for the next observation.
        thread::sleep(pause);
    }
    read()
}

/// The cluster files of the nodes, by their text. Each is parsed and kept once, because each has all nodes.
#[derive(Default)]
struct Files(Mutex<BTreeMap<String, Option<Arc<Config>>>>);

impl Files {
    fn load(&self, text: &str) -> Option<Arc<Config>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.entry(text.to_owned()).or_insert_with(|| load_bundled(text).ok().map(Arc::new)).clone()
    }
}

/// Whether the agent does not have the requested path.
fn is_unknown(error: &anyhow::Error) -> bool {
    error.downcast_ref::<Refusal>().is_some_and(|it| it.code == StatusCode::NOT_FOUND)
}

/// Asks all nodes at the same time.
pub(super) fn look(ways: &BTreeMap<NodeId, Way>, operator: &Secret) -> BTreeMap<NodeId, Answer> {
    let files = Files::default();
    each(ways.iter().map(|(id, way)| (*id, way)), |way| match way.look(operator, &files) {
        Ok(present) => Answer::Present(Box::new(present)),
        Err(error) => Answer::Away(format!("{error:#}")),
    })
}

/// Refuses the nodes whose release is too old for this tool.
pub(super) fn check_releases(present: &BTreeMap<NodeId, Box<Present>>) -> Result<(), TooOld> {
    oldest::check_nodes(
        present.iter().filter_map(|(id, node)| {
            Some((&node.config.node(*id)?.name, node.configuration.format))
        }),
    )
}

/// Does something for several nodes at the same time, and returns the results.
pub(super) fn each<T: Send, R: Send>(
    nodes: impl Iterator<Item = (NodeId, T)>,
    work: impl Fn(T) -> R + Sync,
) -> BTreeMap<NodeId, R> {
    let waiting = Mutex::new(nodes.collect::<Vec<_>>());
    let done = Mutex::new(BTreeMap::new());
    // A poisoned lock means that a thread has panicked, which ends the scope with the same panic.
    let next = || waiting.lock().ok()?.pop();
    let workers = waiting.lock().map_or(0, |all| all.len().min(AT_ONCE));
    let store = |id, result| done.lock().map(|mut done| done.insert(id, result)).is_ok();
    let run = || while next().is_some_and(|(id, item)| store(id, work(item))) {};
    thread::scope(|scope| (0..workers).for_each(|_| drop(scope.spawn(run))));
    done.into_inner().unwrap_or_default()
}

/// Like [`each`], with the nodes whose earlier work has succeeded. The others keep their errors.
pub(super) fn then<T: Send, R: Send>(
    earlier: BTreeMap<NodeId, Result<T>>,
    work: impl Fn(NodeId, T) -> Result<R> + Sync,
) -> BTreeMap<NodeId, Result<R>> {
    each(earlier.into_iter().map(|(id, result)| (id, (id, result))), |(id, result)| {
        work(id, result?)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use trilith_config::cluster_file::load;
    use trilith_types::status::{Faults, State};

    use super::*;

    const LAB: &str = include_str!("../../../../tests/clusters/valid/lab.yaml");

    /// A node that reports this record format, or none as in release 0.2.
    fn node(id: u16, format: Option<u16>) -> (NodeId, Box<Present>) {
        let mut answer = json!({"node": id, "edition": "1", "cluster_file": LAB, "secrets": ""});
        if let Some(format) = format {
            answer["format"] = json!(format);
        }
        let present = Present {
            configuration: serde_json::from_value(answer).unwrap(),
            config: Arc::new(load(LAB).unwrap()),
            status: NodeStatus::new("1".into()),
        };
        (NodeId::try_from(id).unwrap(), Box::new(present))
    }

    #[test]
    fn nodes_older_than_release_0_3_are_refused_by_name() {
        let mut present = BTreeMap::from([node(1, Some(13))]);
        assert_eq!(check_releases(&present), Ok(()));
        present.extend([node(2, None), node(4, Some(12))]);
        let refusal = check_releases(&present).unwrap_err().to_string();
        assert!(
            refusal.starts_with("the release on n2, n4 is older than Trilith 0.3"),
            "{refusal}"
        );
    }

    #[test]
    fn provisional_faults_are_read_again_but_not_for_ever() {
        let reads = |provisional: u32| {
            let mut count = 0;
            let read = || {
                count += 1;
                let faults = Faults { is_provisional: count <= provisional, ..Faults::default() };
                let subject = SubjectStatus {
                    state: State::Retry { error: "refused".into(), at: 0 },
                    last_faults: Some(faults),
                    ..SubjectStatus::waiting("", 0)
                };
                let mut status = NodeStatus::new("1".into());
                status.subjects.insert("osds".into(), subject);
                Ok(status)
            };
            with_all_faults(Duration::ZERO, read).unwrap();
            count
        };
        assert_eq!([0, 2, u32::MAX].map(reads), [1, 3, REPEATS + 1]);
    }

    #[test]
    fn each_node_gets_its_own_result() {
        let id = |number: u16| NodeId::try_from(number).unwrap();
        let squares = each((1..=100).map(|n| (id(n), u32::from(n))), |n| n * n);
        assert_eq!(squares.len(), 100);
        assert_eq!((squares[&id(7)], squares[&id(100)]), (49, 10_000));
    }
}
