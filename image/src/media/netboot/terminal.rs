//! The operator's terminal: a table that is redrawn after each change, or plain lines if standard output is not a
//! terminal.

use std::io::{BufRead as _, IsTerminal as _};
use std::mem::DropGuard;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::Instant;

use super::page;
use super::server::Office;
use crate::cluster::config::print;

/// Minimum time between two drawings of the table, because downloads change it all the time.
const INTERVAL: Duration = Duration::from_millis(500);

/// Number of events below the table.
const LAST: usize = 10;

/// Control sequence that clears the screen.
const CLEAR: &str = "\x1b[H\x1b[2J";

/// Returns the lines of standard input. A separate thread reads them, because a blocking read cannot be cancelled.
pub(crate) fn typed() -> UnboundedReceiver<String> {
    let (sender, lines) = unbounded_channel();
    std::thread::spawn(move || {
        let lines = std::io::stdin().lock().lines().map_while(Result::ok);
        { lines }.try_for_each(|line| sender.send(line))
    });
    lines
}

/// The state of the display.
pub(crate) struct Page {
    office: Arc<Office>,
    title: String,
    terminal: bool,
    last: Vec<String>,
    drawn: Option<Instant>,
    /// For plain lines: the requests that were printed, and whether each of them matched a node.
    seen: Vec<bool>,
}

impl Page {
    /// Creates an empty display.
    pub(crate) fn new(office: &Arc<Office>, url: &str) -> Self {
        let title = format!("{} at {url}", office.release.manifest.release);
        let terminal = std::io::stdout().is_terminal();
        // Notify at once, so that the title is displayed.
        office.news.notify_one();
        let office = Arc::clone(office);
        Self { office, title, terminal, last: Vec::new(), drawn: None, seen: Vec::new() }
    }

    /// Waits until the display must be redrawn.
    pub(crate) async fn due(&self) {
        self.office.news.notified().await;
        if let Some(drawn) = self.drawn.filter(|_| self.terminal) {
            // If this future is dropped while it waits, `again` repeats the notification, which would otherwise be
            // lost.
            let again = DropGuard::new((), |()| self.office.news.notify_one());
            tokio::time::sleep_until(drawn + INTERVAL).await;
            DropGuard::dismiss(again);
        }
    }

    /// Draws the table, or prints new lines.
    pub(crate) fn draw(&mut self) -> Result<()> {
        let first = self.drawn.replace(Instant::now()).is_none();
        let mut ledger = self.office.ledger();
        let told = std::mem::take(&mut ledger.told);
        if self.terminal {
            self.last.extend(told);
            self.last.drain(..self.last.len().saturating_sub(LAST));
            return print(&format!("{CLEAR}{}", page::text(&self.title, &ledger, &self.last)));
        }
        let mut text = if first { format!("{}\n", self.title) } else { String::new() };
        for line in told {
            text.push_str(&line);
            text.push('\n');
        }
        for (at, visit) in ledger.desk.visits().iter().enumerate() {
            let is_node = visit.node.is_ok();
            if self.seen.get(at).is_none_or(|was_node| is_node && !was_node) {
                text.push_str(&page::entry(at + 1, visit));
            }
        }
        self.seen = ledger.desk.visits().iter().map(|visit| visit.node.is_ok()).collect();
        print(&text)
    }
}
