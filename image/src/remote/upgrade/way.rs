//! The connection to the agents of the coordinators.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use trilith_core::cluster::rollout::View;
use trilith_core::config::cluster_file::Node;
use trilith_core::config::operators;
use trilith_core::config::secrets::Secret;
use trilith_core::node::render::rollout::settings::PATH;

use crate::cluster::Cluster;
use crate::exit::{self, Exit};
use crate::remote::node::agent::{Agent, Refusal};

/// Interval between two requests for the state of the rollout.
const PERIOD: Duration = Duration::from_secs(2);
/// Number of failed requests in a row before giving up. A single coordinator can take half an hour to restart.
const PATIENCE: u32 = 900;

/// The connection to a coordinator.
pub(super) struct Way<'a> {
    pub(super) cluster: &'a Cluster,
    operator: Secret,
    address: Option<IpAddr>,
    agent: Option<Agent>,
}

impl<'a> Way<'a> {
    /// `address` replaces those of the coordinators in the cluster file.
    pub(super) fn new(cluster: &'a Cluster, operator: Secret, address: Option<IpAddr>) -> Self {
        Self { cluster, operator, address, agent: None }
    }

    /// Does something with each coordinator, which gets its name. It fails only if it does for all of them.
    pub(super) fn tell_all(&self, tell: impl Fn(&str, &mut Agent) -> Result<()>) -> Result<()> {
        let (mut errors, mut has_worked) = (Vec::new(), false);
        for node in self.cluster.config.coordinator_nodes() {
            match self.reach(node).and_then(|mut agent| tell(node.name.as_str(), &mut agent)) {
                Ok(()) => has_worked = true,
                Err(error) => errors.push(format!("node {}: {error:#}", node.name)),
            }
            // The address is that of one coordinator.
            if has_worked && self.address.is_some() {
                return Ok(());
            }
        }
        ensure!(has_worked, "{}", errors.join("\n  "));
        for error in errors {
            exit::note(&format!("left out: {error}"));
        }
        Ok(())
    }

    /// Sends a request to one coordinator after the other until one answers, and to that one first the next time. An
    /// agent may be reachable although the program that controls rollouts on its node has no session yet.
    pub(super) fn ask<T>(&mut self, ask: impl Fn(&mut Agent) -> Result<T>) -> Result<T> {
        if let Some(agent) = &mut self.agent {
            match ask(agent) {
                Err(error) if passes_by(&error) => self.agent = None,
                answer => return answer,
            }
        }
        let try_one = |node: &Node| {
            let mut agent = self.reach(node)?;
            let answer = ask(&mut agent)?;
            Ok((agent, answer))
        };
        let nodes = self.cluster.config.coordinator_nodes();
        let (agent, answer) = first(nodes.map(|node| (node.name.to_string(), try_one(node))))?;
        self.agent = Some(agent);
        Ok(answer)
    }

    fn reach(&self, node: &Node) -> Result<Agent> {
        let host = format!("{}.{}", node.name, self.cluster.config.domain);
        let addresses = self.address.map_or_else(|| operators::addresses(node), |one| vec![one]);
        Agent::connect(&host, &addresses, &self.operator)
    }

    /// Passes the state of the cluster to `show` again and again, until that returns an exit code.
    pub(super) fn watch(
        &mut self,
        mut show: impl FnMut(&View) -> Result<Option<Exit>>,
    ) -> Result<Exit> {
        let mut failures = 0;
        loop {
            match self.view().map(|view| show(&view)) {
                Ok(Ok(Some(exit))) => return Ok(exit),
                Ok(Ok(None)) => failures = 0,
                Err(_) if failures < PATIENCE => failures += 1,
                Err(error) | Ok(Err(error)) => return Err(error),
            }
            // The nodes do not announce changes.
            std::thread::sleep(PERIOD);
        }
    }

    /// Returns the state of the cluster and of the rollout.
    pub(super) fn view(&mut self) -> Result<View> {
        serde_json::from_slice(&self.ask(|agent| agent.get(PATH))?)
            .context("cannot read the answer: use a `trilith` of the release that the nodes run")
    }
}

/// Whether another coordinator may answer: this one is not reachable, or cannot answer at the moment.
fn passes_by(error: &anyhow::Error) -> bool {
    error.downcast_ref::<Refusal>().is_none_or(Refusal::is_of_this_node)
}

/// Returns the first answer. If no coordinator can answer, the error has the reason of each.
fn first<T>(answers: impl Iterator<Item = (String, Result<T>)>) -> Result<T> {
    let mut errors = Vec::new();
    for (name, answer) in answers {
        match answer {
            Err(error) if passes_by(&error) => errors.push(format!("node {name}: {error:#}")),
            answer => return answer,
        }
    }
    if errors.is_empty() {
        bail!("the cluster file has no coordinators");
    }
    bail!("no coordinator can answer:\n  {}", errors.join("\n  "))
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;
    use hyper::StatusCode;

    use super::*;

    fn refused(code: StatusCode, why: &str) -> Result<u8> {
        Err(Refusal { code, why: why.into() }.into())
    }

    fn ask(answers: Vec<Result<u8>>) -> Result<u8, String> {
        let named = answers.into_iter().enumerate().map(|(n, it)| (format!("n{}", n + 1), it));
        first(named).map_err(|error| error.to_string())
    }

    #[test]
    fn another_coordinator_is_asked_when_one_cannot_answer() {
        let starting = || refused(StatusCode::SERVICE_UNAVAILABLE, "no session");
        assert_eq!(ask(vec![starting(), Err(anyhow!("no answer")), Ok(3)]), Ok(3));
        let all = ask(vec![starting(), Err(anyhow!("no answer"))]).unwrap_err();
        let expected = "no coordinator can answer:\n  node n1: the node refused the request (503 Service Unavailable): \
                        no session\n  node n2: no answer";
        assert_eq!(all, expected);
    }

    #[test]
    fn a_refusal_is_an_answer() {
        let refusal = ask(vec![refused(StatusCode::CONFLICT, "there is no rollout"), Ok(2)]);
        assert_eq!(
            refusal,
            Err("the node refused the request (409 Conflict): there is no rollout".into())
        );
    }
}
