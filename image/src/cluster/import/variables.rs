//! Reads Ansible variables, resolves references between them, and records which of them were read.
//! Messages contain the names of variables and never their values, which may be secrets.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use anyhow::{anyhow, bail, ensure};
use trilith_types::yaml::{self, Mapping, Value};

use super::hosts::is_name;

/// Longest chain of references; a longer one is taken for a loop.
const DEEPEST: usize = 16;

const JINJA: &str = "has a Jinja expression that is not a plain reference to a variable";
const UNDEFINED: &str = "refers to a variable that the group variables do not define";

/// The keys that lead to a value. An index of a list is written `[0]`.
type Path = Vec<String>;

/// The variables of a cluster.
#[derive(Default)]
pub(super) struct Variables {
    root: Value,
    /// The file of each top-level variable.
    files: BTreeMap<String, String>,
    /// Definitions that a later file replaces.
    pub(super) replaced: Vec<String>,
    read: RefCell<BTreeSet<Path>>,
    reasons: RefCell<BTreeMap<Path, String>>,
    errors: RefCell<BTreeMap<Path, String>>,
}

/// A variable or a part of one, which may be undefined. A method that cannot read the value records
/// an error and returns nothing, so that all errors are reported at once.
#[derive(Clone)]
pub(super) struct Variable<'a> {
    all: &'a Variables,
    path: Path,
    value: Option<&'a Value>,
}

impl Variables {
    /// Parses files, given by name and text. As in Ansible, a later file replaces whole variables.
    pub(super) fn parse(files: &[(String, String)]) -> anyhow::Result<Self> {
        let (mut all, mut root) = (Self::default(), Mapping::new());
        for (file, text) in files {
            for (key, value) in document(file, text)? {
                let name = scalar(&key).unwrap_or_default();
                let earlier = all.files.insert(name.clone(), file.clone());
                all.replaced.extend(earlier.map(|it| format!("{} in {it}", shown(&[name]))));
                root.insert(key, value);
            }
        }
        Ok(Self { root: Value::Mapping(root), ..all })
    }

    /// Returns the mapping of all variables.
    pub(super) fn root(&self) -> Variable<'_> {
        Variable { all: self, path: Vec::new(), value: Some(&self.root) }
    }

    /// Returns the reason and name of every key that was not converted, or all recorded errors.
    pub(super) fn finish(&self) -> anyhow::Result<Vec<(String, String)>> {
        let describe = |(path, reason): (&Path, &String)| {
            let file = path.first().and_then(|name| self.files.get(name));
            format!("{}: {} {reason}", file.map_or("group_vars", String::as_str), shown(path))
        };
        let errors: Vec<String> = self.errors.borrow().iter().map(describe).collect();
        ensure!(
            errors.is_empty(),
            "cannot convert the inventory; correct these values in a copy of it:\n  {}",
            errors.join("\n  ")
        );
        Ok(self.root().left_out())
    }
}

impl<'a> Variable<'a> {
    /// Returns the value of a key of this mapping.
    pub(super) fn get(&self, key: &str) -> Self {
        self.container(Value::is_mapping, "must be a mapping").child(key)
    }

    /// Returns the values of this mapping.
    pub(super) fn entries(&self) -> Vec<Self> {
        self.container(Value::is_mapping, "must be a mapping").children()
    }

    /// Returns the items of this list.
    pub(super) fn items(&self) -> Vec<Self> {
        self.container(Value::is_sequence, "must be a list").children()
    }

    /// Returns the last key of the path.
    pub(super) fn key(&self) -> &str {
        self.path.last().map_or("", String::as_str)
    }

    /// Whether the key exists.
    pub(super) fn is_defined(&self) -> bool {
        self.value.is_some()
    }

    /// Returns the value for the cluster file, or `None` if it is undefined or empty.
    pub(super) fn text(&self) -> Option<String> {
        let text = self.resolve(0, false).map_err(|why| self.unreadable(why)).ok()?;
        Some(text.trim().to_owned()).filter(|text| !text.is_empty())
    }

    /// Returns the value without recording anything.
    pub(super) fn peek(&self) -> Option<String> {
        let before = self.all.read.take();
        let text = self.resolve(0, false).ok();
        self.all.read.replace(before);
        text
    }

    /// Records an error if the value is undefined or empty.
    pub(super) fn required(self) -> Self {
        if self.peek().is_some_and(|text| text.trim().is_empty()) {
            self.fail("is missing or empty: set it");
        }
        self
    }

    /// Parses the value. `what` describes a valid one.
    pub(super) fn parsed<T: FromStr>(&self, what: &str) -> Option<T> {
        self.text()?.parse().map_err(|_| self.fail(&format!("must be {what}"))).ok()
    }

    /// Returns a whole number.
    pub(super) fn number(&self) -> Option<u32> {
        self.parsed("a whole number")
    }

    /// Returns a boolean in any spelling of Ansible.
    pub(super) fn flag(&self) -> Option<bool> {
        match self.text()?.to_lowercase().as_str() {
            "yes" | "true" | "on" | "1" => Some(true),
            "no" | "false" | "off" | "0" => Some(false),
            _ => {
                self.fail("must be yes or no");
                None
            }
        }
    }

    /// Returns a password. If it is unusable, leaves it out and returns the name of its source.
    pub(super) fn password(&self) -> Result<String, String> {
        let why = match self.resolve(0, true) {
            Ok(text) if text.is_empty() => "is empty",
            Ok(text) if text.contains(char::is_control) => "has control characters",
            Ok(text) => return Ok(text),
            Err(why) => why,
        };
        let source = self.follow(0, true).unwrap_or_else(|_| self.clone());
        source.reject(&format!("The password {why}: use `trilith cluster secrets set`."));
        Err(shown(&source.path))
    }

    /// Lists the variable as left out, unless it was read.
    pub(super) fn skip(&self, reason: &str) {
        if !self.all.read.borrow().contains(&self.path) {
            self.reject(reason);
        }
    }

    /// Lists the variable as left out, even if it was read.
    pub(super) fn reject(&self, reason: &str) {
        self.all.reasons.borrow_mut().entry(self.path.clone()).or_insert_with(|| reason.to_owned());
    }

    /// Records an error, unless the variable or one that contains it has an error already.
    pub(super) fn fail(&self, reason: &str) {
        let mut errors = self.all.errors.borrow_mut();
        if !errors.keys().any(|path| self.path.starts_with(path)) {
            errors.insert(self.path.clone(), reason.to_owned());
        }
    }

    fn unreadable(&self, why: &str) {
        self.fail(&format!("{why}: write the plain value"));
    }

    fn container(&self, is_kind: fn(&Value) -> bool, otherwise: &str) -> Self {
        match self.follow(0, false) {
            Ok(it) if it.value.is_none_or(|value| value.is_null() || is_kind(value)) => return it,
            Ok(Self { value: Some(Value::String(text)), .. }) if text.contains('{') => {
                self.unreadable(JINJA);
            }
            Ok(_) => self.fail(otherwise),
            Err(why) => self.unreadable(why),
        }
        Self { value: None, ..self.clone() }
    }

    fn below(&self, key: String, value: Option<&'a Value>) -> Self {
        Self { all: self.all, path: [self.path.clone(), vec![key]].concat(), value }
    }

    fn children(&self) -> Vec<Self> {
        let entry = |(key, value)| self.below(scalar(key).unwrap_or_default(), Some(value));
        let item = |(index, value)| self.below(format!("[{index}]"), Some(value));
        match self.value {
            Some(Value::Mapping(all)) => all.iter().map(entry).collect(),
            Some(Value::Sequence(all)) => all.iter().enumerate().map(item).collect(),
            _ => Vec::new(),
        }
    }

    fn child(&self, key: &str) -> Self {
        let found = self.children().into_iter().find(|child| child.key() == key);
        found.unwrap_or_else(|| self.below(key.to_owned(), None))
    }

    /// Marks the variable as read. If its whole value is a reference, returns the target.
    fn follow(&self, depth: usize, secret: bool) -> Result<Self, &'static str> {
        self.all.read.borrow_mut().insert(self.path.clone());
        let Some(Value::String(text)) = self.value else { return Ok(self.clone()) };
        match text.strip_prefix("{{").and_then(|rest| rest.split_once("}}")) {
            Some((expression, "")) => self.look_up(expression, depth + 1, secret),
            _ => Ok(self.clone()),
        }
    }

    /// Returns the target of a reference. Only a `secret` may refer to another secret.
    fn look_up(&self, expression: &str, depth: usize, secret: bool) -> Result<Self, &'static str> {
        if depth > DEEPEST {
            return Err("has a loop of references");
        }
        let mut found = self.all.root();
        let path = reference(expression).ok_or(JINJA)?;
        if !secret && path.last().is_some_and(|key| is_secret(key)) {
            return Err("refers to a secret, which the cluster file must not contain");
        }
        for key in path {
            found = found.child(&key).follow(depth, secret)?;
        }
        found.is_defined().then_some(found).ok_or(UNDEFINED)
    }

    /// Returns the text of the value with all references replaced.
    fn resolve(&self, depth: usize, secret: bool) -> Result<String, &'static str> {
        let mut rest = match self.follow(depth, secret)?.value {
            None | Some(Value::Null) => "",
            Some(Value::String(text)) if text.contains("{%") || text.contains("{#") => {
                return Err(JINJA);
            }
            Some(Value::String(text)) => text,
            Some(Value::Tagged(it)) if it.tag == "vault" => {
                return Err("is encrypted with ansible-vault");
            }
            Some(Value::Tagged(it)) if it.tag == "unsafe" => {
                return it.value.as_str().map(str::to_owned).ok_or("is not a text in quotes");
            }
            // YAML does not keep the spelling of a number.
            Some(_) if secret => return Err("is not a text in quotes"),
            Some(other) => return scalar(other).ok_or("is not a single value"),
        };
        let mut text = String::new();
        while let Some((before, inner)) = rest.split_once("{{") {
            let (expression, after) = inner.split_once("}}").ok_or(JINJA)?;
            text += before;
            text += &self.look_up(expression, depth + 1, secret)?.resolve(depth + 1, secret)?;
            rest = after;
        }
        Ok(text + rest)
    }

    fn left_out(&self) -> Vec<(String, String)> {
        if let Some(reason) = self.all.reasons.borrow().get(&self.path) {
            return vec![(reason.clone(), shown(&self.path))];
        }
        if self.all.read.borrow().contains(&self.path) {
            return self.children().iter().flat_map(Self::left_out).collect();
        }
        let name = match (self.path.split_last(), self.value) {
            // In `{password: abc,def}`, the end of the password is a key without a value.
            (Some((_, parent @ [_, ..])), Some(Value::Null)) => {
                format!("a key without a value in {}", shown(parent))
            }
            _ => shown(&self.path),
        };
        vec![("Unknown to the import: check whether you need these settings.".to_owned(), name)]
    }
}

/// Parses one file. The messages of the YAML parser are not shown, because they quote values.
fn document(file: &str, text: &str) -> anyhow::Result<Mapping> {
    let parsed = yaml::from_str(text).and_then(|mut it: Value| it.apply_merge().map(|()| it));
    let value = parsed.map_err(|error| {
        let line = error.location().map_or_default(|it| format!(":{}", it.line()));
        let message = error.to_string();
        let twice = message.split_once("duplicate entry with key \"");
        match twice.and_then(|(_, rest)| rest.split('"').next()).filter(|key| is_name(key)) {
            Some(key) => anyhow!("{file}: the key {key} appears twice: keep only the last one"),
            None => anyhow!("{file}{line}: invalid YAML: check the quotes and the indentation"),
        }
    })?;
    match value {
        Value::Mapping(all) => Ok(all),
        Value::Null => Ok(Mapping::new()),
        _ => bail!("{file} has no variables of the form `name: value`: move it out of the folder"),
    }
}

/// Parses a Jinja reference such as `a.b['c'][0]`. Returns `None` for every other expression.
fn reference(expression: &str) -> Option<Path> {
    let dotted = format!(".{}", expression.trim());
    let (mut rest, mut path) = (dotted.as_str(), Vec::new());
    while !rest.is_empty() {
        if let Some(name) = rest.strip_prefix('.') {
            let (key, after) = name.split_at(name.find(['.', '[']).unwrap_or(name.len()));
            path.push(is_name(key).then(|| key.to_owned())?);
            rest = after;
        } else {
            let (key, after) = rest.strip_prefix('[')?.split_once(']')?;
            let quoted = key.strip_prefix(['\'', '"']).and_then(|it| it.strip_suffix(['\'', '"']));
            let index = key.parse::<usize>().ok().map(|index| format!("[{index}]"));
            path.push(quoted.map(str::to_owned).or(index)?);
            rest = after;
        }
    }
    Some(path)
}

/// Whether the name of a key is that of a secret.
fn is_secret(key: &str) -> bool {
    key == "key" || ["pass", "secret", "token", "ssl_key"].iter().any(|word| key.contains(word))
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(flag) => Some(flag.to_string()),
        _ => None,
    }
}

/// Formats a path. Unusual keys are shown as `?`, because they may be mistyped secrets.
fn shown(path: &[String]) -> String {
    let is_plain = |key: &str| key.chars().all(|c| c.is_ascii_hexdigit() || "[:]".contains(c));
    let keys = path.iter().map(|key| if is_name(key) || is_plain(key) { key } else { "?" });
    keys.collect::<Vec<_>>().join(".").replace(".[", "[")
}
