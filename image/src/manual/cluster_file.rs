//! Generates docs/reference/cluster-file.md from the schema of the cluster file and an example that has every key.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde_json::{Map, Value as Schema};
use trilith_config::cluster_file as config;
use trilith_types::yaml::{self, Value};

use super::{generated, table};

const EXAMPLE: &str = include_str!("every-key.yaml");
/// The keys that exclude others in [`EXAMPLE`].
const ALTERNATIVES: &str = "api: {certificate: {file: cloud.crt, key_file: cloud.key}}";

/// The prefix of a reference to a type of the schema.
const REFERENCE: &str = "#/$defs/";

/// Maximum length of an example on the page, in characters.
const MOST: usize = 50;

/// The introduction of the page.
const INTRODUCTION: &str = "\
The cluster file, `cluster.yaml`, describes a whole cluster. It is written by a person, kept in git, and contains no
secrets. `trilith cluster init` writes a commented one to start from, `trilith config check` reports every problem in it,
and `trilith config explain --node ID` shows what follows from it for a node.

In the tables, `[]` stands for the items of a list, and `NAME` for a name of your choice. The folder
`tests/clusters/valid` has whole cluster files.

Editors complete and check the file with the schema that `trilith config schema` prints. With the YAML language server,
save the schema beside the cluster file, and begin that with `# yaml-language-server: $schema=cluster.schema.json`.
";

/// The schema, and the examples and uses of its types.
struct Source {
    types: Map<String, Schema>,
    /// The keys of each type in the order of the example, with their first value there.
    examples: BTreeMap<String, Vec<(String, Value)>>,
    /// The paths of the keys that use each type.
    uses: BTreeMap<String, Vec<String>>,
}

/// Returns the text of the page.
pub(super) fn page() -> String {
    let root = serde_json::to_value(config::schema()).unwrap();
    let source = Source::new(&root);
    let mut text = format!(
        "# Cluster file\n\n{}\n\n{INTRODUCTION}",
        generated(
            "the doc comments in agent/core/config/src/cluster_file/raw and image/src/manual/every-key.yaml"
        )
    );
    let keys = source.keys("", &root);
    let is_section = |key: &&(String, &Schema)| !is_plain(source.resolve(key.1).1);
    let (sections, plain): (Vec<_>, Vec<_>) = keys.iter().partition(is_section);
    let plain: Vec<_> = plain.into_iter().cloned().collect();
    write!(text, "\n## General keys\n\n{}", source.table("", "", &root, &plain)).unwrap();
    for (key, property) in sections {
        let rows = source.section(key, property);
        write!(text, "\n## {key}\n\n{}\n\n{rows}", without_default(&description(property)).0)
            .unwrap();
    }
    for (name, uses) in source.uses.iter().filter(|(name, _)| source.is_shared(name)) {
        let definition = &source.types[name];
        let uses: Vec<String> = uses.iter().map(|path| format!("`{path}`")).collect();
        let keys = source.table(name, "", definition, &source.keys(name, definition));
        let about = description(definition);
        write!(text, "\n## {name}\n\n{about}\n\nUsed by {}.\n\n{keys}", uses.join(", ")).unwrap();
    }
    text + "\n## Types of values\n\n" + &source.values()
}

impl Source {
    fn new(root: &Schema) -> Self {
        let types = root["$defs"].as_object().unwrap().clone();
        let mut source = Self { types, examples: BTreeMap::new(), uses: BTreeMap::new() };
        source.learn("", root, &yaml::from_str(EXAMPLE).unwrap());
        source.learn("", root, &yaml::from_str(ALTERNATIVES).unwrap());
        source.count("", root);
        source
    }

    /// Returns the name and definition of the type that a property refers to. For a list or a map it is the type of the
    /// items.
    fn resolve<'a>(&'a self, property: &'a Schema) -> (&'a str, &'a Schema) {
        let alternative = property["anyOf"].as_array().and_then(|all| all.last());
        let inner = [alternative, property.get("items"), property.get("additionalProperties")];
        let inner = inner.into_iter().flatten().find(|it| it.is_object());
        if let Some(inner) = inner.filter(|_| property["properties"].is_null()) {
            return self.resolve(inner);
        }
        match property["$ref"].as_str().and_then(|name| name.strip_prefix(REFERENCE)) {
            Some(name) => (name, &self.types[name]),
            None => ("", property),
        }
    }

    /// Collects the examples of a type and of all types inside it.
    fn learn(&mut self, name: &str, definition: &Schema, value: &Value) {
        for (key, value) in value.as_mapping().into_iter().flatten() {
            let key = key.as_str().unwrap();
            let known = self.examples.entry(name.to_owned()).or_default();
            if known.iter().all(|(known, _)| known != key) {
                known.push((key.to_owned(), value.clone()));
            }
            let property = &definition["properties"][key];
            let (name, inner) = self.resolve(property);
            let (name, inner) = (name.to_owned(), inner.clone());
            for item in items(property, value) {
                self.learn(&name, &inner, item);
            }
        }
    }

    /// Records the paths that use each type with keys.
    fn count(&mut self, path: &str, definition: &Schema) {
        for (key, property) in definition["properties"].as_object().into_iter().flatten() {
            let path = format!("{path}{key}");
            let (name, inner) = self.resolve(property);
            let (name, inner) = (name.to_owned(), inner.clone());
            if is_plain(&inner) || name.is_empty() {
                continue;
            }
            let path = path + suffix(property);
            let uses = self.uses.entry(name).or_default();
            uses.push(path.clone());
            if uses.len() == 1 {
                self.count(&format!("{path}."), &inner);
            }
        }
    }

    /// Whether several keys use a type. Such a type has its own section.
    fn is_shared(&self, name: &str) -> bool {
        self.uses.get(name).is_some_and(|uses| uses.len() > 1)
    }

    /// Returns the keys of a type. Those in the example come first.
    fn keys<'a>(&self, name: &str, definition: &'a Schema) -> Vec<(String, &'a Schema)> {
        let properties = definition["properties"].as_object().unwrap();
        let shown = self.examples.get(name).into_iter().flatten().map(|(key, _)| key);
        let rest = properties.keys().filter(|key| self.example(name, key).is_none());
        shown.chain(rest).map(|key| (key.clone(), &properties[key])).collect()
    }

    fn example(&self, name: &str, key: &str) -> Option<&Value> {
        let known = self.examples.get(name)?.iter().find(|(known, _)| known == key);
        known.map(|(_, value)| value)
    }

    /// Formats the section of a top-level key, with a table of the keys below it.
    fn section(&self, key: &str, property: &Schema) -> String {
        let (name, definition) = self.resolve(property);
        if self.is_shared(name) {
            return format!(
                "Every `{key}{}` is a [{name}](#{}).\n",
                suffix(property),
                anchor(name)
            );
        }
        let prefix = format!("{key}{}.", suffix(property));
        self.table(name, &prefix, definition, &self.keys(name, definition))
    }

    fn table(
        &self,
        name: &str,
        prefix: &str,
        definition: &Schema,
        keys: &[(String, &Schema)],
    ) -> String {
        let head = ["key", "type", "default", "example", "meaning"];
        table(&head, &self.rows(name, prefix, definition, keys))
    }

    fn rows(
        &self,
        name: &str,
        prefix: &str,
        definition: &Schema,
        keys: &[(String, &Schema)],
    ) -> Vec<Vec<String>> {
        let required = definition["required"].as_array().cloned().unwrap_or_default();
        let mut rows = Vec::new();
        for (key, property) in keys {
            let (inner_name, inner) = self.resolve(property);
            let (meaning, default) = without_default(&description(property));
            let path = format!("{prefix}{key}");
            let is_required = required.iter().any(|it| it == key.as_str());
            let has_keys = !is_plain(inner);
            let example = self.example(name, key).filter(|_| !has_keys);
            let example = example.map_or_default(|value| format!("`{}`", cut(&flow(value))));
            assert!(has_keys || !example.is_empty(), "{path} is not in every-key.yaml");
            let default = if is_required { "required".into() } else { default };
            rows.push(vec![format!("`{path}`"), self.type_of(property), default, example, meaning]);
            if has_keys && !self.is_shared(inner_name) {
                let prefix = format!("{path}{}.", suffix(property));
                rows.extend(self.rows(inner_name, &prefix, inner, &self.keys(inner_name, inner)));
            }
        }
        rows
    }

    /// Formats the type of a property, with a link to its description.
    fn type_of(&self, property: &Schema) -> String {
        let (name, definition) = self.resolve(property);
        let one = if !is_plain(definition) {
            if self.is_shared(name) {
                format!("[{name}](#{})", anchor(name))
            } else {
                "keys below".into()
            }
        } else if name.is_empty() {
            let name = definition["type"].as_str().unwrap_or("text");
            name.replace("string", "text")
                .replace("boolean", "true or false")
                .replace("integer", "number")
        } else {
            let words = if words(definition).is_empty() {
                String::new()
            } else {
                format!(": {}", words(definition))
            };
            format!("[{name}](#types-of-values){words}")
        };
        match suffix(property) {
            "[]" if one == "keys below" => "list, keys below".into(),
            "[]" => format!("list of {one}"),
            ".NAME" => format!("{one} by name"),
            _ if property["anyOf"].is_array() => format!("`auto` or {one}"),
            _ => one,
        }
    }

    /// Formats the section with all types that have no keys.
    fn values(&self) -> String {
        let plain = self.types.iter().filter(|(_, definition)| is_plain(definition));
        let row = |(name, definition): (&String, &Schema)| {
            let mut text = description(definition);
            for one in definition["oneOf"].as_array().into_iter().flatten() {
                write!(text, " `{}`: {}", one["const"].as_str().unwrap(), description(one))
                    .unwrap();
            }
            vec![name.clone(), text]
        };
        table(&["type", "values"], &plain.map(row).collect::<Vec<_>>())
    }
}

/// Whether a type has no keys.
fn is_plain(definition: &Schema) -> bool {
    definition["properties"].is_null()
}

/// Lists the values that an enumeration allows. Empty for other types.
fn words(definition: &Schema) -> String {
    let described = definition["oneOf"].as_array().into_iter().flatten().map(|one| &one["const"]);
    let all = described.chain(definition["enum"].as_array().into_iter().flatten());
    let all = all.filter_map(Schema::as_str).map(|word| format!("`{word}`"));
    all.collect::<Vec<_>>().join(", ")
}

/// Returns the suffix for the path of a list or a map.
fn suffix(property: &Schema) -> &'static str {
    match (property["type"].as_str(), &property["additionalProperties"]) {
        (Some("array"), _) => "[]",
        (Some("object"), Schema::Object(_)) => ".NAME",
        _ => "",
    }
}

/// Returns the values of a property that have the type that [`Source::resolve`] returns.
fn items<'a>(property: &Schema, value: &'a Value) -> Vec<&'a Value> {
    match (suffix(property), value) {
        ("[]", Value::Sequence(all)) => all.iter().collect(),
        (".NAME", Value::Mapping(all)) => all.values().collect(),
        _ => vec![value],
    }
}

fn description(schema: &Schema) -> String {
    schema["description"].as_str().unwrap().replace('\n', " ")
}

/// Splits a description into the meaning of the key and its default.
fn without_default(text: &str) -> (String, String) {
    let (meaning, default) = text.split_once(" Default: ").unwrap_or((text, ""));
    (meaning.to_owned(), default.trim_end_matches('.').to_owned())
}

/// Returns the anchor of a heading, as GitHub creates it.
fn anchor(heading: &str) -> String {
    heading.to_lowercase()
}

/// Shortens a long value, such as a key.
fn cut(value: &str) -> String {
    match value.char_indices().nth(MOST) {
        Some((end, _)) => format!("{}…", &value[..end]),
        None => value.to_owned(),
    }
}

/// Formats a value on one line.
fn flow(value: &Value) -> String {
    match value {
        Value::Sequence(all) => {
            format!("[{}]", all.iter().map(flow).collect::<Vec<_>>().join(", "))
        }
        Value::Mapping(all) => {
            let entries = all.iter().map(|(key, value)| format!("{}: {}", flow(key), flow(value)));
            format!("{{{}}}", entries.collect::<Vec<_>>().join(", "))
        }
        Value::String(text) if text.contains('\n') => text.replace('\n', " "),
        // Some YAML parsers read times and MAC addresses without quotes as numbers.
        Value::String(text) if text.contains(':') => format!("\"{text}\""),
        plain => yaml::to_string(plain).unwrap().trim_end().replace('\'', "\""),
    }
}

#[test]
fn the_example_is_a_valid_cluster_file() {
    let checked = config::check(EXAMPLE);
    assert!(checked.config.is_some(), "{:?}", checked.problems);
}
