//! Reads and writes YAML.
//!
//! Only this module names the crate `serde_yaml`, which is no longer maintained. Another library
//! would have to provide what is listed here, and read all stored files in the same way.

use serde::de::DeserializeOwned;
use serde_yaml::Deserializer;
use serde_yaml::with::singleton_map_recursive;
pub use serde_yaml::{Error, Mapping, Value, from_slice, from_str, to_string, to_value};

/// Reads a text whose enums are maps with one key, as in JSON. [`from_str`] expects tags for them.
pub fn from_str_with_enums_as_maps<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
    singleton_map_recursive::deserialize(Deserializer::from_str(text))
}
