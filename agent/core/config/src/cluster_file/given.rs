//! Values of the raw file with their positions. A wrong value is kept as such, so that reading continues and all
//! problems are found at once.

use std::fmt;
use std::marker::PhantomData;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};

use super::spots::Spot;

/// A value of the file, if it was given.
#[derive(Debug, Clone, Default)]
pub(super) enum Given<T> {
    /// The key is missing or has no value.
    #[default]
    Absent,
    /// The value is wrong, which has already been reported.
    Wrong,
    /// The value has the right type.
    Is(T, Spot),
}

impl<T> Given<T> {
    /// The value, if it is valid.
    pub(super) fn get(&self) -> Option<&T> {
        match self {
            Self::Is(value, _) => Some(value),
            Self::Absent | Self::Wrong => None,
        }
    }

    /// The value and its position, if it is valid.
    pub(super) fn at(&self) -> Option<(&T, Spot)> {
        match self {
            Self::Is(value, spot) => Some((value, *spot)),
            Self::Absent | Self::Wrong => None,
        }
    }

    /// Whether no value was given. A wrong value is not absent.
    pub(super) fn is_absent(&self) -> bool {
        matches!(self, Self::Absent)
    }

    /// Converts the value, if it is valid.
    pub(super) fn map<U>(self, convert: impl FnOnce(T) -> U) -> Given<U> {
        match self {
            Self::Absent => Given::Absent,
            Self::Wrong => Given::Wrong,
            Self::Is(value, spot) => Given::Is(convert(value), spot),
        }
    }

    /// Returns `self`, or the default if no value was given.
    pub(super) fn or<'a>(&'a self, default: &'a Self) -> &'a Self {
        if self.is_absent() { default } else { self }
    }
}

/// The name by which the reader in [`super::read`] recognises [`Given`]. Other deserializers have no positions.
pub(super) const GIVEN: &str = "trilith::config::Given";

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Given<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_newtype_struct(GIVEN, GivenVisitor(PhantomData))
    }
}

struct GivenVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for GivenVisitor<T> {
    type Value = Given<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value with its place")
    }

    /// The reader passes first the position and then the value, unless that is null. An error ends here, because the
    /// reader has already reported it.
    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Given<T>, A::Error> {
        let spot = seq.next_element()?.map_or(Spot::ROOT, Spot::from_number);
        Ok(match seq.next_element() {
            Ok(Some(value)) => Given::Is(value, spot),
            Ok(None) => Given::Absent,
            Err(_told) => Given::Wrong,
        })
    }
}

impl<T: JsonSchema> JsonSchema for Given<T> {
    fn inline_schema() -> bool {
        T::inline_schema()
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        T::schema_name()
    }

    fn schema_id() -> std::borrow::Cow<'static, str> {
        T::schema_id()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        T::json_schema(generator)
    }
}

/// The name by which the reader in [`super::read`] recognises [`OrAuto`].
pub(super) const OR_AUTO: &str = "trilith::config::OrAuto";

/// A value, or the word `auto`.
#[derive(Debug, Clone)]
pub(super) enum OrAuto<T> {
    /// Trilith chooses the value.
    Auto,
    /// The operator has chosen this value.
    Is(T),
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for OrAuto<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_newtype_struct(OR_AUTO, OrAutoVisitor(PhantomData))
    }
}

struct OrAutoVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for OrAutoVisitor<T> {
    type Value = OrAuto<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value or `auto`")
    }

    /// The reader calls this for the word `auto`.
    fn visit_unit<E>(self) -> Result<OrAuto<T>, E> {
        Ok(OrAuto::Auto)
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, value: D) -> Result<OrAuto<T>, D::Error> {
        T::deserialize(value).map(OrAuto::Is)
    }
}

impl<T: JsonSchema> JsonSchema for OrAuto<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        format!("{}_or_auto", T::schema_name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let value = generator.subschema_for::<T>();
        schemars::json_schema!({ "anyOf": [{ "const": "auto" }, value] })
    }
}

/// A map whose keys are names chosen by the operator, in the order of the file.
#[derive(Debug, Clone)]
pub(super) struct Table<K, V>(pub(super) Vec<(Given<K>, Given<V>)>);

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<K, V> Table<K, V> {
    /// The entries with valid keys.
    pub(super) fn entries(&self) -> impl Iterator<Item = (&K, &Given<V>)> {
        self.0.iter().filter_map(|(key, value)| Some((key.get()?, value)))
    }
}

impl<'de, K: Deserialize<'de>, V: Deserialize<'de>> Deserialize<'de> for Table<K, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(TableVisitor(PhantomData))
    }
}

struct TableVisitor<K, V>(PhantomData<(K, V)>);

impl<'de, K: Deserialize<'de>, V: Deserialize<'de>> Visitor<'de> for TableVisitor<K, V> {
    type Value = Table<K, V>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Table<K, V>, A::Error> {
        let mut entries = Vec::new();
        while let Some(entry) = map.next_entry()? {
            entries.push(entry);
        }
        Ok(Table(entries))
    }
}

impl<K: JsonSchema, V: JsonSchema> JsonSchema for Table<K, V> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        format!("Map_of_{}", V::schema_name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let (key, value) = (generator.subschema_for::<K>(), generator.subschema_for::<V>());
        schemars::json_schema!({
            "type": "object",
            "propertyNames": key,
            "additionalProperties": value
        })
    }
}
