//! Removes the node's secrets from texts. All texts that leave a node for people pass through here, in case a secret
//! has got into one of them.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::services::Entry;
use super::{Ceph, Identity, NodeSecrets, Postgres, Secret, ZooKeeper};

/// The replacement for a secret.
pub const MARK: &str = "[secret]";

/// The shortest line of a secret with several lines, such as a PEM key, that is replaced. Shorter lines reveal nothing.
const SHORTEST_LINE: usize = 8;

/// Replaces the secrets of a node in texts. The default value has no secrets and changes nothing.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Redactor {
    patterns: Vec<Secret>,
}

impl Redactor {
    /// Makes a redactor for all secrets of a node.
    pub fn new(secrets: &NodeSecrets) -> Self {
        let NodeSecrets {
            identity,
            ceph,
            zookeeper,
            postgres,
            bgp,
            ssh_host_key,
            named,
            recovery: _,
        } = secrets;
        let Identity { authority: _, certificate: _, key } = identity;
        let Ceph { fsid: _, keys, libvirt_uuid: _ } = ceph;
        let ZooKeeper { agent, patroni } = zookeeper;
        let accounts = postgres.iter().flat_map(|accounts| {
            let Postgres { superuser, replication, rewind } = accounts;
            [superuser, replication, rewind]
        });
        let settings = Entry::SETTINGS.map(Entry::name);
        let named = named.iter().filter(|(name, _)| !settings.contains(name));
        let named = named.map(|(_, secret)| secret);
        let all = [key, agent, bgp, ssh_host_key].into_iter();
        let all = all.chain(patroni).chain(keys.values()).chain(named).chain(accounts);
        let mut patterns: BTreeSet<String> = BTreeSet::new();
        for secret in all {
            patterns.extend(parts(secret.reveal()));
        }
        // The longest secret comes first, because one secret may be a part of another.
        let mut patterns: Vec<Secret> = patterns.into_iter().map(Secret::from).collect();
        patterns.sort_by_key(|secret| std::cmp::Reverse(secret.reveal().len()));
        Self { patterns }
    }

    /// Replaces every secret in the text.
    pub fn clean<'a>(&self, text: &'a str) -> Cow<'a, str> {
        let mut text = Cow::Borrowed(text);
        for pattern in &self.patterns {
            if text.contains(pattern.reveal()) {
                text = Cow::Owned(text.replace(pattern.reveal(), MARK));
            }
        }
        text
    }

    /// Replaces every secret in the texts of a value. Numbers and the keys of maps stay. A keyword that happens to
    /// equal a secret also stays, because the value could not be read without it.
    pub fn cleaned<T: Serialize + DeserializeOwned>(&self, value: T) -> T {
        let text = serde_json::to_string(&value).unwrap_or_default();
        if matches!(self.clean(&text), Cow::Borrowed(_)) {
            return value;
        }
        let Ok(mut json) = serde_json::from_str::<Value>(&text) else { return value };
        let mut found = Vec::new();
        self.find(&json, String::new(), &mut found);
        for (pointer, clean) in found {
            let Some(place) = json.pointer_mut(&pointer) else { continue };
            let before = std::mem::replace(place, clean);
            if T::deserialize(&json).is_err()
                && let Some(place) = json.pointer_mut(&pointer)
            {
                *place = before;
            }
        }
        T::deserialize(json).unwrap_or(value)
    }

    /// Collects the texts that contain a secret: the JSON pointer of each (RFC 6901), and the text without the secret.
    fn find(&self, json: &Value, at: String, found: &mut Vec<(String, Value)>) {
        match json {
            Value::String(text) => {
                if let Cow::Owned(clean) = self.clean(text) {
                    found.push((at, clean.into()));
                }
            }
            Value::Array(all) => {
                all.iter()
                    .enumerate()
                    .for_each(|(n, it)| self.find(it, format!("{at}/{n}"), found));
            }
            Value::Object(all) => all.iter().for_each(|(key, it)| {
                let key = key.replace('~', "~0").replace('/', "~1");
                self.find(it, format!("{at}/{key}"), found);
            }),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }
}

impl fmt::Debug for Redactor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Redactor({} patterns)", self.patterns.len())
    }
}

/// The forms in which a secret can appear in a text: unchanged, and escaped as in JSON. A secret with several lines is
/// searched line by line.
fn parts(secret: &str) -> Vec<String> {
    let secret = secret.trim();
    let several = secret.contains('\n');
    let lines = secret.lines().map(str::trim).filter(|line| {
        !line.is_empty() && !(several && (line.starts_with("-----") || line.len() < SHORTEST_LINE))
    });
    let both = |line: &str| {
        let json = serde_json::to_string(line).unwrap_or_default();
        [line.to_owned(), json.trim_matches('"').to_owned()]
    };
    lines.flat_map(both).filter(|part| !part.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::secrets::sample;
    use trilith_types::status::values::Data;
    use trilith_types::status::{Details, State};
    use trilith_types::yaml;

    fn secrets() -> NodeSecrets {
        let text = include_str!("../../../../../tests/clusters/valid/homelab.yaml");
        let config = crate::cluster_file::load(text).unwrap();
        let mut secrets = sample::secrets(&config, 1.try_into().unwrap());
        secrets.bgp = Secret::from("quo\"te\\d".to_owned());
        secrets
    }

    #[test]
    fn every_secret_is_replaced_and_nothing_else() {
        let mut secrets = secrets();
        let redactor = Redactor::new(&secrets);
        let yaml = yaml::to_string(&secrets).unwrap();
        let clean = redactor.clean(&yaml);
        for kept in [&secrets.ceph.fsid, "BEGIN PRIVATE KEY", "BEGIN CERTIFICATE"] {
            assert!(clean.contains(kept), "{kept}");
        }
        for secret in [&secrets.zookeeper.agent, &secrets.ceph.keys["client.admin"]] {
            assert!(!clean.contains(secret.reveal()));
        }
        for key in [&secrets.identity.key, &secrets.ssh_host_key] {
            let body = key.reveal().lines().filter(|line| !line.starts_with("-----"));
            body.for_each(|line| assert!(!clean.contains(line), "{line}"));
        }
        assert_eq!(
            redactor.clean("neighbor x password quo\"te\\d"),
            "neighbor x password [secret]"
        );
        assert_eq!(redactor.clean(r#"{"m":"quo\"te\\d"}"#), r#"{"m":"[secret]"}"#);
        assert_eq!(redactor.clean("nothing in it"), "nothing in it");
        let mode = secrets.named.insert(Entry::LibvirtUse.name(), "own".to_owned().into());
        assert!(mode.is_none_or(|mode| mode.reveal() == "own"));
        assert_eq!(Redactor::new(&secrets).clean("a known node"), "a known node");
        assert_eq!(Redactor::default().clean("quo"), "quo");
    }

    #[test]
    fn all_texts_of_a_value_are_cleaned_and_it_stays_readable() {
        let mut secrets = secrets();
        secrets.bgp = Secret::from("retry".to_owned());
        let redactor = Redactor::new(&secrets);
        let key = secrets.zookeeper.agent.reveal();
        let details = Details {
            data: Some(Data::Foreign { reason: format!("it holds {key}") }),
            more: [("a/b~c".to_owned(), key.to_owned())].into(),
            ..Details::default()
        };
        let state = State::Retry { error: format!("no retry with {key}"), at: 7 };
        let clean = Details {
            data: Some(Data::Foreign { reason: format!("it holds {MARK}") }),
            more: [("a/b~c".to_owned(), MARK.to_owned())].into(),
            ..Details::default()
        };
        assert_eq!(redactor.cleaned(details), clean);
        // The name of the state stays, although it is also a password in this test.
        let clean = State::Retry { error: format!("no {MARK} with {MARK}"), at: 7 };
        assert_eq!(redactor.cleaned(state), clean);
    }
}
