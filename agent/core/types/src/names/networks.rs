//! Names and numbers for the networks of VMs.

use std::fmt;
use std::ops::RangeInclusive;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::hosts::is_label;
use super::{BadValue, nearest, require, text_value};

text_value! {
    /// The name of a network of VMs, a trunk, a tenant, a security group or a public address: one DNS label in lower case.
    NetName: "string" like "^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$",
    str::to_owned,
    |name| require(
        is_label(name),
        "this name has 1 to 63 characters of a-z, 0-9 and '-', and neither begins nor ends with '-'",
    )
    .map_err(|bad| bad.instead(nearest::label(name)))
}

impl std::borrow::Borrow<str> for NetName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

/// A number above 0, or a range of them such as `100-199`.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "String", into = "String")]
#[schemars(extend("type" = ["string", "integer"], "pattern" = "^[0-9]+( ?- ?[0-9]+)?$"))]
pub struct Span(u32, u32);

impl Span {
    /// The numbers from `first` to `last`. `first` must not be above `last`.
    pub const fn new(first: u32, last: u32) -> Self {
        Self(first, last)
    }

    /// All numbers.
    pub fn all(self) -> RangeInclusive<u32> {
        self.0..=self.1
    }

    /// The highest number.
    pub fn last(self) -> u32 {
        self.1
    }

    /// Whether it contains a number.
    pub fn contains(self, number: impl Into<u32>) -> bool {
        self.all().contains(&number.into())
    }
}

impl TryFrom<String> for Span {
    type Error = BadValue;

    fn try_from(text: String) -> Result<Self, BadValue> {
        let (first, last) = text.split_once('-').unwrap_or((&text, &text));
        match (first.trim().parse(), last.trim().parse()) {
            (Ok(first @ 1..), Ok(last)) if first <= last => Ok(Self(first, last)),
            _ => Err(BadValue(
                "a number above 0 is expected here, or a range such as 100-199".into(),
            )),
        }
    }
}

impl From<Span> for String {
    fn from(span: Span) -> Self {
        span.to_string()
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 == self.1 { self.0.fmt(f) } else { write!(f, "{}-{}", self.0, self.1) }
    }
}
