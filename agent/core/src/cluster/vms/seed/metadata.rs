//! The files `meta-data` and `vendor-data`.
//!
//! cloud-init applies all settings once for each instance ID, and user data can format disks. So only new user data starts a
//! new run. A boot hook in the vendor data, which cloud-init executes at each boot before its modules, does the rest:
//!
//! | change | instance ID | the hook |
//! |---|---|---|
//! | new VM | the VM's ID | replaces a machine ID that came with the disk |
//! | SSH keys | stays | removes former keys, and lets the module `ssh` run again |
//! | network | `RUN.RANDOM`, because cloud-init renders it only for a new instance | also copies the marks of all that has run |
//! | user data | `ID-RANDOM`, a new run | removes former keys |

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Seed, printable};

/// The hook. It takes its values from the variables that are written before it.
const HOOK: &str = include_str!("hook.sh");

/// The file `meta-data`. cloud-init reads only the first three fields.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct Metadata {
    pub(super) instance_id: String,
    pub(super) local_hostname: Option<String>,
    pub(super) public_keys: Vec<String>,
    /// The keys that all changes have removed, in base64. The VM may not have booted between two changes.
    pub(super) removed_keys: BTreeSet<String>,
    /// Whether the VM has run. Before that, its disk may have the host keys of its origin.
    pub(super) keeps_host_keys: bool,
    /// The machine ID that replaces an inherited one; empty: the VM keeps its own, as after an import.
    pub(super) machine_id: String,
    /// A random text that identifies the last change; empty: there was none.
    pub(super) change: String,
}

impl Metadata {
    /// The values for a new VM.
    pub(super) fn new(seed: Seed<'_>) -> Self {
        Self {
            instance_id: seed.id.to_string(),
            local_hostname: Some(seed.name.to_string()),
            public_keys: seed.ssh_keys.iter().map(printable).collect(),
            machine_id: seed.id.as_str().replace('-', ""),
            ..Self::default()
        }
    }

    /// The part of the instance ID that changes only with the user data.
    pub(super) fn run(&self) -> &str {
        self.instance_id.split('.').next().unwrap_or_default()
    }

    /// The names and contents of both files. JSON is also YAML, and its texts are always quoted: the name `no` stays a text.
    pub(super) fn files(&self) -> [(&'static str, String); 2] {
        let Self { machine_id, change, .. } = self;
        let keys: Vec<&str> = self.removed_keys.iter().map(String::as_str).collect();
        let hook = format!(
            "#!/bin/sh\nmachine_id='{machine_id}' run='{}' change='{change}' removed_keys='{}'\n{HOOK}",
            self.run(),
            keys.join(" ")
        );
        let mut parts = vec![json!({"type": "text/cloud-boothook", "content": hook})];
        if self.keeps_host_keys {
            let settings = "#cloud-config\nssh_deletekeys: false\n";
            parts.push(json!({"type": "text/cloud-config", "content": settings}));
        }
        [
            ("meta-data", format!("{:#}\n", json!(self))),
            ("vendor-data", format!("#cloud-config-archive\n{:#}\n", json!(parts))),
        ]
    }
}
