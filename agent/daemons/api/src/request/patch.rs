//! The body of every PATCH request: a JSON merge patch (RFC 7396).

use axum::extract::{FromRequest, Request};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use trilith_cluster::records::Refusal;
use trilith_cluster::vms::api::Fault;
use trilith_types::patch::merge;

use super::{Strict, UNKNOWN, escaped, typed};
use crate::failure::Failure;

/// The number of fields with `null` whose names are checked. Each check parses the request again.
const CHECKED: usize = 100;

/// The fields of a PATCH request.
pub(crate) struct Patch(pub(crate) Map<String, Value>);

impl<S: Send + Sync> FromRequest<S> for Patch {
    type Rejection = Failure;

    async fn from_request(request: Request, state: &S) -> Result<Self, Failure> {
        Strict::from_request(request, state).await.map(|Strict(fields)| Self(fields))
    }
}

impl Patch {
    /// Whether the request has this field.
    pub(crate) fn names(&self, field: &str) -> bool {
        self.0.contains_key(field)
    }

    /// The new value of each field that the request names.
    ///
    /// `present` has those fields that are objects, into which the request is merged. Take them from the records of the
    /// transaction. `defaults` has the fields that `null` may reset.
    pub(crate) fn change<T: DeserializeOwned>(
        &self,
        present: &Value,
        defaults: &Value,
    ) -> Result<T, Refusal> {
        let (mut merged, mut faults) = (Map::new(), Vec::new());
        for (key, patch) in &self.0 {
            let mut value = present[key].clone();
            merge(&mut value, patch);
            if let Some(value) = if patch.is_null() { defaults.get(key) } else { Some(&value) } {
                merged.insert(key.clone(), value.clone());
            } else {
                let reason = "`null` resets a field, and there is no default: leave the field out";
                faults.push(Fault::new(format!("/{}", escaped(key)), reason));
            }
        }
        let merged = Value::Object(merged);
        let nulls = self.0.iter().flat_map(|(key, it)| nulls(&format!("/{}", escaped(key)), it));
        faults.extend(nulls.take(CHECKED).filter_map(|it| unknown::<T>(&merged, it)));
        match typed(&merged) {
            Ok(change) if faults.is_empty() => Ok(change),
            parsed => {
                faults.extend(parsed.err().unwrap_or_default());
                Err(Refusal::Faults(faults))
            }
        }
    }
}

/// The fields with `null` below a place, each with the JSON pointer of its object.
fn nulls<'a>(place: &str, patch: &'a Value) -> Vec<(String, &'a str)> {
    let below = |(key, value): (&'a String, &'a Value)| {
        if value.is_null() {
            vec![(place.to_owned(), key.as_str())]
        } else {
            nulls(&format!("{place}/{}", escaped(key)), value)
        }
    };
    patch.as_object().into_iter().flatten().flat_map(below).collect()
}

/// The fault of a misspelt field with `null`, which a merge alone would skip.
fn unknown<T: DeserializeOwned>(merged: &Value, (place, key): (String, &str)) -> Option<Fault> {
    let (mut probe, pointer) = (merged.clone(), format!("{place}/{}", escaped(key)));
    probe.pointer_mut(&place)?.as_object_mut()?.insert(key.to_owned(), Value::Null);
    typed::<T>(&probe).err()?.into_iter().find(|it| it.pointer == pointer && it.reason == UNKNOWN)
}
