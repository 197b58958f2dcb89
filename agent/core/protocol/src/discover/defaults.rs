//! Reads `node_defaults.osds`. The rules of a node replace that whole list, so the proposal must keep
//! what a person has written there.

use trilith_types::yaml::{self, Value};

/// The disks that the template of `trilith cluster init` chooses.
const EXAMPLE: &str = "{kind: nvme, min_size: 400GB}";

/// The rules for OSDs that the nodes share.
#[derive(Debug, Default)]
pub(super) struct Defaults {
    /// The rules, if a person has chosen their disks.
    pub(super) chosen: Option<Vec<Value>>,
    /// The end of each rule that replaces them, such as `, encrypted: true`.
    pub(super) settings: String,
}

impl Defaults {
    /// Reads them from a cluster file.
    pub(super) fn of(text: &str) -> Self {
        // The text has been checked, so neither step fails.
        let mut file: Value = yaml::from_str(text).unwrap_or_default();
        let _merged = file.apply_merge();
        let Some(rules) = file["node_defaults"]["osds"].as_sequence() else {
            return Self::default();
        };
        let setting = |key: &str, value: &Value| format!(", {key}: {}", flow(value));
        if let [rule] = rules.as_slice()
            && yaml::from_str::<Value>(EXAMPLE).is_ok_and(|example| rule["disk"] == example)
            && rule["db"].is_null()
            && rule["system_size"].is_null()
        {
            let keys = rule.as_mapping().into_iter().flatten();
            let keys = keys.filter_map(|(key, value)| Some((key.as_str()?, value)));
            let others = keys.filter(|(key, _)| !["disk", "count"].contains(key));
            let settings = others.map(|(key, value)| setting(key, value)).collect();
            return Self { chosen: None, settings };
        }
        // The other settings belong to the chosen disks, and may be wrong for other ones.
        let encrypted = rules.iter().map(|rule| &rule["encrypted"]).find(|value| is_on(value));
        let settings = encrypted.map_or_default(|value| setting("encrypted", value));
        Self { chosen: Some(rules.clone()), settings }
    }
}

fn is_on(value: &Value) -> bool {
    let word = value.as_str().map(str::to_lowercase);
    value.as_bool() == Some(true) || matches!(word.as_deref(), Some("true" | "yes" | "on" | "y"))
}

/// A value as YAML in one line.
pub(super) fn flow(value: &Value) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

/// The number of disks that a rule asks for.
pub(super) fn count(rule: &Value) -> usize {
    flow(&rule["count"]).trim_matches('"').parse().unwrap_or(1)
}
