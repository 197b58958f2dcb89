//! Reads other YAML files with the reader of the cluster file, so that their problems have positions and advice.

use std::cell::RefCell;

use serde::de::DeserializeOwned;
use trilith_types::names::{ByteSize, Unit};

use super::document::{self, Kind, Node};
use super::problem::{Draft, Problem, Problems, error};
pub use super::read::nearest;
use super::spots::Spots;
use super::{Checked, read, tidy, unreadable};

/// A parsed file with the problems that were found so far.
pub struct Sheet {
    tree: Node,
    spots: Spots,
    problems: RefCell<Problems>,
}

/// A value of a [`Sheet`].
#[derive(Clone, Copy)]
pub struct Part<'a> {
    sheet: &'a Sheet,
    node: &'a Node,
}

impl Sheet {
    /// Parses a text, and resolves its merge keys.
    pub fn parse(text: &str) -> Result<Self, Vec<Problem>> {
        let (mut tree, spots) = document::parse(text).map_err(|refusal| {
            let mut problem = unreadable(&refusal);
            for words in problem.help.iter_mut().chain([&mut problem.reason]) {
                *words = words.replace("a cluster file", "this file");
            }
            with_lookalikes(text, vec![problem])
        })?;
        let mut problems = Problems::default();
        tidy::visit(&mut tree, &spots, &mut problems);
        Ok(Self { tree, spots, problems: RefCell::new(problems) })
    }

    /// Replaces the quantities at a path such as `vms/*/memory` with plain numbers.
    pub fn convert(&mut self, path: &str, unit: Unit) {
        let (spots, problems) = (&self.spots, &self.problems);
        let mut nodes = vec![&mut self.tree];
        for step in path.split('/') {
            nodes = nodes.into_iter().flat_map(|node| children(node, step)).collect();
        }
        for node in nodes.into_iter().filter(|it| !matches!(it.kind, Kind::Null | Kind::Int(0))) {
            let number = match &node.kind {
                Kind::Text(text) => unit
                    .parse(text)
                    .inspect_err(|bad| problems.borrow_mut().push(read::refused(node, &bad.0)))
                    .ok(),
                // This reports a number without a unit, or a value of another kind.
                _ => read::read(node, spots, problems).map(ByteSize::bytes),
            };
            node.kind = Kind::Int(number.unwrap_or(0).into());
        }
    }

    /// The whole file.
    pub fn root(&self) -> Part<'_> {
        Part { sheet: self, node: &self.tree }
    }

    /// Reports an error at a JSON pointer, or at its longest beginning that the file has.
    pub fn report(&self, pointer: &str, reason: &str, help: Option<String>) {
        let mut part = self.root();
        for step in pointer.split('/').skip(1) {
            let Some(next) = part.get(step) else { break };
            part = next;
        }
        let draft = help.into_iter().fold(error(part.node.spot, reason), Draft::help);
        self.problems.borrow_mut().push(draft);
    }

    /// Whether an error was reported.
    pub fn has_errors(&self) -> bool {
        self.problems.borrow().has_errors()
    }

    /// Takes the reported problems, in the order of the file.
    pub fn problems(&self) -> Vec<Problem> {
        self.problems.take().sorted(&self.spots, 0)
    }
}

/// Adds the characters that look like others to the problems of a text that cannot be read.
pub fn with_lookalikes(text: &str, problems: Vec<Problem>) -> Vec<Problem> {
    let mut checked = Checked { config: None, problems };
    document::report_lookalikes(text, &mut checked);
    checked.problems
}

impl<'a> Part<'a> {
    /// The value of a key or of an index, unless it is empty.
    pub fn get(self, step: &str) -> Option<Self> {
        let node = match &self.node.kind {
            Kind::Map(entries) => &entries.iter().find(|(key, _)| key == step)?.1,
            Kind::List(items) => items.get(step.parse::<usize>().ok()?)?,
            _ => return None,
        };
        (!matches!(node.kind, Kind::Null)).then_some(Self { node, ..self })
    }

    /// The entries of a map. Returns `None` after reporting another kind of value.
    pub fn entries(self) -> Option<Vec<(&'a str, Self)>> {
        let Kind::Map(entries) = &self.node.kind else {
            let draft = error(self.node.spot, "a map is expected here");
            self.sheet.problems.borrow_mut().push(draft.help("write `name: value` lines"));
            return None;
        };
        Some(entries.iter().map(|(key, node)| (key.as_str(), Self { node, ..self })).collect())
    }

    /// Reports the key of this value unless it is known.
    pub fn require_key(self, key: &str, known: &[&str]) {
        if !known.contains(&key) {
            self.sheet.problems.borrow_mut().push(read::unknown(self.node, key, known));
        }
    }

    /// Reads the chosen keys of a map. Returns `None` after reporting a wrong value.
    pub fn read<T: DeserializeOwned>(self, is_chosen: impl Fn(&str) -> bool) -> Option<T> {
        let mut node = self.node.clone();
        if let Kind::Map(entries) = &mut node.kind {
            entries.retain(|(key, _)| is_chosen(key));
        }
        drop_empty(&mut node);
        read::read(&node, &self.sheet.spots, &self.sheet.problems)
    }
}

/// The value of a key, or all values for `*`.
fn children<'a>(node: &'a mut Node, step: &str) -> Vec<&'a mut Node> {
    match &mut node.kind {
        Kind::Map(entries) => {
            let found = entries.iter_mut().filter(|it| step == "*" || it.0 == step);
            found.map(|it| &mut it.1).collect()
        }
        Kind::List(items) if step == "*" => items.iter_mut().collect(),
        _ => Vec::new(),
    }
}

fn drop_empty(node: &mut Node) {
    if let Kind::Map(entries) = &mut node.kind {
        entries.retain(|(_, value)| !matches!(value.kind, Kind::Null));
    }
    children(node, "*").into_iter().for_each(drop_empty);
}
