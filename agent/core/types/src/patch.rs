//! JSON merge patches (RFC 7396), which are the body of every PATCH request of the API.

use serde_json::{Map, Value};

/// Applies a patch: objects are merged, `null` removes a field, and every other value replaces the present one.
pub fn merge(target: &mut Value, patch: &Value) {
    let Value::Object(patch) = patch else { return target.clone_from(patch) };
    let mut fields = if let Value::Object(fields) = target.take() { fields } else { Map::new() };
    for (key, value) in patch {
        if value.is_null() {
            fields.remove(key);
        } else {
            merge(fields.entry(key.as_str()).or_insert(Value::Null), value);
        }
    }
    *target = Value::Object(fields);
}

/// The patch that turns `old` into `new`: all of `new`, and `null` for each field that only `old` has.
///
/// It repeats the fields that stay. So an API of release 0.3, which replaces instead of merging, either refuses it or comes to
/// the same result.
pub fn replacing(old: &Value, new: &Value) -> Value {
    let (Value::Object(old), Value::Object(fields)) = (old, new) else { return new.clone() };
    let mut patch = fields.clone();
    for (key, was) in old {
        patch.insert(key.clone(), fields.get(key).map_or(Value::Null, |it| replacing(was, it)));
    }
    Value::Object(patch)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn patch_merges_objects_removes_with_null_and_replaces_the_rest() {
        let mut target = json!({"a": {"b": 1, "c": 2}, "list": [1, 2], "text": "x", "stays": 3});
        merge(&mut target, &json!({"a": {"b": null}, "list": [3], "text": {"d": 4, "e": null}}));
        assert_eq!(target, json!({"a": {"c": 2}, "list": [3], "text": {"d": 4}, "stays": 3}));
    }

    fn document() -> impl Strategy<Value = Value> {
        (0..3).prop_map(Value::from).prop_recursive(3, 16, 3, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
                prop::collection::btree_map("[abc]", inner, 0..3).prop_map(|it| json!(it)),
            ]
        })
    }

    proptest! {
        #[test]
        fn replacing_patch_gives_exactly_the_new_document(mut old in document(), new in document()) {
            let patch = replacing(&old, &new);
            merge(&mut old, &patch);
            prop_assert_eq!(old, new);
        }
    }
}
