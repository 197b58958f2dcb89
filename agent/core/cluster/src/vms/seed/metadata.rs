//! The files `meta-data` and `vendor-data`.
//!
//! cloud-init applies all settings once for each instance ID, and user data can format disks. So only new user data starts a
//! new run. A boot hook in the vendor data, which cloud-init executes at each boot before its modules, does the rest:
//!
//! | change | instance ID | the hook |
//! |---|---|---|
//! | new VM | the VM's ID | replaces a machine ID that came with the disk, and host keys that cloud-init would keep |
//! | SSH keys | stays | removes former keys, and lets the module `ssh` run again |
//! | lost key | stays | also puts its successor in its place, for all users |
//! | network | `RUN.RANDOM`, because cloud-init renders it only for a new instance | also copies the marks of all that has run |
//! | user data | `ID-RANDOM`, a new run | removes former keys |
//!
//! systemd-networkd identifies itself to DHCP servers with the machine ID, so a copy of a VM would take the address of its
//! origin. With `dsmode: local`, cloud-init runs the hook and its first modules before the network starts.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::json;
use trilith_types::names::SshKey;

use super::{CLOUD_CONFIG, Seed, USER_DATA, printable};

/// The hook. It takes its values from the variables that are written before it.
const HOOK: &str = include_str!("hook.sh");

/// The keys of `#cloud-config` for which the first modules of cloud-init may need the network.
const EARLY_KEYS: [&str; 6] =
    ["bootcmd", "install_rsyslog", "mounts", "random_seed", "swap", "uri"];

/// The file `meta-data`. cloud-init reads only the first four fields.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct Metadata {
    pub(super) instance_id: String,
    pub(super) local_hostname: Option<String>,
    pub(super) public_keys: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) dsmode: Option<Mode>,
    /// The keys that all changes have removed, in base64. The VM may not have booted between two changes.
    pub(super) removed_keys: BTreeSet<String>,
    /// The lost keys that were replaced, and their successors. Each is `TYPE DATA`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) replaced_keys: BTreeMap<String, String>,
    /// Whether the disks are copies of those of another VM.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_copy: bool,
    /// Whether the VM may have run. If the hook finds that it has not, it removes the host keys that came with the disk.
    pub(super) keeps_host_keys: bool,
    /// The machine ID that replaces an inherited one; empty: the VM keeps its own, as after an import.
    pub(super) machine_id: String,
    /// A random text that identifies the last change; empty: there was none.
    pub(super) change: String,
}

/// The stage in which cloud-init reads the user data, if that is not the default one.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Mode {
    /// Before the network starts.
    Local,
}

/// Whether this user data has the same effect with [`Mode::Local`]. Scripts run at the end of the boot in each mode.
pub(super) fn works_without_network(user_data: &str) -> bool {
    let is_config = user_data.lines().next().is_some_and(|it| it.trim_end() == CLOUD_CONFIG);
    let mut words = user_data.split(|it: char| !it.is_alphanumeric() && it != '_');
    user_data.starts_with("#!") || is_config && !words.any(|word| EARLY_KEYS.contains(&word))
}

/// The first two words of a public SSH key.
pub(super) fn type_and_data(key: &str) -> (&str, &str) {
    let mut words = key.split_whitespace();
    (words.next().unwrap_or_default(), words.next().unwrap_or_default())
}

/// A text with another key in each place of a lost one. The white space stays, because YAML may have a line break there.
fn with_successor(text: &str, lost: &str, successor: &str) -> String {
    let (lost_type, lost_data) = type_and_data(lost);
    let (new_type, new_data) = type_and_data(successor);
    let mut result = String::new();
    for part in text.split_inclusive(lost_data) {
        let Some(head) = part.strip_suffix(lost_data) else {
            result.push_str(part);
            continue;
        };
        let (words, space) = head.split_at(head.trim_end().len());
        match words.strip_suffix(lost_type) {
            Some(before) => result.extend([before, new_type, space, new_data]),
            None => result.extend([head, new_data]),
        }
    }
    result
}

impl Metadata {
    /// Whether the disks may have keys that this seed has never had. Earlier releases have not marked their clones, and
    /// have written no machine ID.
    pub(super) fn may_inherit_keys(&self) -> bool {
        let is_unknown = self.machine_id.is_empty() && !self.instance_id.is_empty();
        self.is_copy || is_unknown
    }

    /// Records that a lost key has a successor.
    pub(super) fn replace_key(&mut self, lost: &SshKey, successor: &SshKey) {
        let bare = |key: &SshKey| format!("{} {}", type_and_data(key.as_str()).0, key.data());
        for earlier in self.replaced_keys.values_mut().filter(|it| **it == bare(lost)) {
            *earlier = bare(successor);
        }
        self.replaced_keys.insert(bare(lost), bare(successor));
        self.removed_keys.insert(lost.data().to_owned());
    }

    /// User data with the successors of all replaced keys.
    pub(super) fn with_successors(&self, user_data: &str) -> String {
        let pairs = self.replaced_keys.iter();
        pairs.fold(user_data.to_owned(), |text, (lost, new)| with_successor(&text, lost, new))
    }

    /// The values for a new VM.
    pub(super) fn new(seed: Seed<'_>) -> Self {
        let is_local = seed.is_copy && works_without_network(seed.user_data.unwrap_or(USER_DATA));
        Self {
            instance_id: seed.id.to_string(),
            local_hostname: Some(seed.name.to_string()),
            public_keys: seed.ssh_keys.iter().map(printable).collect(),
            dsmode: is_local.then_some(Mode::Local),
            is_copy: seed.is_copy,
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
        let Self { machine_id, change, keeps_host_keys, .. } = self;
        let keys: Vec<&str> = self.removed_keys.iter().map(String::as_str).collect();
        let entry = |(lost, successor): (&String, &String)| {
            format!("{}:{}", type_and_data(lost).1, successor.replace(' ', ":"))
        };
        let replaced: Vec<String> = self.replaced_keys.iter().map(entry).collect();
        let is_local = self.dsmode.is_some();
        let hook = format!(
            "#!/bin/sh\nis_local={is_local} keeps_host_keys={keeps_host_keys} machine_id='{machine_id}'\n\
             run='{}' change='{change}' removed_keys='{}' replaced_keys='{}'\n{HOOK}",
            self.run(),
            keys.join(" "),
            replaced.join(" ")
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
