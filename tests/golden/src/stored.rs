//! The recording of a used cluster, and the comparison of its data with the data that this release writes.

use std::path::PathBuf;

use trilith_types::yaml::{self, Value};

/// Returns the path of a file in the recording of a cluster of b6a04ed0.
pub fn recorded(name: &str) -> PathBuf {
    crate::repository("tests/released/b6a04ed0").join(name)
}

/// Returns the paths of the values in `stored` that are missing or different in `rewritten`. Both texts are YAML or
/// JSON. Fields may be added, and those that are null or have no elements may be left out.
///
/// # Errors
/// One of the texts cannot be parsed.
pub fn lost_values(stored: &str, rewritten: &str) -> Result<Vec<String>, yaml::Error> {
    let stored: Value = yaml::from_str(stored)?;
    let rewritten: Value = yaml::from_str(rewritten)?;
    Ok(lost(&stored, &rewritten, ""))
}

fn lost(stored: &Value, rewritten: &Value, path: &str) -> Vec<String> {
    match (stored, rewritten) {
        (Value::Mapping(fields), Value::Mapping(new)) => {
            let of_field = |(key, value): (&Value, &Value)| {
                let name = key.as_str().map_or_else(|| format!("{key:?}"), str::to_owned);
                lost(value, new.get(key).unwrap_or(&Value::Null), &format!("{path}/{name}"))
            };
            fields.iter().flat_map(of_field).collect()
        }
        (Value::Sequence(old), Value::Sequence(new)) if old.len() == new.len() => {
            let pairs = old.iter().zip(new).enumerate();
            pairs
                .flat_map(|(index, (old, new))| lost(old, new, &format!("{path}/{index}")))
                .collect()
        }
        (Value::Mapping(fields), Value::Null) if fields.is_empty() => Vec::new(),
        (Value::Sequence(elements), Value::Null) if elements.is_empty() => Vec::new(),
        _ if stored == rewritten => Vec::new(),
        _ => vec![path.to_owned()],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_and_changed_values_are_lost_and_new_ones_are_not() {
        let stored = r#"{"a":1,"b":[{"c":false,"d":"x"}],"e":null,"f":[],"g":[1,2]}"#;
        let rewritten = r#"{"a":2,"b":[{"d":"x","new":1}],"g":[1]}"#;
        assert_eq!(lost_values(stored, rewritten).unwrap(), ["/a", "/b/0/c", "/g"]);
        assert!(lost_values(stored, stored).unwrap().is_empty());
    }
}
