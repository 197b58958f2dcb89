//! Other nodes of the cluster as sources of a release, before its actual source is used.
//!
//! A node that has a release in a slot serves ranges of it to the others. Every range is checked block by block against
//! the release's own hash tree before it is written, so the other nodes need not be trusted. The plan spreads the load,
//! and skips nodes that do not serve what they have. Ranges that no node has come from the source.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use trilith_types::names::{BadValue, NodeId, NodeName, RootHash};
use trilith_types::problem::problem;
use trilith_types::status::update::Fetching;
use trilith_types::subject::{Plan, Subject};

#[cfg(test)]
mod tests;

/// API path for the releases that a node has ([`Shared`], JSON). Below it, `/ROOT HASH/PART` serves ranges of one.
pub const RELEASES: &str = "/v1/releases";
/// Path on the agent's local socket for the nodes to ask ([`Nodes`], JSON). Below it, `/ID` passes a request to that
/// node's agent.
pub const NODES: &str = "/v1/nodes";
/// Socket of the local program that reads the slots of the node.
pub const SOCKET: &str = "/run/trilith-share.sock";
/// Maximum size of a range, in bytes.
pub const LONGEST: u64 = 4 << 20;
/// Number of present blocks that a range may include between missing ones. Between two releases that were measured,
/// with 26 MiB missing, that halves the requests, each with its own handshake, for half as many bytes again.
const GAP: u64 = 16;

/// Number of nodes that are asked which releases they have.
const NEAR: usize = 12;
/// Number of nodes that serve ranges at the same time.
const AT_A_TIME: usize = 4;
/// Number of failures in a row after which a node is skipped.
const FAILURES: u32 = 2;
/// Number of reports in a row without progress after which a node's own download counts as stalled.
const STILL: u32 = 90;

/// A part of a release that is in a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Held {
    /// The root.
    Root,
    /// Hash tree.
    Tree,
}

/// The releases that a node has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Shared {
    /// Root hashes of the complete releases in its slots.
    pub roots: Vec<RootHash>,
    /// The download in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fetching: Option<Fetching>,
}

/// The nodes of the cluster, as seen from one of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nodes {
    /// The ID of that node.
    pub me: NodeId,
    /// All others.
    pub others: Vec<Node>,
}

/// Another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// ID.
    pub id: NodeId,
    /// Name.
    pub name: NodeName,
}

/// A range of a part, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Run {
    /// Offset of the range.
    pub from: u64,
    /// Size of the range.
    pub size: u64,
}

/// The subject that downloads a release from other nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Peers;

/// The ranges that a node needs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Want {
    /// The ID of the node that needs them.
    pub me: NodeId,
    /// Root hash of the release.
    pub root: RootHash,
    /// The missing ranges that were not requested yet.
    pub runs: Vec<Run>,
}

/// Another node, with the results of earlier requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Neighbour {
    /// ID.
    pub id: NodeId,
    /// Name.
    pub name: NodeName,
    /// The releases that it reports.
    #[serde(default)]
    pub shared: Shared,
    /// Number of failed requests in a row.
    #[serde(default)]
    pub failed: u32,
    /// Whether it sent data that does not match the release.
    #[serde(default)]
    pub wrong: bool,
    /// Whether a request to it is in progress.
    #[serde(default)]
    pub asked: bool,
    /// Number of reports in a row without progress of its own download.
    #[serde(default)]
    pub still: u32,
}

/// The next request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Request a range from a node.
    Ask(NodeId, Run),
    /// Wait for a node that is downloading the release and can serve it afterwards. So one download from the source
    /// serves all nodes.
    Await(NodeId),
    /// Download the rest from the source.
    Leave,
}

impl Subject for Peers {
    const NAME: &'static str = "peers";
    type Desired = Want;
    type Observed = Vec<Neighbour>;
    type Step = Step;

    /// A plan without steps: no range is missing, or all nodes with the release are busy.
    fn plan(want: &Want, neighbours: &Vec<Neighbour>) -> Plan<Step> {
        let left_alone = neighbours.iter().filter_map(|it| Some((it, it.left_alone()?)));
        let problems =
            left_alone.map(|(it, why)| problem(it.name.as_str(), why.to_owned())).collect();
        let steps = if want.runs.is_empty() { Vec::new() } else { want.steps(neighbours) };
        Plan { steps, problems }
    }
}

impl Want {
    fn steps(&self, neighbours: &[Neighbour]) -> Vec<Step> {
        let usable = || neighbours.iter().filter(|it| it.left_alone().is_none());
        let givers: Vec<_> = usable().filter(|it| it.shared.roots.contains(&self.root)).collect();
        if givers.is_empty() {
            // A node waits only for those with smaller IDs, so that at least one uses the source.
            let fetching = usable().filter(|it| it.id < self.me && it.fetches(&self.root));
            return vec![fetching.map(|it| it.id).min().map_or(Step::Leave, Step::Await)];
        }
        let busy = givers.iter().filter(|it| it.asked).count();
        let mut idle: Vec<_> = givers.into_iter().filter(|it| !it.asked).collect();
        // Each node begins with the IDs after its own, so that not all begin with the same node.
        idle.sort_by_key(|it| (it.failed, distance(self.me, it.id)));
        let idle = idle.into_iter().take(AT_A_TIME.saturating_sub(busy));
        idle.zip(&self.runs).map(|(it, run)| Step::Ask(it.id, *run)).collect()
    }
}

impl Neighbour {
    /// A node that has received no request yet.
    pub fn new(node: Node, shared: Shared) -> Self {
        let Node { id, name } = node;
        Self { id, name, shared, failed: 0, wrong: false, asked: false, still: 0 }
    }

    /// Stores a new report of the node, and counts reports without progress.
    pub fn says(&mut self, shared: Shared) {
        let still = self.shared.fetching.is_some() && self.shared.fetching == shared.fetching;
        self.still = if still { self.still + 1 } else { 0 };
        self.shared = shared;
    }

    /// Why the node is skipped; `None`: it is not.
    fn left_alone(&self) -> Option<&'static str> {
        if self.wrong {
            return Some("sent data that does not match the release: it is not asked any more");
        }
        (self.failed >= FAILURES)
            .then_some("does not send the release that it has: it is not asked any more")
    }

    fn fetches(&self, root: &RootHash) -> bool {
        self.still < STILL && self.shared.fetching.as_ref().is_some_and(|it| it.root == *root)
    }
}

/// Distance from one node to another, around the ring of IDs.
fn distance(from: NodeId, to: NodeId) -> u16 {
    u16::from(to).wrapping_sub(from.into())
}

/// The nodes that are asked for their releases: all of them in a small cluster, else the nearest and some at growing
/// distances. So a release reaches all nodes in a few steps, and no node is asked by all others.
pub fn near(nodes: &Nodes) -> Vec<Node> {
    let mut others = nodes.others.clone();
    others.sort_by_key(|it| distance(nodes.me, it.id));
    if others.len() <= NEAR {
        return others;
    }
    let far = std::iter::successors(Some(NEAR / 2), |at| Some(at * 2));
    let places: Vec<usize> = (0..NEAR / 2).chain(far.take(NEAR / 2)).collect();
    let chosen = others.into_iter().enumerate().filter(|(at, _)| places.contains(at));
    chosen.map(|(_, node)| node).collect()
}

/// Time limit for a range from a node that has failed this often: a busy node gets more time, up to a limit.
pub fn patience(failed: u32) -> Duration {
    Duration::from_secs(10) * (failed + 1).min(FAILURES)
}

/// The missing ranges, each at most [`LONGEST`]. `there`: for each block of `block` bytes, whether it is present. A
/// range includes a few present blocks between missing ones, because one more request costs more than they do.
pub fn runs(there: &[bool], block: u64) -> Vec<Run> {
    let mut runs: Vec<Run> = Vec::new();
    let lacking = (0..).zip(there).filter(|(_, there)| !**there);
    for from in lacking.map(|(at, _): (u64, _)| at * block) {
        match runs.last_mut() {
            Some(run)
                if from - (run.from + run.size) <= GAP * block
                    && from + block - run.from <= LONGEST =>
            {
                run.size = from + block - run.from;
            }
            _ => runs.push(Run { from, size: block }),
        }
    }
    runs
}

impl Run {
    /// The range as an HTTP header (RFC 9110, 14.2).
    pub fn header(self) -> String {
        format!("bytes={}-{}", self.from, self.from + self.size - 1)
    }

    /// Parses such a header. Returns `None` if it has another form, or a range that is empty or longer than
    /// [`LONGEST`].
    pub fn of_header(text: &str) -> Option<Self> {
        Self::of_any_header(text).filter(|it| it.size <= LONGEST)
    }

    /// Like [`Self::of_header`], for a range of any length.
    pub fn of_any_header(text: &str) -> Option<Self> {
        let (from, last) = text.strip_prefix("bytes=")?.split_once('-')?;
        let (from, last): (u64, u64) = (from.parse().ok()?, last.parse().ok()?);
        let size = last.checked_sub(from)?.checked_add(1)?;
        Some(Self { from, size })
    }
}

impl fmt::Display for Held {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Root => "root",
            Self::Tree => "tree",
        })
    }
}

impl FromStr for Held {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, BadValue> {
        match text {
            "root" => Ok(Self::Root),
            "tree" => Ok(Self::Tree),
            _ => Err(BadValue("the parts of a release in a slot are `root` and `tree`".into())),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ask(node, Run { from, size }) => {
                write!(f, "request {size} bytes at offset {from} from node {node}")
            }
            Self::Await(node) => write!(f, "wait for node {node}, which downloads the release"),
            Self::Leave => f.write_str("download the rest from the source"),
        }
    }
}
