//! One change of Ceph's pools, clients or OSDs, as a command to the monitors.

use std::fmt;

use serde_json::{Value, json};
use trilith_config::cluster_file::Erasure;

use super::target::Rule;
use super::{APPLICATION, Capabilities};
use crate::ceph::space::RESERVE_KEY;

/// One change: one command to the monitors.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Create a CRUSH rule.
    MakeRule(Rule),
    /// Create a pool.
    Make {
        /// Its name.
        pool: String,
        /// The CRUSH rule that places its copies.
        rule: Rule,
        /// The number of copies.
        size: u8,
        /// The initial number of placement groups.
        groups: u32,
    },
    /// Store the settings of an erasure code and of its placement. It is no error if they exist.
    MakeProfile(Erasure, Rule),
    /// Create a pool with erasure coding. Ceph creates its CRUSH rule from the profile.
    MakeCoded {
        /// Its name.
        pool: String,
        /// Its code.
        code: Erasure,
        /// The placement of its parts.
        rule: Rule,
    },
    /// Change a setting of a pool (`osd pool set`).
    Set {
        /// The pool.
        pool: String,
        /// The setting.
        key: &'static str,
        /// The new value.
        value: String,
    },
    /// Enable the application `rbd` on a pool.
    Use(String),
    /// Store in the metadata of a pool whether free space leaves room for rebuilds.
    Reserve(String, bool),
    /// Set the capabilities of a client.
    Allow {
        /// The client.
        client: String,
        /// All capabilities of the client after the change.
        may: Capabilities,
    },
    /// Mark an OSD `out`, so that its copies are recreated on other OSDs.
    Out(u64),
    /// Purge an OSD from the cluster.
    Forget(u64),
    /// Remove a monitor from Ceph's map.
    RemoveMonitor(String),
    /// Mute a health check for good.
    Mute(&'static str),
}

/// The command that asks whether Ceph still needs the data of an OSD that is gone. An answer means no, a refusal yes.
pub fn is_missed(osd: u64) -> Value {
    // With `format: json`, Ceph answers in both cases.
    json!({"prefix": "osd safe-to-destroy", "ids": [osd.to_string()]})
}

impl Step {
    /// The command in the form that the monitors accept.
    pub fn command(&self) -> Value {
        match self {
            Self::MakeRule(rule) => {
                let mut command = json!({
                    "prefix": "osd crush rule create-replicated",
                    "name": rule.name(), "root": "default", "type": rule.domain,
                });
                if let Some(class) = &rule.class {
                    command["class"] = class.as_str().into();
                }
                command
            }
            Self::Make { pool, rule, size, groups } => json!({
                "prefix": "osd pool create",
                "pool": pool, "pool_type": "replicated", "rule": rule.name(),
                "pg_num": groups, "size": size, "bulk": true, "yes_i_really_mean_it": true,
            }),
            Self::MakeProfile(code, rule) => make_profile(*code, rule),
            // Without `bulk`, the autoscaler adds placement groups as data arrives, and leaves the other pools alone.
            Self::MakeCoded { pool, code, rule } => json!({
                "prefix": "osd pool create",
                "pool": pool, "pool_type": "erasure", "erasure_code_profile": profile(*code, rule), "pg_num": 32,
            }),
            // `yes_i_really_mean_it` is always set: the cluster file is the confirmation, and `config check` warns of a
            // single copy.
            Self::Set { pool, key, value } => json!({
                "prefix": "osd pool set",
                "pool": pool, "var": key, "val": value, "yes_i_really_mean_it": true,
            }),
            Self::Use(pool) => json!({
                "prefix": "osd pool application enable", "pool": pool, "app": APPLICATION,
            }),
            Self::Reserve(pool, keeps) => json!({
                "prefix": "osd pool application set",
                "pool": pool, "app": APPLICATION, "key": RESERVE_KEY, "value": keeps.to_string(),
            }),
            Self::Allow { client, may } => {
                let caps: Vec<_> = may.iter().flat_map(|(kind, allowed)| [kind, allowed]).collect();
                json!({"prefix": "auth caps", "entity": client, "caps": caps})
            }
            Self::Out(osd) => json!({"prefix": "osd out", "ids": [osd.to_string()]}),
            // The command that the managers send for `osd purge`, after the same check as [`is_missed`].
            Self::Forget(osd) => {
                json!({"prefix": "osd purge-actual", "id": osd, "yes_i_really_mean_it": true})
            }
            Self::RemoveMonitor(name) => json!({"prefix": "mon rm", "name": name}),
            Self::Mute(check) => json!({"prefix": "health mute", "code": check, "sticky": true}),
        }
    }
}

/// The name of the profile of an erasure code, which describes all of its settings.
fn profile(code: Erasure, rule: &Rule) -> String {
    code.name(&rule.name())
}

/// The command that stores the profile of an erasure code.
fn make_profile(code: Erasure, rule: &Rule) -> Value {
    let mut settings = vec![
        // The defaults of Ceph 18. Ceph 20 has others, and would refuse to change an existing profile.
        "plugin=jerasure".into(),
        "technique=reed_sol_van".into(),
        format!("k={}", code.data),
        format!("m={}", code.parity),
        format!("crush-failure-domain={}", rule.domain),
    ];
    settings.extend(rule.class.iter().map(|class| format!("crush-device-class={class}")));
    json!({"prefix": "osd erasure-code-profile set", "name": profile(code, rule), "profile": settings})
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MakeRule(rule) => write!(f, "create the CRUSH rule {}: {rule}", rule.name()),
            Self::Make { pool, rule, size, groups } => {
                write!(
                    f,
                    "create the pool {pool} with {size} copies, {rule}, in {groups} placement groups"
                )
            }
            Self::MakeProfile(code, rule) => {
                write!(f, "create the erasure code profile {}", profile(*code, rule))
            }
            Self::MakeCoded { pool, code: Erasure { data, parity }, rule } => {
                write!(
                    f,
                    "create the pool {pool} with {data} parts of data and {parity} of parity, {rule}"
                )
            }
            Self::Set { pool, key, value } => write!(f, "set {key} of the pool {pool} to {value}"),
            Self::Use(pool) => write!(f, "enable the application {APPLICATION} on the pool {pool}"),
            Self::Reserve(pool, keeps) => {
                write!(f, "set {RESERVE_KEY} of the pool {pool} to {keeps}")
            }
            Self::Allow { client, may } => {
                let may: Vec<_> =
                    may.iter().map(|(kind, allowed)| format!("{kind} {allowed:?}")).collect();
                write!(f, "set the capabilities of {client} to {}", may.join(", "))
            }
            Self::Out(osd) => {
                write!(f, "mark OSD {osd} out: a newer OSD on its disk replaces it")
            }
            Self::Forget(osd) => write!(f, "purge OSD {osd}: a newer OSD on its disk replaces it"),
            Self::RemoveMonitor(name) => {
                write!(f, "remove the monitor {name}: its node is no longer a coordinator")
            }
            Self::Mute(check) => write!(f, "mute the warning {check}"),
        }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "failure domain {}", self.domain)?;
        match &self.class {
            None => Ok(()),
            Some(class) => write!(f, ", on OSDs of the class {class}"),
        }
    }
}
