//! Reads the text of a cluster file into one tree of values with their positions. A text that is not a single plain
//! YAML document is refused at once, because it has no keys and values to check.

mod encoding; // bytes -> text
mod lookalikes; // characters that look like others, or like nothing

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use trilith_types::yaml;

use super::problem::Position;
use super::spots::{NOT_YAML, Reason, Refusal, Spot, Spots};

pub use encoding::{NotText, decode, decode_as};
pub(super) use lookalikes::report_lookalikes;

/// The largest file, in bytes. The file for 1,000 nodes is about a tenth of it.
const LARGEST: usize = 4 << 20;

/// A value with its position.
#[derive(Debug, Clone)]
pub(super) struct Node {
    pub(super) spot: Spot,
    pub(super) kind: Kind,
}

/// The type and content of a value.
#[derive(Debug, Clone)]
pub(super) enum Kind {
    Null,
    Bool(bool),
    Int(i128),
    Float(f64),
    Text(String),
    List(Vec<Node>),
    /// All entries by key, in the order of the file. A key can occur twice.
    Map(Vec<(String, Node)>),
}

/// Reads a text into a tree.
pub(super) fn parse(text: &str) -> Result<(Node, Spots), Refusal> {
    if text.len() > LARGEST {
        let reason = Reason::Rule(format!("the file is larger than {} MiB", LARGEST >> 20));
        return Err(Refusal { position: START, reason, help: None });
    }
    refuse_controls(text)?;
    parse_yaml(text).map_err(|refusal| indented_by_tab(text, &refusal).unwrap_or(refusal))
}

fn parse_yaml(text: &str) -> Result<(Node, Spots), Refusal> {
    let spots = Spots::locate(text)?;
    let value: Value = yaml::from_str(text).map_err(|error| not_yaml(&error))?;
    let node = join(value, Spot::ROOT, &spots)?;
    Ok((node, spots))
}

const START: Position = Position { line: 1, column: 1, length: 0 };

/// Refuses control characters. YAML does not allow them, and they could disturb the terminal that shows the message.
/// Also refuses line breaks other than LF and CR LF: YAML 1.1 and 1.2 disagree about them, so that lines could not be
/// counted.
fn refuse_controls(text: &str) -> Result<(), Refusal> {
    let bad = |c: char| (c.is_control() && c != '\t') || matches!(c, '\u{2028}' | '\u{2029}');
    for (line, content) in text.lines().enumerate() {
        let Some(column) = content.chars().position(bad) else { continue };
        let reason = "there is a control character or an unusual line break here";
        return Err(Refusal {
            position: Position { line: line + 1, column: column + 1, length: 1 },
            reason: Reason::Rule(reason.to_owned()),
            help: Some("remove it: a cluster file is plain text in UTF-8"),
        });
    }
    Ok(())
}

/// Finds the tab that indents a line, if a text is not YAML because of it. The parsers describe
/// that in several ways, some of them at the value before the tab.
fn indented_by_tab(text: &str, refusal: &Refusal) -> Option<Refusal> {
    let Reason::Syntax(words) = &refusal.reason else { return None };
    let lines = if words.contains("tab") { usize::MAX } else { 1 };
    let tab = |(index, line): (usize, &str)| {
        let before = line.len() - line.trim_start_matches([' ', '-', '?']).len();
        let length = line[before..].len() - line[before..].trim_start_matches('\t').len();
        (length > 0).then_some(Position { line: index + 1, column: before + 1, length })
    };
    let first = refusal.position.line.saturating_sub(1);
    let position = text.lines().enumerate().skip(first).take(lines).find_map(tab)?;
    let reason = "there is a tab here, and YAML allows only blanks for indentation".to_owned();
    Some(Refusal { position, reason: Reason::Rule(reason), help: Some("write blanks instead") })
}

fn not_yaml(error: &yaml::Error) -> Refusal {
    let position = error.location().map_or(START, |location| Position {
        line: location.line(),
        column: location.column(),
        length: 1,
    });
    Refusal { position, reason: Reason::Syntax(error.to_string()), help: Some(NOT_YAML) }
}

/// Combines values and positions, which come from two parsers. If the parsers disagree about the structure, the file is
/// ambiguous for people as well, and is refused.
fn join(value: Value, spot: Spot, spots: &Spots) -> Result<Node, Refusal> {
    let children = spots.children(spot);
    let kind = match value {
        Value::Scalar(kind) if children.is_empty() => kind,
        Value::List(items) if items.len() == children.len() => {
            let pairs = items.into_iter().zip(children);
            Kind::List(pairs.map(|(item, at)| join(item, *at, spots)).collect::<Result<_, _>>()?)
        }
        Value::Map(entries) if entries.len() == children.len() => {
            let named = |(value, at): (Value, &Spot)| {
                let key = spots.key(*at).unwrap_or_default().to_owned();
                Ok((key, join(value, *at, spots)?))
            };
            Kind::Map(entries.into_iter().zip(children).map(named).collect::<Result<_, _>>()?)
        }
        Value::Scalar(_) | Value::List(_) | Value::Map(_) => {
            let reason = "this is ambiguous: two YAML parsers read it in different ways";
            return Err(Refusal {
                position: spots.position(spot),
                reason: Reason::Rule(reason.to_owned()),
                help: Some("write it more simply: use quotes or a separate line"),
            });
        }
    };
    Ok(Node { spot, kind })
}

/// A value as `serde_yaml` reads it. The `Value` of `serde_yaml` stops at a key that occurs twice, and cannot report
/// more problems.
#[derive(Debug)]
enum Value {
    Scalar(Kind),
    List(Vec<Value>),
    Map(Vec<Value>),
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ValueVisitor)
    }
}

struct ValueVisitor;

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a YAML value")
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Scalar(Kind::Null))
    }

    fn visit_none<E: Error>(self) -> Result<Value, E> {
        self.visit_unit()
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Scalar(Kind::Bool(value)))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Value, E> {
        self.visit_i128(value.into())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Value, E> {
        self.visit_i128(value.into())
    }

    fn visit_i128<E: Error>(self, value: i128) -> Result<Value, E> {
        Ok(Value::Scalar(Kind::Int(value)))
    }

    fn visit_u128<E: Error>(self, value: u128) -> Result<Value, E> {
        self.visit_i128(i128::try_from(value).unwrap_or(i128::MAX))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        Ok(Value::Scalar(Kind::Float(value)))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Value, E> {
        Ok(Value::Scalar(Kind::Text(value.to_owned())))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = seq.next_element()? {
            items.push(item);
        }
        Ok(Value::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut values = Vec::new();
        // The text and the position of the key come from the other parser.
        while let Some((_key, value)) = map.next_entry::<Value, Value>()? {
            values.push(value);
        }
        Ok(Value::Map(values))
    }
}
