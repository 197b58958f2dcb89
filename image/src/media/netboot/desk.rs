//! Decides which server gets which node bundle. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use trilith_config::cluster_file::{Config, Match, Node};
use trilith_lifecycle::netboot::{Asking, Report, fingerprint};
use trilith_node::identity::Machine;
use trilith_types::names::{NodeId, NodeName};

use super::Rule;

#[cfg(test)]
mod tests;

/// Maximum number of requests that are stored, so that a flood of requests cannot fill the memory.
const MOST: usize = 1000;

/// All requests for bundles, and the nodes of the cluster.
#[derive(Debug)]
pub(crate) struct Desk {
    nodes: Vec<Place>,
    rule: Rule,
    again: bool,
    /// The nodes that have confirmed their bundle, each with the fingerprint of the server's key.
    reported: BTreeMap<NodeId, String>,
    visits: Vec<Visit>,
}

/// A node of the cluster.
#[derive(Debug, Clone)]
struct Place {
    id: NodeId,
    name: NodeName,
    matches: Match,
    /// Whether this server sends the bundle of the node.
    served: bool,
}

/// A server that has requested a bundle. Servers are distinguished by their keys.
#[derive(Debug)]
pub(crate) struct Visit {
    /// The content of the request: the server's key and hardware.
    pub(crate) asking: Asking,
    /// The IP address of the server.
    pub(crate) from: IpAddr,
    /// The node whose `match` fits the server, or the reason why there is none.
    pub(crate) node: Result<(NodeId, NodeName), String>,
    /// The state of the request.
    pub(crate) stage: Stage,
}

/// The state of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The operator has not decided yet.
    Waiting,
    /// The server gets its bundle with its next request.
    Approved,
    /// The operator has refused the request.
    Refused,
    /// A bundle was sent to the server. The text is the proof with which the server confirms it.
    Given(String),
    /// The server has confirmed that it has its bundle.
    Reported,
    /// Another server has confirmed that it has the bundle of this node, so this one gets none.
    Late,
}

/// The answer to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Send the bundle of this node.
    Give(NodeId),
    /// Wait for the operator's decision.
    Wait,
    /// Refuse the request for this reason.
    No(String),
    /// The server matches no node or more than one, for this reason.
    Unknown(String),
}

impl Desk {
    /// Creates an empty list of requests for a cluster. Only the bundles of the nodes in `served` are sent.
    pub(crate) fn new(
        config: &Config,
        served: &BTreeSet<NodeId>,
        rule: Rule,
        again: bool,
        reported: BTreeMap<NodeId, String>,
    ) -> Self {
        let place = |node: &Node| Place {
            id: node.id,
            name: node.name.clone(),
            matches: node.matches.clone(),
            served: served.contains(&node.id),
        };
        let nodes = config.nodes.values().map(place).collect();
        Self { nodes, rule, again, reported, visits: Vec::new() }
    }

    /// Returns all requests, oldest first. The operator names a request by its number in this list, counted from 1.
    pub(crate) fn visits(&self) -> &[Visit] {
        &self.visits
    }

    /// Handles a request. Also returns whether the operator should be informed: the request is new, or the server
    /// matches a node only now, because one of its NICs was missing before.
    pub(crate) fn ask(&mut self, asking: Asking, from: IpAddr) -> (Verdict, bool) {
        let known = self.visits.iter().position(|visit| visit.asking.key == asking.key);
        let Some(number) = known else {
            if self.visits.len() >= MOST {
                return (
                    Verdict::No(
                        "the server has too many requests: restart `trilith netboot`".into(),
                    ),
                    false,
                );
            }
            let visit = self.visit(asking, from);
            let verdict = self.verdict(&visit);
            self.visits.push(visit);
            return (verdict, true);
        };
        let (before, now) = (&self.visits[number].node, self.visit(asking, from));
        let is_news = before.is_err() && *before != now.node;
        if before.is_err() {
            self.visits[number] = now;
        }
        (self.verdict(&self.visits[number]), is_news)
    }

    fn visit(&self, asking: Asking, from: IpAddr) -> Visit {
        let node = self.node(&asking);
        let auto = node.is_ok() && self.rule == Rule::Auto;
        let late = node.as_ref().is_ok_and(|(id, _)| self.is_given(*id));
        let stage = match (late, auto) {
            (true, _) => Stage::Late,
            (false, true) => Stage::Approved,
            (false, false) => Stage::Waiting,
        };
        Visit { asking, from, node, stage }
    }

    fn verdict(&self, visit: &Visit) -> Verdict {
        let (id, name) = match &visit.node {
            Ok(node) => node,
            Err(reason) => return Verdict::Unknown(reason.clone()),
        };
        if let Some(key) = self.reported.get(id).filter(|_| !self.again) {
            return Verdict::No(format!(
                "node {id} ({name}) already has its bundle, with the key {key}; `trilith netboot --again` sends it \
                 again"
            ));
        }
        match &visit.stage {
            Stage::Waiting => Verdict::Wait,
            Stage::Refused => Verdict::No("the operator refused the request".into()),
            Stage::Late => Verdict::No("another server has the bundle of this node".into()),
            Stage::Approved | Stage::Given(_) | Stage::Reported => Verdict::Give(*id),
        }
    }

    /// Whether a node has confirmed its bundle, which is then not sent again.
    fn is_given(&self, node: NodeId) -> bool {
        !self.again && self.reported.contains_key(&node)
    }

    /// Returns the node that a server matches, or the reason why there is none.
    fn node(&self, asking: &Asking) -> Result<(NodeId, NodeName), String> {
        let machine = Machine {
            macs: asking.macs.iter().copied().collect(),
            serial: asking.serial.as_deref().map(|serial| serial.trim().to_owned()),
            uuid: asking.uuid.as_deref().map(|uuid| uuid.trim().to_lowercase()),
            // The server sends only its TPM's public key, which proves nothing by itself.
            tpm: None,
        };
        let fits = |place: &&Place| machine.fits(&place.matches).is_some();
        let fitting: Vec<&Place> = self.nodes.iter().filter(fits).collect();
        match fitting[..] {
            [] => Err("no `match` in the cluster file recognises this server".into()),
            [Place { id, name, served: false, .. }] => {
                Err(format!("this is node {id} ({name}), which is not in the list of --nodes"))
            }
            [Place { id, name, .. }] => Ok((*id, name.clone())),
            _ => {
                let names: Vec<String> =
                    fitting.iter().map(|place| format!("{} ({})", place.id, place.name)).collect();
                Err(format!("more than one node matches this server: {}", names.join(", ")))
            }
        }
    }

    /// Records the operator's decision about request `number`, counted from 1. Returns the line to print.
    pub(crate) fn decide(&mut self, number: usize, yes: bool) -> String {
        let visit = number.checked_sub(1).and_then(|at| self.visits.get_mut(at));
        let Some(visit) = visit else { return format!("there is no request {number}") };
        match (&visit.node, &visit.stage) {
            (Err(reason), _) => format!("request {number} cannot be approved: {reason}"),
            (Ok((id, _)), Stage::Given(_) | Stage::Reported) => {
                format!("request {number} already has the bundle of node {id}")
            }
            (Ok((id, _)), Stage::Late) => {
                format!("request {number} cannot be approved: node {id} already has its bundle")
            }
            (Ok((id, name)), _) => {
                visit.stage = if yes { Stage::Approved } else { Stage::Refused };
                let word = if yes { "approved" } else { "refused" };
                format!("request {number} {word}: bundle of node {id} ({name})")
            }
        }
    }

    /// Records that a bundle with this proof was sent to the server with this key.
    pub(crate) fn gave(&mut self, key: &str, proof: String) {
        if let Some(visit) = self.visits.iter_mut().find(|visit| visit.asking.key == key) {
            visit.stage = Stage::Given(proof);
        }
    }

    /// Records that a server has its bundle. Returns the node and the fingerprint of the key.
    ///
    /// # Errors
    /// The proof is wrong, or there was no request with this key; another `trilith netboot` may have sent the bundle.
    pub(crate) fn report(&mut self, report: &Report) -> Result<(NodeId, String), String> {
        let visit = self.visits.iter_mut().find(|visit| visit.asking.key == report.key);
        let visit = visit.ok_or("there was no request with this key")?;
        let Ok((id, _)) = &visit.node else { return Err("the request belongs to no node".into()) };
        match &visit.stage {
            Stage::Given(proof) if *proof == report.proof => {}
            Stage::Reported => {}
            _ => return Err("the proof does not match the bundle that was sent".into()),
        }
        visit.stage = Stage::Reported;
        let print = fingerprint(&report.key);
        let id = *id;
        self.reported.insert(id, print.clone());
        self.close(id);
        Ok((id, print))
    }

    /// Refuses all other open requests for a node that has confirmed its bundle.
    fn close(&mut self, node: NodeId) {
        if !self.is_given(node) {
            return;
        }
        let open = |visit: &&mut Visit| {
            visit.node.as_ref().is_ok_and(|(id, _)| *id == node)
                && matches!(visit.stage, Stage::Waiting | Stage::Approved | Stage::Given(_))
        };
        self.visits.iter_mut().filter(open).for_each(|visit| visit.stage = Stage::Late);
    }
}
