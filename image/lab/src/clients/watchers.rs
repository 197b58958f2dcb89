//! A client that queries each member of ZooKeeper and of Postgres and Ceph's monitors once per second.

use std::fs;
use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::{Client, furnish};
use crate::lab::Lab;
use crate::quorums::nodes;

const NAME: &str = "watcher.py";
const PROGRAM: &str = include_str!("watcher.py");

/// The longest wait for the first observation.
const PATIENCE: Duration = Duration::from_mins(1);

/// The running watcher. It ends when this value is dropped.
#[derive(Debug)]
pub struct Watchers {
    client: Client<Look>,
    /// The client's folder, removed when this value is dropped.
    _folder: TempDir,
}

/// One observation of one service. Seconds count from 1970-01-01 UTC.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Look {
    /// ZooKeeper.
    ZooKeeper(ZooKeeper),
    /// Postgres.
    Postgres(Postgres),
    /// Ceph.
    Ceph(Ceph),
}

/// The state of ZooKeeper in one second.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZooKeeper {
    /// The second.
    #[serde(skip_serializing)]
    pub second: u64,
    /// The number of members that served.
    pub serve: usize,
    /// The number of members that accepted a connection, as they also do during an election.
    #[serde(default)]
    pub run: usize,
    /// The leader.
    pub leader: Option<String>,
}

/// The state of Postgres in one second.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Postgres {
    /// The second.
    #[serde(skip_serializing)]
    pub second: u64,
    /// The number of members that answered a query.
    pub answer: usize,
    /// The member that accepted writes.
    pub leader: Option<String>,
    /// The number of replicas that streamed from the leader.
    pub streaming: usize,
    /// The number of synchronous replicas, for which a commit waits.
    pub sync: usize,
}

/// The state of Ceph in one second.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ceph {
    /// The second.
    #[serde(skip_serializing)]
    pub second: u64,
    /// The monitors' answer; `None` if no monitor answered.
    pub seen: Option<Storage>,
}

/// The state that Ceph's monitors reported.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Storage {
    /// The number of monitors in the quorum.
    pub quorum: usize,
    /// The number of OSDs that were up.
    pub up: usize,
    /// The number of all OSDs.
    pub osds: usize,
    /// The number of inactive placement groups: I/O to them waits.
    pub inactive: usize,
}

impl Watchers {
    /// Starts the watcher and waits for its first observation.
    pub fn start(lab: &Lab) -> Result<Self> {
        let folder = lab.scratch()?;
        furnish(lab, &nodes(lab)?, folder.path())?;
        fs::write(folder.path().join(NAME), PROGRAM)?;
        let client = Client::start(lab, folder.path(), &[&format!("/mnt/{NAME}")])?;
        client.next(PATIENCE)?;
        Ok(Self { client, _folder: folder })
    }

    /// The observations since the last call.
    pub fn looks(&self) -> Result<Vec<Look>> {
        self.client.news()
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::command::run;

    /// Prints the seconds of a simulated clock in which the watcher asks a member whose queries fail slowly.
    const SLOW: &str = "
import sys, threading, time
from unittest.mock import Mock
now, asked = 0.0, set()
def sleep(seconds):
    global now
    now += seconds
def ask():
    if now >= 5:
        print(*sorted(asked - {0}))
        sys.exit()
    asked.add(int(now))
    sleep(0.75)
    raise TimeoutError
time.time, time.sleep, threading.Thread = lambda: now, sleep, Mock()
watcher = {'__name__': 'watcher'}
exec(sys.argv[1], watcher)
watcher['Asked'](ask).go_on()
";

    #[test]
    #[ignore = "needs python3"]
    fn a_slow_member_is_asked_in_every_second() {
        let asked = run(Command::new("python3").args(["-c", SLOW, PROGRAM])).unwrap();
        assert_eq!(asked.trim(), "1 2 3 4");
    }
}
