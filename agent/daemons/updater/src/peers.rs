//! Downloads parts of a release from other nodes, through this node's agent, which has the certificate for that.
//! [`trilith_lifecycle::update::peers`] decides which node is asked for which range.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use http_body_util::Empty;
use hyper::body::Bytes;
use hyper::header::{HOST, RANGE};
use hyper::{Request, StatusCode};
use serde::de::DeserializeOwned;
use tokio::net::UnixStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use trilith_lifecycle::update::peers::{
    self, Held, NODES, Neighbour, Node, Nodes, RELEASES, Run, Shared, Step, Want,
};
use trilith_types::names::{NodeId, RootHash};
use trilith_types::subject::{Plan, Subject as _};

/// The agent's socket.
pub(crate) const AGENT: &str = "/run/trilith/agent.sock";
/// The time limit for answers without release data.
const LIMIT: Duration = Duration::from_secs(5);
/// The pause between two queries for the downloads of other nodes.
const AGAIN: Duration = Duration::from_secs(5);
/// The longest time to wait for another node's download. After that the source is used.
const LONGEST_WAIT: Duration = Duration::from_mins(30);
/// The longest excerpt of another node's error message, in characters.
const WORDS: usize = 200;

/// The other nodes, and the results of earlier requests to them.
#[derive(Debug)]
pub(crate) struct Peers {
    agent: PathBuf,
    me: Cell<Option<NodeId>>,
    neighbours: RefCell<Vec<Neighbour>>,
    fetched: Cell<u64>,
}

/// The answer to a request for a range.
pub(crate) struct Answer {
    pub(crate) node: NodeId,
    pub(crate) run: Run,
    pub(crate) bytes: Result<Bytes>,
}

/// The requests in progress.
pub(crate) type Coming = JoinSet<Answer>;

impl Peers {
    pub(crate) fn new() -> Self {
        let (me, neighbours, fetched) = (Cell::default(), RefCell::default(), Cell::default());
        Self { agent: AGENT.into(), me, neighbours, fetched }
    }

    /// Returns the number of valid bytes from other nodes.
    pub(crate) fn fetched(&self) -> u64 {
        self.fetched.get()
    }

    /// Finds the nodes that have this release. If a node is just downloading it, waits for that node, but for no second
    /// one. `tell` is called with the reason for waiting, and an error from it ends the wait. Without an agent or other
    /// nodes, the list is empty.
    pub(crate) async fn gather(
        &self,
        root: &RootHash,
        tell: &dyn Fn(&str) -> Result<()>,
    ) -> Result<()> {
        let mut waits: Option<(NodeId, Instant)> = None;
        loop {
            if let Err(error) = self.look().await {
                eprintln!("cannot use other nodes: {error:#}");
                self.neighbours.borrow_mut().clear();
                return Ok(());
            }
            let any = Run { from: 0, size: 1 };
            let Some(Step::Await(node)) = self.plan(root, vec![any]).steps.pop() else {
                return Ok(());
            };
            let (first, begin) = *waits.get_or_insert_with(|| (node, Instant::now()));
            if node != first || begin.elapsed() > LONGEST_WAIT {
                return Ok(());
            }
            tell(&format!("waiting for {} to download the release", self.name(node)))?;
            sleep(AGAIN).await;
        }
    }

    /// Asks the nodes nearby which releases they have.
    async fn look(&self) -> Result<()> {
        let nodes: Nodes = read(&self.ask(NODES).await?)?;
        self.me.set(Some(nodes.me));
        let mut asking = JoinSet::new();
        for node in peers::near(&nodes) {
            let path = format!("{NODES}/{}{RELEASES}", node.id);
            let asked = ask(self.agent.clone(), path, None, LIMIT);
            asking.spawn(async move { (node, asked.await) });
        }
        while let Some(answer) = asking.join_next().await {
            let (node, answer) = answer?;
            let shared = answer.and_then(|text| read(&text));
            let shared = shared.unwrap_or_else(|error| self.silent(&node, &error));
            self.heard(node, shared);
        }
        Ok(())
    }

    /// Records that a silent node has no release. This is logged once, and again only if the node had one in the
    /// meantime.
    fn silent(&self, node: &Node, error: &anyhow::Error) -> Shared {
        let nothing = Shared::default();
        let is_known = self.change(node.id, |it| it.shared == nothing).unwrap_or_default();
        if !is_known {
            eprintln!("cannot list the releases of {}: {error:#}", node.name);
        }
        nothing
    }

    fn heard(&self, node: Node, shared: Shared) {
        let mut neighbours = self.neighbours.borrow_mut();
        match neighbours.iter_mut().find(|it| it.id == node.id) {
            Some(neighbour) => {
                neighbour.says(shared);
                // The failures of an earlier download do not count.
                (neighbour.failed, neighbour.asked) = (0, false);
            }
            None => neighbours.push(Neighbour::new(node, shared)),
        }
    }

    async fn ask(&self, path: &str) -> Result<Bytes> {
        ask(self.agent.clone(), path.to_owned(), None, LIMIT).await
    }

    /// Plans the next requests for the missing ranges.
    pub(crate) fn plan(&self, root: &RootHash, runs: Vec<Run>) -> Plan<Step> {
        let Some(me) = self.me.get() else {
            return Plan { steps: vec![Step::Leave], ..Plan::default() };
        };
        let want = Want { me, root: root.clone(), runs };
        peers::Peers::plan(&want, &self.neighbours.borrow())
    }

    /// Whether any usable node has the release.
    pub(crate) fn have(&self, root: &RootHash) -> bool {
        let steps = self.plan(root, vec![Run { from: 0, size: 1 }]).steps;
        !steps.iter().any(|step| matches!(step, Step::Leave | Step::Await(_)))
    }

    /// Requests a range of a part from a node.
    pub(crate) fn request(
        &self,
        (root, part): (&RootHash, Held),
        (node, run): (NodeId, Run),
        coming: &mut Coming,
    ) {
        let failed = self.change(node, |it| {
            it.asked = true;
            it.failed
        });
        let path = format!("{NODES}/{node}{RELEASES}/{root}/{part}");
        let limit = peers::patience(failed.unwrap_or_default());
        let asked = ask(self.agent.clone(), path, Some(run), limit);
        coming.spawn(async move { Answer { node, run, bytes: asked.await } });
    }

    /// Records a valid answer.
    pub(crate) fn right(&self, node: NodeId, bytes: u64) {
        self.fetched.set(self.fetched.get() + bytes);
        self.change(node, |it| (it.asked, it.failed) = (false, 0));
    }

    /// Records a failed request.
    pub(crate) fn failed(&self, node: NodeId, error: &anyhow::Error) {
        eprintln!("cannot download from {}: {error:#}", self.name(node));
        self.change(node, |it| (it.asked, it.failed) = (false, it.failed + 1));
    }

    /// Records an answer with wrong data.
    pub(crate) fn wrong(&self, node: NodeId) {
        eprintln!("{} sent data that differs from the signed release", self.name(node));
        self.change(node, |it| (it.asked, it.wrong) = (false, true));
    }

    /// Lists the nodes that are no longer asked, with the reasons.
    pub(crate) fn notes(&self, root: &RootHash) -> BTreeSet<String> {
        self.plan(root, Vec::new()).problems.iter().map(ToString::to_string).collect()
    }

    fn change<T>(&self, node: NodeId, change: impl FnOnce(&mut Neighbour) -> T) -> Option<T> {
        self.neighbours.borrow_mut().iter_mut().find(|it| it.id == node).map(change)
    }

    fn name(&self, node: NodeId) -> String {
        let name = self.change(node, |it| it.name.to_string());
        name.unwrap_or_else(|| format!("node {node}"))
    }
}

/// Shortens another node's error message to one line without control characters, so that it cannot pass for a log line
/// of this program.
fn words(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let line = text.trim().lines().next().unwrap_or_default();
    line.chars().filter(|it| !it.is_control()).take(WORDS).collect()
}

fn read<T: DeserializeOwned>(text: &[u8]) -> Result<T> {
    serde_json::from_slice(text).context("cannot parse its answer")
}

/// Sends a request to the agent, and returns the body of a successful response.
async fn ask(agent: PathBuf, path: String, run: Option<Run>, limit: Duration) -> Result<Bytes> {
    let talk = async {
        let stream = UnixStream::connect(&agent).await.context("cannot connect to the agent")?;
        let mut request = Request::get(path).header(HOST, "trilith");
        if let Some(run) = run {
            request = request.header(RANGE, run.header());
        }
        let request = request.body(Empty::<Bytes>::new())?;
        let answer = trilith_http::send(stream, request).await?;
        let code = answer.status();
        let body = trilith_http::body(answer.into_body()).await?;
        let good = if run.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
        ensure!(code == good, "it refused the request ({code}): {}", words(&body));
        let size = run.map_or(body.len() as u64, |run| run.size);
        ensure!(body.len() as u64 == size, "it sent {} bytes instead of {size}", body.len());
        Ok(body)
    };
    let answer = timeout(limit, talk).await;
    answer.with_context(|| format!("no answer within {} s", limit.as_secs()))?
}
