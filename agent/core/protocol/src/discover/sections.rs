//! Finds the top-level keys of a cluster file in its text. So a change of one key keeps the
//! comments and the spelling of all others.

use trilith_types::names::NodeId;
use trilith_types::yaml::{self, Value};

/// A text, divided at one of its top-level keys.
pub struct Section<'a> {
    /// The text before the key.
    pub before: &'a str,
    /// The line with the key.
    pub(super) key: &'a str,
    /// The following lines that belong to the key.
    value: &'a str,
    /// The text behind them.
    pub after: &'a str,
}

impl<'a> Section<'a> {
    /// Finds a key. `None`: it is not at the beginning of a line.
    pub fn find(text: &'a str, key: &str) -> Option<Self> {
        let (key, mut end) = (format!("{key}:"), 0);
        let lines: Vec<(usize, &str)> = text
            .split_inclusive('\n')
            .map(|line| {
                end += line.len();
                (end, line)
            })
            .collect();
        let at = lines.iter().position(|(_, line)| line.starts_with(&key))?;
        let (value, first) = lines[at];
        let inside = lines[at + 1..].iter().take_while(|(_, line)| !is_key(line));
        let after =
            inside.filter(|(_, line)| !is_remark(line)).last().map_or(value, |(end, _)| *end);
        let key = value - first.len();
        Some(Self {
            before: &text[..key],
            key: &text[key..value],
            value: &text[value..after],
            after: &text[after..],
        })
    }

    /// The items of a list, each with the comments above it.
    pub(super) fn items(&self) -> Vec<String> {
        let (mut items, mut remarks) = (Vec::<String>::new(), String::new());
        for line in self.value.split_inclusive('\n') {
            if is_remark(line) {
                remarks.push_str(line);
                continue;
            }
            if items.is_empty()
                || (line.trim_start().starts_with('-') && depth(line) == self.depth())
            {
                items.push(String::new());
            }
            if let Some(item) = items.last_mut() {
                item.push_str(&std::mem::take(&mut remarks));
                item.push_str(line);
            }
        }
        items
    }

    /// The number of blanks before the items of a list.
    pub(super) fn depth(&self) -> usize {
        self.value.lines().find(|line| !is_remark(line)).map_or(2, depth)
    }
}

fn depth(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// Whether a line begins with a key.
fn is_key(line: &str) -> bool {
    !line.starts_with([' ', '\t', '-', '#', '\r', '\n'])
}

/// Whether a line is empty or a comment.
fn is_remark(line: &str) -> bool {
    let text = line.trim_start();
    text.is_empty() || text.starts_with('#')
}

/// The ID of a node, given its item in the list. `None`: the item is not complete without other
/// parts of the file.
pub(super) fn id(item: &str) -> Option<NodeId> {
    let list: Value = yaml::from_str(item).ok()?;
    let id = list.as_sequence()?.first()?.get("id")?;
    let number = id.as_u64().or_else(|| id.as_str()?.parse().ok())?;
    NodeId::try_from(u16::try_from(number).ok()?).ok()
}

/// Whether the item of a node has a key that the nodes of the template lack.
pub(super) fn has_own_settings(item: &str) -> bool {
    let list: Option<Value> = yaml::from_str(item).ok();
    let node = list.as_ref().and_then(|list| list.as_sequence()?.first());
    node.is_some_and(|node| {
        let usual = ["id", "name", "witness", "match", "links"];
        let usual = usual.into_iter().filter(|key| node.get(*key).is_some()).count();
        node.as_mapping().is_some_and(|keys| keys.len() > usual)
    })
}

/// Removes the comment at the end of a text if it asks for a change.
pub(super) fn without_request(text: &str) -> &str {
    let remarks = text.split_inclusive('\n').rev().take_while(|line| line.starts_with('#'));
    let (length, asks) = remarks.fold((0, false), |(length, asks), line| {
        (length + line.len(), asks || line.contains("CHANGE"))
    });
    if asks { &text[..text.len() - length] } else { text }
}
