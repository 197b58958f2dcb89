//! Follows two kinds of lines in the journal: crashes of services, and requests for the audit. journald itself sets the fields
//! that begin with `_`, so other programs cannot forge these lines.

use std::cell::RefCell;

use anyhow::{Context as _, Result};
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tracing::warn;
use trilith_cluster::history::Entry;

use crate::client::SLOW;
use crate::files::{self, CURSOR};
use crate::measure::services;
use crate::monitor::{Monitor, every};
use crate::program::program;

mod crashes; // tells crashes from other ends of a unit

/// The lines of the API and of the agent about requests, in all boots.
const REQUESTS: &str =
    "--merge TARGET=audit _SYSTEMD_UNIT=trilith-api.service _SYSTEMD_UNIT=trilithd.service";
/// The seconds before another try.
const AGAIN: u64 = 5;

#[derive(Deserialize)]
struct Line {
    #[serde(rename = "__CURSOR")]
    cursor: String,
    #[serde(rename = "__REALTIME_TIMESTAMP")]
    micros: String,
    #[serde(rename = "UNIT", alias = "F_AUDIT", alias = "TRILITH_AUDIT")]
    value: String,
    #[serde(rename = "__MONOTONIC_TIMESTAMP")]
    micros_since_boot: String,
    #[serde(rename = "MESSAGE_ID", default)]
    message: String,
    #[serde(rename = "UNIT_RESULT", default)]
    result: String,
}

impl Line {
    fn at(&self) -> u64 {
        self.micros.parse::<u64>().unwrap_or_default() / 1_000_000
    }
}

/// Notes the crashes of the node's services.
pub(crate) async fn crashes(monitor: &Monitor) {
    let units = RefCell::new(crashes::Units::default());
    let note = async |line: &Line| {
        let Some(name) = services::name_for_crash(&line.value) else { return };
        if units.borrow_mut().has_crashed(name, line) {
            monitor.state().crashes.insert(name.to_owned(), line.at());
        }
    };
    follow(&crashes::filter(), None, note).await;
}

/// Copies requests into the history. While Postgres is away, they wait in the journal.
pub(crate) async fn requests(monitor: &Monitor) {
    let copy = async |line: &Line| {
        let Ok(entry) = serde_json::from_str(&line.value) else { return };
        let (entries, mut timer) =
            ([Entry { id: line.micros.clone(), at: line.at(), ..entry }], every(AGAIN));
        while monitor
            .any::<()>(|id| monitor.post(id, "/audit", &entries).timeout(SLOW))
            .await
            .is_err()
        {
            timer.tick().await;
        }
        files::store(CURSOR, &line.cursor).await;
    };
    follow(REQUESTS, files::load(CURSOR), copy).await;
}

/// Passes on all matching lines after a cursor, without end.
async fn follow(filter: &str, mut cursor: Option<String>, take: impl AsyncFn(&Line)) {
    let mut timer = every(AGAIN);
    loop {
        timer.tick().await;
        if let Err(error) = read(filter, &mut cursor, &take).await {
            warn!("cannot follow the journal: {error:#}");
        }
    }
}

async fn read(filter: &str, cursor: &mut Option<String>, take: &impl AsyncFn(&Line)) -> Result<()> {
    let mut command = program("/usr/bin/journalctl");
    command
        .args(["--follow", "--no-tail", "--all", "--quiet", "--output=json"])
        .args(filter.split(' '));
    let mut child = command.args(cursor.iter().map(|it| format!("--after-cursor={it}"))).spawn()?;
    let mut lines =
        BufReader::new(child.stdout.take().context("journalctl has no output")?).lines();
    while let Some(text) = lines.next_line().await? {
        if let Ok(line) = serde_json::from_str(&text) {
            take(&line).await;
            *cursor = Some(line.cursor);
        }
    }
    Ok(())
}
