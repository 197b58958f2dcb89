//! The one deserializer of all bodies. It accepts and refuses what `serde_json` does, and notes where.
//!
//! Adapters such as `serde_ignored` and `serde_path_to_error` wrap each visitor in types of their own, so they are compiled
//! again for each type of each request. This reader hands the visitors on as they are.

use std::slice;

use serde::de::{
    Deserialize as _, DeserializeSeed, Deserializer, EnumAccess, Error as _, Expected, MapAccess,
    SeqAccess, Unexpected, VariantAccess, Visitor,
};
use serde::forward_to_deserialize_any;
use serde_json::{Error, Map, Number, Value, map};

use super::escaped;

/// The places that a [`Reader`] has noted, as JSON pointers (RFC 6901). They leave out the names of variants.
#[derive(Default)]
pub(super) struct Places {
    /// The value that is being read. After an error, this is the wrong value.
    pub(super) current: String,
    /// The fields that their types do not have.
    pub(super) unknown: Vec<String>,
}

impl Places {
    /// Goes to a field or an item of the value whose pointer has this length.
    fn enter(&mut self, parent_length: usize, key: &str) {
        self.current.truncate(parent_length);
        self.current.push('/');
        self.current.push_str(&escaped(key));
    }
}

/// Reads one value.
pub(super) struct Reader<'a, 'de> {
    pub(super) value: &'de Value,
    pub(super) places: &'a mut Places,
}

/// Leaves values without parts to `serde_json`.
macro_rules! scalars {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.value.$method(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Reader<'_, 'de> {
    type Error = Error;

    scalars! {
        deserialize_bool deserialize_char deserialize_str deserialize_string deserialize_identifier
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128
        deserialize_f32 deserialize_f64 deserialize_bytes deserialize_byte_buf deserialize_unit
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.value {
            Value::Null => visitor.visit_unit(),
            Value::Bool(value) => visitor.visit_bool(*value),
            Value::Number(number) => number.deserialize_any(visitor),
            Value::String(text) => visitor.visit_borrowed_str(text),
            Value::Array(_) => self.deserialize_seq(visitor),
            Value::Object(_) => self.deserialize_map(visitor),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.places.unknown.push(self.places.current.clone());
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.value.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let Value::Array(array) = self.value else { return Err(wrong_type(self.value, &visitor)) };
        let parent_length = self.places.current.len();
        let mut items = Items { left: array.iter(), index: 0, parent_length, places: self.places };
        let value = visitor.visit_seq(&mut items)?;
        if items.index < array.len() {
            return Err(Error::invalid_length(array.len(), &"fewer elements in array"));
        }
        Ok(value)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let Value::Object(map) = self.value else { return Err(wrong_type(self.value, &visitor)) };
        let parent_length = self.places.current.len();
        let mut fields =
            Fields { left: map.iter(), pending: None, parent_length, places: self.places };
        let value = visitor.visit_map(&mut fields)?;
        if fields.left.len() > 0 {
            return Err(Error::invalid_length(map.len(), &"fewer elements in map"));
        }
        Ok(value)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if self.value.is_array() {
            self.deserialize_seq(visitor)
        } else {
            self.deserialize_map(visitor)
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let variant = match self.value {
            Value::String(name) => Variant { name, content: None },
            Value::Object(map) => {
                let (name, value) = only_field(map)?;
                Variant { name, content: Some(Reader { value, places: self.places }) }
            }
            other => return Err(wrong_type(other, &"string or map")),
        };
        visitor.visit_enum(variant)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }
}

/// The items of an array.
struct Items<'a, 'de> {
    left: slice::Iter<'de, Value>,
    index: usize,
    parent_length: usize,
    places: &'a mut Places,
}

impl<'de> SeqAccess<'de> for Items<'_, 'de> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        let Some(value) = self.left.next() else { return Ok(None) };
        self.places.enter(self.parent_length, &self.index.to_string());
        self.index += 1;
        let item = seed.deserialize(Reader { value, places: self.places })?;
        self.places.current.truncate(self.parent_length);
        Ok(Some(item))
    }
}

/// The fields of an object.
struct Fields<'a, 'de> {
    left: map::Iter<'de>,
    /// The field whose key has been read, but not its value.
    pending: Option<(&'de String, &'de Value)>,
    parent_length: usize,
    places: &'a mut Places,
}

impl<'de> MapAccess<'de> for Fields<'_, 'de> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        self.pending = self.left.next();
        let Some((key, _)) = self.pending else { return Ok(None) };
        let read = seed.deserialize(Key(key));
        if read.is_err() {
            self.places.enter(self.parent_length, key);
        }
        read.map(Some)
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Error> {
        let Some((key, value)) = self.pending.take() else {
            return Err(Error::custom("value is missing"));
        };
        self.places.enter(self.parent_length, key);
        let field = seed.deserialize(Reader { value, places: self.places })?;
        self.places.current.truncate(self.parent_length);
        Ok(field)
    }
}

/// The key of a field, or the name of a variant.
struct Key<'de>(&'de str);

/// JSON has the integers among the keys in quotes.
macro_rules! integers {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            number(self.0)?.deserialize_any(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Key<'de> {
    type Error = Error;

    integers! {
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64
    }

    forward_to_deserialize_any! {
        bool f32 f64 char str string bytes byte_buf option unit unit_struct seq tuple tuple_struct
        map struct identifier ignored_any
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_borrowed_str(self.0)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_enum(Variant { name: self.0, content: None })
    }
}

/// A variant of an enum: a string, or an object with one field.
struct Variant<'a, 'de> {
    name: &'de str,
    content: Option<Reader<'a, 'de>>,
}

impl<'de> EnumAccess<'de> for Variant<'_, 'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<(T::Value, Self), Error> {
        Ok((seed.deserialize(Key(self.name))?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        self.content.map_or(Ok(()), <()>::deserialize)
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        match self.content {
            Some(content) => seed.deserialize(content),
            None => Err(wrong_content(None, "newtype variant")),
        }
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        match self.content {
            Some(content) if content.value.is_array() => content.deserialize_seq(visitor),
            other => Err(wrong_content(other.map(|content| content.value), "tuple variant")),
        }
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.content {
            Some(content) if content.value.is_object() => content.deserialize_map(visitor),
            other => Err(wrong_content(other.map(|content| content.value), "struct variant")),
        }
    }
}

fn only_field(map: &Map<String, Value>) -> Result<(&String, &Value), Error> {
    let field = map.iter().next().filter(|_| map.len() == 1);
    field.ok_or_else(|| Error::invalid_value(Unexpected::Map, &"map with a single key"))
}

fn number(key: &str) -> Result<Number, Error> {
    key.parse().map_err(|_| Error::custom("invalid value: expected key to be a number in quotes"))
}

fn wrong_content(content: Option<&Value>, expected: &str) -> Error {
    Error::invalid_type(content.map_or(Unexpected::UnitVariant, unexpected), &expected)
}

fn wrong_type(value: &Value, expected: &dyn Expected) -> Error {
    Error::invalid_type(unexpected(value), expected)
}

fn unexpected(value: &Value) -> Unexpected<'_> {
    match value {
        Value::Null => Unexpected::Unit,
        Value::Bool(value) => Unexpected::Bool(*value),
        Value::Number(number) => match (number.as_u64(), number.as_i64()) {
            (Some(unsigned), _) => Unexpected::Unsigned(unsigned),
            (None, Some(signed)) => Unexpected::Signed(signed),
            (None, None) => Unexpected::Float(number.as_f64().unwrap_or_default()),
        },
        Value::String(text) => Unexpected::Str(text),
        Value::Array(_) => Unexpected::Seq,
        Value::Object(_) => Unexpected::Map,
    }
}
