//! The problems of a cluster file: severity, position, reason and advice.

use std::collections::HashMap;

use serde::Serialize;

use super::spots::{Spot, Spots};

/// The severity of a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// The file cannot be used.
    Error,
    /// The file can be used, but somebody should look at the problem.
    Warning,
}

impl Severity {
    /// The name of the severity in messages.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warning => "warning",
        }
    }
}

/// A range of characters in one line of the file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Position {
    /// The line, from 1.
    pub line: usize,
    /// The column, from 1, in characters (a tab counts as one).
    pub column: usize,
    /// The number of characters; 0 if it is unknown.
    pub length: usize,
}

/// One problem of a cluster file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Problem {
    /// The severity.
    pub severity: Severity,
    /// The position in the text.
    #[serde(flatten)]
    pub position: Position,
    /// The YAML path, such as `nodes[2].networks.cluster.ipv4.address`; empty for the file as a whole.
    pub path: String,
    /// What is wrong.
    pub reason: String,
    /// The wrong value; `None` if there is none, or if it may be a secret.
    pub value: Option<String>,
    /// The advice: what to write instead.
    pub help: Option<String>,
    /// Whether the line must not be displayed, because it may contain a secret.
    pub secret: bool,
}

/// A problem that is still being put together.
#[derive(Debug)]
pub(super) struct Draft {
    severity: Severity,
    spot: Spot,
    on_key: bool,
    /// Whether the problem is that the value is a secret.
    secret: bool,
    reason: String,
    value: Option<String>,
    help: Option<String>,
    nodes: Vec<String>,
}

impl Draft {
    /// Adds the advice: what to write instead.
    pub(super) fn help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(help.into());
        self
    }

    /// Turns the problem into a warning.
    pub(super) fn into_warning(self) -> Self {
        Self { severity: Severity::Warning, ..self }
    }

    /// Sets the wrong value, if it is not the scalar at the spot.
    pub(super) fn value(mut self, value: impl Into<String>) -> Self {
        self.value = Some(value.into());
        self
    }

    /// Marks the problem as one about a secret. All other problems of the same value are dropped, because the value
    /// must be removed anyway.
    pub(super) fn secret(mut self) -> Self {
        self.secret = true;
        self
    }

    /// Points to the key instead of the value.
    pub(super) fn on_key(mut self) -> Self {
        self.on_key = true;
        self
    }

    /// Adds the node that has the problem, if its cause is outside of the node's entry, in the defaults.
    pub(super) fn seen_on(mut self, node: Spot, label: &str, spots: &Spots) -> Self {
        if !spots.is_below(self.spot, node) {
            self.nodes.push(label.to_owned());
        }
        self
    }
}

/// Makes an error at a spot.
pub(super) fn error(spot: Spot, reason: impl Into<String>) -> Draft {
    let reason = reason.into();
    let (value, help, nodes) = (None, None, Vec::new());
    Draft {
        severity: Severity::Error,
        spot,
        on_key: false,
        secret: false,
        reason,
        value,
        help,
        nodes,
    }
}

/// Makes a warning at a spot.
pub(super) fn warning(spot: Spot, reason: impl Into<String>) -> Draft {
    Draft { severity: Severity::Warning, ..error(spot, reason) }
}

/// All problems found so far. If several nodes have the same problem, it is kept once, with the names of these nodes.
#[derive(Debug, Default)]
pub(super) struct Problems {
    drafts: Vec<Draft>,
    seen: HashMap<(Spot, String), usize>,
    errors: bool,
    /// The number of problems that were dropped.
    more: usize,
}

/// The largest number of problems that are kept. A file of some megabytes could have millions.
const MOST_KEPT: usize = 10_000;

/// The largest number of nodes that one message names.
const NODES_NAMED: usize = 3;

impl Problems {
    /// Adds a problem.
    pub(super) fn push(&mut self, draft: Draft) {
        self.errors |= draft.severity == Severity::Error;
        let next = self.drafts.len();
        if next >= MOST_KEPT {
            self.more += 1;
            return;
        }
        let at = *self.seen.entry((draft.spot, draft.reason.clone())).or_insert(next);
        match self.drafts.get_mut(at) {
            Some(known) => known.nodes.extend(draft.nodes),
            None => self.drafts.push(draft),
        }
    }

    /// Whether any of them is an error.
    pub(super) fn has_errors(&self) -> bool {
        self.errors
    }

    /// Returns the problems in the order of the file. A problem of all `all_nodes` nodes names none of them.
    pub(super) fn finish(mut self, spots: &Spots, all_nodes: usize) -> Vec<Problem> {
        for draft in &mut self.drafts {
            draft.help = super::known_requests::help(spots, draft.spot).or(draft.help.take());
        }
        self.sorted(spots, all_nodes)
    }

    /// Like [`Self::finish`], without the advice for keys of the cluster file.
    pub(super) fn sorted(self, spots: &Spots, all_nodes: usize) -> Vec<Problem> {
        let drafts = self.drafts.into_iter();
        let drafts = drafts.filter(|draft| draft.secret || !spots.is_secret(draft.spot));
        let mut problems: Vec<Problem> =
            drafts.map(|draft| finish(draft, spots, all_nodes)).collect();
        problems.sort_by(|a, b| {
            (a.position, a.severity, &a.reason).cmp(&(b.position, b.severity, &b.reason))
        });
        // A value that several aliases refer to needs only one correction.
        problems.dedup_by(|a, b| (a.position, &a.reason) == (b.position, &b.reason));
        if self.more > 0 {
            let reason = format!("{} more problems are not shown", self.more);
            let draft =
                if self.errors { error(Spot::ROOT, reason) } else { warning(Spot::ROOT, reason) };
            problems.push(finish(draft, spots, 0));
        }
        problems
    }
}

fn finish(draft: Draft, spots: &Spots, all_nodes: usize) -> Problem {
    let Draft { severity, spot, on_key, secret: _, reason, value, help, nodes } = draft;
    let position = if on_key { spots.key_position(spot) } else { spots.position(spot) };
    let hidden = spots.is_secret(spot);
    let value = value.or_else(|| if on_key { None } else { spots.scalar(spot).map(shorten) });
    Problem {
        severity,
        position,
        path: spots.path(spot),
        reason: visible(&if nodes.len() < all_nodes { reason + &named(&nodes) } else { reason }),
        value: value.filter(|value| !hidden && !value.is_empty()).map(|value| visible(&value)),
        help: help.map(|help| visible(&help)),
        secret: hidden || spots.is_secret_line(position.line),
    }
}

/// The text ` (on nodes a, b, c and 4 more)`; empty without nodes.
fn named(nodes: &[String]) -> String {
    let more = nodes.len().saturating_sub(NODES_NAMED);
    let first = nodes.iter().take(NODES_NAMED).map(String::as_str).collect::<Vec<_>>().join(", ");
    match (nodes.len(), more) {
        (0, _) => String::new(),
        (1, _) => format!(" (on node {first})"),
        (_, 0) => format!(" (on nodes {first})"),
        (_, more) => format!(" (on nodes {first} and {more} more)"),
    }
}

/// Escapes control characters, which the file can contain in escaped form, so that they do not reach a terminal.
fn visible(text: &str) -> String {
    let shown = |c: char| match c {
        '\n' => c.to_string(),
        c if c.is_control() => c.escape_default().to_string(),
        c => c.to_string(),
    };
    text.chars().map(shown).collect()
}

/// Truncates a long value. The position of the problem leads to the full one.
fn shorten(value: &str) -> String {
    const MOST: usize = 80;
    let line = value.lines().next().unwrap_or_default();
    if line.chars().count() <= MOST && line.len() == value.len() {
        return line.to_owned();
    }
    line.chars().take(MOST).chain(['…']).collect()
}
