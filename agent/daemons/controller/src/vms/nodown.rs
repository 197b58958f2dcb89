//! Sets and removes `nodown` for the shutdown of the cluster ([`trilith_cluster::shutdown::nodown`]).

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use tracing::warn;
use trilith_cluster::shutdown::nodown;
use trilith_host::task::JoinSet;
use trilith_node::ceph::pools::answer::Reply;

use crate::ceph::{CephError, accepted, administer};

/// The longest time for which the shutdown waits for the flag. A battery may be running out.
const PATIENCE: Duration = Duration::from_secs(10);
/// The pause after a failed command.
const PAUSE: Duration = Duration::from_secs(3);

/// The flag, as long as this coordinator has the lock. A new holder sends a command first, since it does not know the state.
#[derive(Default)]
pub(super) struct Nodown {
    /// The wanted state, and since when it is wanted.
    wanted: Option<(bool, Instant)>,
    /// The task that repeats the command until Ceph accepts it.
    task: JoinSet<()>,
}

impl Nodown {
    /// Works towards this state. Returns whether the shutdown must wait for it.
    pub(super) fn is_pending(&mut self, is_wanted: bool) -> bool {
        if self.wanted.is_none_or(|(state, _)| state != is_wanted) {
            *self = Self { wanted: Some((is_wanted, Instant::now())), task: JoinSet::default() };
            self.task.spawn(send(is_wanted));
        }
        self.task.try_join_next();
        let is_early = self.wanted.is_some_and(|(_, since)| since.elapsed() < PATIENCE);
        is_wanted && is_early && !self.task.is_empty()
    }
}

async fn send(set: bool) {
    // A try that has removed the flag may fail afterwards, and the next one no longer sees it.
    let mut renewal = None;
    while let Err(error) = attempt(set, &mut renewal).await {
        warn!("cannot update nodown: {error}");
        sleep(PAUSE).await;
    }
}

async fn attempt(set: bool, renewal: &mut Option<Value>) -> Result<(), CephError> {
    if !set && renewal.is_none() {
        let mut replies =
            administer(vec![json!({ "prefix": "osd dump", "format": "json" })]).await?;
        if let Some(Reply::Answer(dump)) = replies.pop() {
            *renewal = nodown::renewal(&dump);
        }
    }
    accepted(administer([nodown::command(set)].into_iter().chain(renewal.clone()).collect()).await?)
}
