//! The lines of the test. Names and messages are kept beside them, and only the text shows these.

use std::collections::BTreeMap;

use serde::Serialize;
use trilith_cluster::selftest::{Check, Line, Outcome, Reason};
use trilith_config::cluster_file::Config;
use trilith_node::diagnosis::table;
use trilith_types::names::NodeId;

use super::is_interrupted;
use crate::progress::Progress;

/// The version of the JSON.
const FORMAT: u16 = 1;

/// The results so far.
#[derive(Serialize)]
pub(super) struct Report {
    format: u16,
    lines: Vec<Line>,
    /// For each line, the message of the cluster or of a device, or an empty text.
    #[serde(skip)]
    details: Vec<String>,
    #[serde(skip)]
    nodes: BTreeMap<NodeId, String>,
    #[serde(skip)]
    receivers: Vec<String>,
    #[serde(skip)]
    targets: Vec<String>,
    #[serde(skip)]
    progress: Progress,
}

impl Report {
    /// An empty report with the names of a cluster.
    pub(super) fn new(config: &Config) -> Self {
        Self {
            format: FORMAT,
            lines: Vec::new(),
            details: Vec::new(),
            nodes: config.nodes.iter().map(|(id, node)| (*id, node.name.to_string())).collect(),
            receivers: config.settings.alerts.receivers.keys().map(ToString::to_string).collect(),
            targets: config.settings.backups.targets.keys().map(ToString::to_string).collect(),
            progress: Progress::start(),
        }
    }

    /// Prints the step that begins. After a hang-up, there may be no terminal.
    pub(super) fn step(&self, what: &str) {
        if !is_interrupted() {
            self.progress.step(what);
        }
    }

    /// Adds a line.
    pub(super) fn add(&mut self, line: Line) {
        self.explain(line, "");
    }

    /// Adds a line for a check that is left out.
    pub(super) fn skip(&mut self, check: Check, reason: Reason) {
        self.add(Line::new(check, Outcome::NotTested(reason)));
    }

    /// Adds a line with a message, which may contain names and addresses.
    pub(super) fn explain(&mut self, line: Line, detail: &str) {
        self.lines.push(line);
        // Others have written the message, and must not control this terminal.
        self.details.push(detail.replace(char::is_control, " "));
    }

    /// The number of failed checks.
    pub(super) fn failures(&self) -> usize {
        self.lines.iter().filter(|line| line.has_failed()).count()
    }

    /// Formats the lines as a table with their sums.
    pub(super) fn text(&self) -> String {
        let mut rows = Vec::new();
        for (line, detail) in self.lines.iter().zip(&self.details) {
            let (kind, words) = line.outcome.words();
            let node = self.node(line.node);
            let words = words.map(|it| it.replace("NODE", node));
            let detail = Some(detail.clone()).filter(|it| !it.is_empty());
            let mut texts =
                line.measured.map(|it| it.to_string()).into_iter().chain(words).chain(detail);
            let first = texts.next().unwrap_or_default();
            rows.push([kind.to_owned(), node.to_owned(), self.subject(line), first]);
            rows.extend(texts.map(|it| [String::new(), String::new(), String::new(), it]));
        }
        let passed = self.lines.iter().filter(|line| line.outcome == Outcome::Passed).count();
        let (table, failed) = (table::lines(&rows).join("\n"), self.failures());
        let left = self.lines.len() - passed - failed;
        format!("{table}\n\n{passed} passed, {failed} failed, {left} not tested\n")
    }

    fn node(&self, id: Option<NodeId>) -> &str {
        id.and_then(|id| self.nodes.get(&id)).map_or("", String::as_str)
    }

    fn subject(&self, line: &Line) -> String {
        let names = if line.check == Check::Receiver { &self.receivers } else { &self.targets };
        let item = line.number.and_then(|number| match line.check {
            Check::Osd => Some(number.to_string()),
            _ => names.get(usize::try_from(number).ok()?.checked_sub(1)?).cloned(),
        });
        let way = line.network.map(|network| format!("to {} on {network}", self.node(line.peer)));
        let title = line.check.title();
        item.or(way).map_or_else(|| title.to_owned(), |more| format!("{title} {more}"))
    }
}

#[cfg(test)]
mod tests {
    use trilith_cluster::selftest::Fault;
    use trilith_config::cluster_file::load;

    use super::*;

    #[test]
    fn only_the_text_has_names_and_messages() {
        let config = load(include_str!("../../../../tests/clusters/valid/lab.yaml")).unwrap();
        let mut report = Report::new(&config);
        let line = Line::new(Check::Var, Outcome::Failed(Fault::CannotWrite));
        report.explain(line.on(2.try_into().unwrap()), "10.30.0.2 \x1b[2J");
        report.skip(Check::Start, Reason::NoBios);
        let text = report.text();
        for part in ["FAILED", "`trilith node n2 disks`", "10.30.0.2", "0 passed, 1 failed, 1 not"]
        {
            assert!(text.contains(part) && !text.contains('\x1b'), "{text}");
        }
        let expected = serde_json::json!({"format": 1, "lines": [
            {"check": "var", "node": 2, "result": "failed", "reason": "cannot-write"},
            {"check": "start", "result": "not-tested", "reason": "no-bios"},
        ]});
        assert_eq!(serde_json::to_value(&report).unwrap(), expected);
    }
}
