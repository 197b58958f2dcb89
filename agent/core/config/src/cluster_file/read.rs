//! Reads the tree into the raw types with serde, in one pass. Every wrong value and unknown key is reported with its
//! position, and reading continues with the next one.

mod parts; // access to lists, maps and positions for serde's visitors
mod plain; // numbers and truth values in all their spellings

use std::cell::RefCell;
use std::fmt;

use serde::de::{Deserialize, Deserializer, Error as _, Visitor};
use trilith_types::names::{INSTEAD, QUANTITY};

use super::document::{Kind, Node};
use super::given::{GIVEN, OR_AUTO};
use super::problem::{Draft, Problems, error};
use super::spots::Spots;
use super::tidy::is_secret_key;
use parts::{Entries, Items, Next, Placed, Word};

pub(super) use plain::whole_number;

/// Reads a `T`. Returns `None` after reporting an error in `problems`.
pub(super) fn read<'a, T: Deserialize<'a>>(
    node: &'a Node,
    spots: &'a Spots,
    problems: &'a RefCell<Problems>,
) -> Option<T> {
    let reader = Reader { node, spots, problems };
    reader.place(T::deserialize(reader)).ok()
}

/// An error. It arises in serde, where its position is unknown, and is reported where the position is known.
#[derive(Debug)]
enum ReadError {
    /// The error has not been reported yet.
    New(String),
    /// The error has been reported.
    Told,
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::New(reason) => f.write_str(reason),
            Self::Told => f.write_str("already reported"),
        }
    }
}

impl std::error::Error for ReadError {}

impl serde::de::Error for ReadError {
    fn custom<T: fmt::Display>(reason: T) -> Self {
        Self::New(reason.to_string())
    }
}

#[derive(Clone, Copy)]
struct Reader<'a> {
    node: &'a Node,
    spots: &'a Spots,
    problems: &'a RefCell<Problems>,
}

/// Splits a message of a value's type into the reason and the advice.
fn with_advice(message: &str) -> (&str, Option<String>) {
    match message.split_once(INSTEAD) {
        Some((reason, instead)) => (reason, Some(format!("write {instead}"))),
        None => (message, None),
    }
}

/// The error for a value, from the message of its type.
pub(super) fn refused(value: &Node, message: &str) -> Draft {
    let (reason, help) = with_advice(message);
    help.into_iter().fold(error(value.spot, reason), Draft::help)
}

impl<'a> Reader<'a> {
    /// The text of the value, as it is in the file. Empty for lists and maps.
    fn text(self) -> &'a str {
        self.spots.scalar(self.node.spot).unwrap_or_default()
    }

    fn tell(self, reason: impl Into<String>, help: Option<String>) -> ReadError {
        let mut draft = error(self.node.spot, reason);
        if let Some(help) = help {
            draft = draft.help(help);
        }
        self.problems.borrow_mut().push(draft);
        ReadError::Told
    }

    /// Reports an error that has not been reported yet, at the position of this value.
    fn place<T>(self, result: Result<T, ReadError>) -> Result<T, ReadError> {
        result.map_err(|error| match error {
            ReadError::New(message) => {
                let (reason, help) = with_advice(&message);
                self.tell(reason, help)
            }
            ReadError::Told => ReadError::Told,
        })
    }

    fn expected(self, what: &str, help: Option<String>) -> ReadError {
        self.tell(format!("{what} is expected here, not {}", self.node.kind.describe()), help)
    }

    fn integer(self, least: i128, most: i128) -> Result<i128, ReadError> {
        let what = "a whole number";
        match whole_number(&self.node.kind, self.text()) {
            Ok(value) if (least..=most).contains(&value) => Ok(value),
            Ok(_) => {
                Err(self.tell(format!("{what} from {least} to {most} is expected here"), None))
            }
            Err(clear) => Err(self.expected(what, clear.map(|number| format!("write {number}")))),
        }
    }
}

impl Kind {
    fn describe(&self) -> &'static str {
        match self {
            Self::Null => "nothing",
            Self::Bool(_) => "true or false",
            Self::Int(_) => "a number",
            Self::Float(_) => "a decimal number",
            Self::Text(_) => "a text",
            Self::List(_) => "a list",
            Self::Map(_) => "a map",
        }
    }
}

macro_rules! integers {
    ($($method:ident, $visit:ident, $type:ty;)*) => {
        $(
            fn $method<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, ReadError> {
                let value = self.integer(<$type>::MIN.into(), <$type>::MAX.into())?;
                let value = <$type>::try_from(value).map_err(ReadError::custom)?;
                self.place(visitor.$visit(value))
            }
        )*
    };
}

impl<'a> Deserializer<'a> for Reader<'a> {
    type Error = ReadError;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, ReadError> {
        match &self.node.kind {
            Kind::Null => self.place(visitor.visit_unit()),
            Kind::Bool(value) => self.place(visitor.visit_bool(*value)),
            Kind::Int(value) => self.place(visitor.visit_i128(*value)),
            Kind::Float(value) => self.place(visitor.visit_f64(*value)),
            Kind::Text(text) => self.place(visitor.visit_borrowed_str(text)),
            Kind::List(_) => self.deserialize_seq(visitor),
            Kind::Map(_) => self.deserialize_map(visitor),
        }
    }

    integers! {
        deserialize_u8, visit_u8, u8;
        deserialize_u16, visit_u16, u16;
        deserialize_u32, visit_u32, u32;
        deserialize_u64, visit_u64, u64;
    }

    fn deserialize_bool<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, ReadError> {
        match plain::truth(&self.node.kind) {
            Some(value) => self.place(visitor.visit_bool(value)),
            None => Err(self.expected("true or false", None)),
        }
    }

    fn deserialize_str<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, ReadError> {
        match &self.node.kind {
            Kind::Text(text) => self.place(visitor.visit_borrowed_str(text)),
            // A serial number, a label or a MAC address can look like a number. Its text is
            // complete, with zeros at both ends.
            Kind::Int(_) | Kind::Float(_) => self.place(visitor.visit_borrowed_str(self.text())),
            Kind::Bool(_) => {
                let help = "if it is meant as a text, put it in quotes".to_owned();
                Err(self.expected("a text", Some(help)))
            }
            Kind::Null | Kind::List(_) | Kind::Map(_) => Err(self.expected("a text", None)),
        }
    }

    fn deserialize_string<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, ReadError> {
        self.deserialize_str(visitor)
    }

    fn deserialize_seq<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, ReadError> {
        match &self.node.kind {
            Kind::List(items) => self.place(visitor.visit_seq(Items { reader: self, items })),
            _ => Err(self.expected("a list", Some("write [a, b] or lines with '- '".to_owned()))),
        }
    }

    fn deserialize_map<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, ReadError> {
        match &self.node.kind {
            Kind::Map(entries) => {
                self.place(visitor.visit_map(Entries { reader: self, known: None, rest: entries }))
            }
            _ => Err(self.expected("a map", Some("write `name: value` lines below it".to_owned()))),
        }
    }

    fn deserialize_struct<V: Visitor<'a>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        let Kind::Map(entries) = &self.node.kind else {
            return Err(self.expected("a map", Some(format!("its keys are {}", list(fields)))));
        };
        for (key, value) in entries.iter().filter(|(key, _)| !fields.contains(&key.as_str())) {
            Reader { node: value, ..self }.tell_unknown(key, fields);
        }
        self.place(visitor.visit_map(Entries { reader: self, known: Some(fields), rest: entries }))
    }

    fn deserialize_enum<V: Visitor<'a>>(
        self,
        _name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        match &self.node.kind {
            Kind::Text(text) => {
                if let Some(word) = variants.iter().find(|it| it.eq_ignore_ascii_case(text)) {
                    return self.place(visitor.visit_enum(Word(word)));
                }
                let nearest = nearest(text, variants).map(|word| format!("did you mean {word}?"));
                Err(self.tell(format!("one of {} is expected here", list(variants)), nearest))
            }
            _ => Err(self.expected(&format!("one of {}", list(variants)), None)),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        if name == GIVEN {
            return visitor.visit_seq(Placed { reader: self, next: Next::Place });
        }
        if name == OR_AUTO
            && let Kind::Text(text) = &self.node.kind
        {
            return match text.as_str() {
                "auto" => self.place(visitor.visit_unit()),
                _ => Err(self.expected("`auto` or a map", None)),
            };
        }
        if name == QUANTITY && matches!(self.node.kind, Kind::Int(_) | Kind::Float(_)) {
            let help = "write a unit: 500GB or 4GiB for a size, 30s or 10m for a time";
            return Err(self.tell("a number without a unit", Some(help.to_owned())));
        }
        self.place(visitor.visit_newtype_struct(self))
    }

    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, ReadError> {
        match self.node.kind {
            Kind::Null => self.place(visitor.visit_none()),
            _ => self.place(visitor.visit_some(self)),
        }
    }

    serde::forward_to_deserialize_any! {
        <V: Visitor<'a>>
        i8 i16 i32 i64 i128 u128 f32 f64 char bytes byte_buf unit unit_struct tuple tuple_struct
        identifier ignored_any
    }
}

impl Reader<'_> {
    fn tell_unknown(self, key: &str, known: &[&str]) {
        // `tidy` has reported this key as a secret.
        if is_secret_key(key) && self.spots.is_secret(self.node.spot) {
            return;
        }
        self.problems.borrow_mut().push(unknown(self.node, key, known));
    }
}

/// The error for a value whose key is none of the known ones.
pub(super) fn unknown(value: &Node, key: &str, known: &[&str]) -> Draft {
    let help = nearest(key, known).map_or_else(
        || format!("the keys here are {}", list(known)),
        |word| format!("did you mean `{word}`? The keys here are {}", list(known)),
    );
    error(value.spot, format!("unknown key `{key}`")).on_key().help(help)
}

/// Joins words: `a, b, c`.
fn list(words: &[&str]) -> String {
    words.join(", ")
}

/// The most similar known word, if it is similar enough.
pub fn nearest<'w>(word: &str, known: &[&'w str]) -> Option<&'w str> {
    let likeness = |candidate: &str| {
        let plain = |text: &str| text.to_ascii_lowercase().replace('-', "_");
        strsim::jaro_winkler(&plain(word), &plain(candidate))
    };
    let ranked = known.iter().map(|candidate| (*candidate, likeness(candidate)));
    let best = ranked.max_by(|(_, a), (_, b)| a.total_cmp(b));
    best.filter(|(_, likeness)| *likeness > 0.75).map(|(candidate, _)| candidate)
}
