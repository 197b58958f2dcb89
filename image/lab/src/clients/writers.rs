//! Three clients that write all the time, to measure how a rollout affects users.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::{Client, furnish};
use crate::lab::{Container, Lab};
use crate::quorums::nodes;

const NAME: &str = "writer.py";
const PROGRAM: &str = include_str!("writer.py");

/// The services that the clients write to.
pub const KINDS: [&str; 3] = ["zookeeper", "postgres", "rbd"];

/// The longest wait for the first write, and for reading all writes back at the end.
const PATIENCE: Duration = Duration::from_mins(2);

/// The running writers. They end when this value is dropped.
#[derive(Debug)]
pub struct Writers {
    all: Vec<Client<Said>>,
    /// The clients' folder, removed when this value is dropped.
    _folder: TempDir,
}

/// One line of a writer's output.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Said {
    /// The first write succeeded.
    Writes(bool),
    /// The result of one second.
    Second(Tick),
    /// The final report.
    Report(Report),
}

/// The writes of one second.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Tick {
    /// The second, counted from 1970-01-01 UTC.
    #[serde(skip_serializing)]
    pub second: u64,
    /// Successful writes.
    pub written: u64,
    /// Failed attempts.
    pub errors: u64,
    /// The longest time without a successful write that ended in this second or still lasts, in seconds.
    pub pause: f64,
}

/// The final report of one writer. Times are in seconds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The service: one of [`KINDS`].
    pub kind: String,
    /// Successful writes.
    pub written: u64,
    /// Failed attempts, each of which was repeated.
    pub errors: u64,
    /// Failed attempts by kind of error.
    pub kinds: std::collections::BTreeMap<String, u64>,
    /// Successful writes that were missing at the end.
    pub lost: Vec<u64>,
    /// The longest time between two successful writes.
    pub worst: f64,
    /// The median time between two successful writes.
    pub median: f64,
}

impl Writers {
    /// Starts the writers and waits until each has written once. They connect to the present coordinators.
    pub fn start(lab: &Lab) -> Result<Self> {
        Self::start_with(lab, &nodes(lab)?)
    }

    /// Like [`Writers::start`], with all nodes that can be coordinators later. Any of them can lead Postgres.
    pub fn start_with(lab: &Lab, servers: &[Container<'_>]) -> Result<Self> {
        let folder = lab.scratch()?;
        furnish(lab, servers, folder.path())?;
        fs::write(folder.path().join(NAME), PROGRAM)?;
        let program = format!("/mnt/{NAME}");
        let start = |kind: &&str| Client::start(lab, folder.path(), &[&program, kind]);
        let all = KINDS.iter().map(start).collect::<Result<Vec<Client<Said>>>>()?;
        for (writer, kind) in all.iter().zip(KINDS) {
            let said = writer.next(PATIENCE);
            ensure!(
                matches!(said, Ok(Said::Writes(true))),
                "{kind} cannot be written to: {said:?}"
            );
        }
        Ok(Self { all, _folder: folder })
    }

    /// The seconds reported since the last call, each with the index of its writer in [`KINDS`].
    pub fn seconds(&self) -> Result<Vec<(usize, Tick)>> {
        let mut seconds = Vec::new();
        for (number, writer) in self.all.iter().enumerate() {
            let ticks = writer.news()?.into_iter().filter_map(|said| match said {
                Said::Second(tick) => Some((number, tick)),
                Said::Writes(_) | Said::Report(_) => None,
            });
            seconds.extend(ticks);
        }
        Ok(seconds)
    }

    /// Makes the writers read back all their writes, and returns their reports.
    pub fn end(mut self) -> Result<Vec<Report>> {
        self.all.iter_mut().for_each(Client::close);
        let reports = self.all.iter().zip(KINDS);
        reports.map(|(writer, kind)| report(writer).context(kind)).collect()
    }
}

/// Waits for a writer's final report. A writer whose last write fails repeats it, and reports each second meanwhile.
fn report(writer: &Client<Said>) -> Result<Report> {
    let begin = Instant::now();
    loop {
        ensure!(begin.elapsed() < PATIENCE, "the last write does not succeed");
        match writer.next(PATIENCE)? {
            Said::Report(report) => return Ok(report),
            Said::Second(_) => {}
            Said::Writes(_) => bail!("a writer begins once more"),
        }
    }
}
