//! Reads the rules for disks in `node_defaults`. The rules of a node replace them, so the proposal
//! must keep what a person has written there.

use trilith_types::yaml::{self, Value};

/// The disks that the template of `trilith cluster init` chooses.
const EXAMPLE: &str = "{kind: nvme, min_size: 400GB}";
/// Its rule for the system disk.
const EXAMPLE_SYSTEM: &str = "{kind: ssd, max_size: 300GB}";

/// The rules for disks that the nodes share.
#[derive(Debug, Default)]
pub(super) struct Defaults {
    /// The rule of `system_disk` or `var_disk`, unless it is the template's and has no mirror.
    pub(super) system: Option<String>,
    /// The rule of `mirror_disk`.
    pub(super) mirror: Option<String>,
    /// Whether `system` is the rule of `var_disk`.
    pub(super) is_diskless: bool,
    /// The rules for OSDs, if a person has chosen their disks.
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
        let shared = &file["node_defaults"];
        let written = |key: &str| (!shared[key].is_null()).then(|| flow(&shared[key]));
        let (mirror, var) = (written("mirror_disk"), written("var_disk"));
        let is_diskless = var.is_some();
        let is_edited = mirror.is_some() || !is_example(&shared["system_disk"], EXAMPLE_SYSTEM);
        let system = var.or_else(|| written("system_disk").filter(|_| is_edited));
        let base = Self { system, mirror, is_diskless, ..Self::default() };
        let Some(rules) = shared["osds"].as_sequence() else { return base };
        let setting = |key: &str, value: &Value| format!(", {key}: {}", flow(value));
        if let [rule] = rules.as_slice()
            && is_example(&rule["disk"], EXAMPLE)
            && rule["db"].is_null()
            && rule["system_size"].is_null()
        {
            let keys = rule.as_mapping().into_iter().flatten();
            let keys = keys.filter_map(|(key, value)| Some((key.as_str()?, value)));
            let others = keys.filter(|(key, _)| !["disk", "count"].contains(key));
            let settings = others.map(|(key, value)| setting(key, value)).collect();
            return Self { settings, ..base };
        }
        // The other settings belong to the chosen disks, and may be wrong for other ones.
        let encrypted = rules.iter().map(|rule| &rule["encrypted"]).find(|value| is_on(value));
        let settings = encrypted.map_or_default(|value| setting("encrypted", value));
        Self { chosen: Some(rules.clone()), settings, ..base }
    }
}

fn is_example(rule: &Value, example: &str) -> bool {
    yaml::from_str::<Value>(example).is_ok_and(|example| *rule == example)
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
