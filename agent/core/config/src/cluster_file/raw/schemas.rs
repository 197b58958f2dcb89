//! The JSON Schema of plain values. The reader accepts a number in quotes and a text that looks
//! like a number, and so do editors.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use trilith_types::names::QUOTED;

/// A whole number.
pub(super) enum Number {}

impl JsonSchema for Number {
    fn schema_name() -> Cow<'static, str> {
        "Number".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "description": "A whole number.",
            "type": ["integer", "string"],
            "minimum": 0,
            "pattern": QUOTED
        })
    }
}

/// A truth value.
pub(super) enum YesOrNo {}

impl JsonSchema for YesOrNo {
    fn schema_name() -> Cow<'static, str> {
        "YesOrNo".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "description": "`true` or `false`, or one of the words `yes`, `no`, `on` and `off`.",
            "type": ["boolean", "string"],
            "pattern": "^([Tt]rue|TRUE|[Ff]alse|FALSE|[Yy]es|YES|[Nn]o|NO|[Oo]n|ON|[Oo]ff|OFF)$"
        })
    }
}

/// A text without a rule.
pub(super) enum Text {}

impl JsonSchema for Text {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Text".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": ["string", "number"] })
    }
}
