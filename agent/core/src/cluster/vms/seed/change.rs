//! Changes the settings for cloud-init of a VM that exists.
//!
//! cloud-init applies settings once for each instance ID, so a change gets a new one. Then it would also replace the SSH host
//! keys, and it never takes a key out of `authorized_keys`. Vendor data corrects both, and leaves the user data as it is.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::ToSchema;

use super::{Seed, files, printable};
use crate::cluster::records::Refusal;
use crate::cluster::vms::Vm;
use crate::cluster::vms::api::Fault;
use crate::cluster::vms::api::check::LONGEST_SEED;
use crate::cluster::vms::changes::edit::remains;
use crate::types::names::SshKey;

/// Maximum length of all keys in bytes. They are part of the record.
const LONGEST_KEYS: usize = 64 << 10;

/// The contents of the files on a seed volume, by name.
pub type Files = BTreeMap<String, String>;

/// New settings for cloud-init. Missing fields stay as they are.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ChangeSeed {
    /// The public SSH keys that replace the present ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>)]
    pub ssh_keys: Option<Vec<SshKey>>,
    /// The user data; empty: none. The records of the cluster do not contain it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user_data: Option<String>,
    /// The network configuration; empty: DHCP.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub network_config: Option<String>,
}

/// The file `meta-data`. cloud-init ignores the last two fields.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Metadata {
    instance_id: String,
    local_hostname: Option<String>,
    public_keys: Vec<String>,
    /// The keys that all changes have removed, in base64. The VM may not have booted between two changes.
    removed_keys: BTreeSet<String>,
    /// Whether the VM has run. Before that, its disk may have the host keys of its origin.
    keeps_host_keys: bool,
}

impl ChangeSeed {
    /// The record of the VM after this change.
    pub fn record(&self, vm: &Vm) -> Result<Vm, Refusal> {
        remains(vm)?;
        if vm.replicated.as_ref().is_some_and(|it| it.is_locked) {
            return Err(Refusal::conflict(format!(
                "another cluster takes {0} over: see `trilith replica show {0}`",
                vm.name
            )));
        }
        if vm.spec.share.is_some() {
            return Err(Refusal::conflict("a gateway has no cloud-init: use `trilith share set`"));
        }
        if vm.spec.hardware.no_seed {
            return Err(Refusal::conflict(format!(
                "{0} has no disk for cloud-init: `trilith vm set {0} --seed` adds it",
                vm.name
            )));
        }
        let keys: usize = self.ssh_keys.iter().flatten().map(|it| it.as_str().len()).sum();
        let lengths = [
            ("/ssh_keys", keys, LONGEST_KEYS),
            ("/user_data", self.user_data.as_ref().map_or(0, String::len), LONGEST_SEED),
            ("/network_config", self.network_config.as_ref().map_or(0, String::len), LONGEST_SEED),
        ];
        if let Some((field, _, most)) = lengths.into_iter().find(|it| it.1 > it.2) {
            let reason = format!("the text has more than {} KiB", most >> 10);
            return Err(Refusal::Faults(vec![Fault::new(field, reason)]));
        }
        let keys = self.ssh_keys.as_ref().filter(|_| vm.spec.has_ports() || !vm.keys.is_empty());
        Ok(Vm { keys: keys.unwrap_or(&vm.keys).clone(), ..vm.clone() })
    }

    /// The files after this change. If it changes nothing, they stay the same. `unique`: a random ID.
    pub fn files(&self, vm: &Vm, old: &Files, unique: &str) -> Result<Files, Refusal> {
        let user_data = text(self.user_data.as_ref(), old.get("user-data"));
        let network_config = text(self.network_config.as_ref(), old.get("network-config"));
        let seed = Seed { id: &vm.id, name: &vm.name, ssh_keys: &[], user_data, network_config };
        let made = files(seed)
            .map_err(|it| Refusal::Faults(vec![Fault::new(format!("/{}", it.field), it.reason)]))?;
        let mut new: Files = made.into_iter().map(|(name, text)| (name.to_owned(), text)).collect();
        let stored = old.get("meta-data").and_then(|it| serde_json::from_str(it).ok());
        let mut metadata: Metadata = stored.unwrap_or_default();
        let before = metadata.public_keys.clone();
        if let Some(keys) = &self.ssh_keys {
            metadata.public_keys = keys.iter().map(printable).collect();
        }
        let stays = |name: &str| old.get(name) == new.get(name);
        if before == metadata.public_keys && stays("user-data") && stays("network-config") {
            return Ok(old.clone());
        }
        let wanted = metadata.public_keys.join("\n") + user_data.unwrap_or_default();
        let bodies = before.iter().filter_map(|key| key.split_whitespace().nth(1));
        metadata.removed_keys.extend(bodies.map(str::to_owned));
        metadata.removed_keys.retain(|key| !wanted.contains(key.as_str()));
        metadata.instance_id = format!("{}-{unique:.8}", vm.id);
        metadata.local_hostname.get_or_insert_with(|| vm.name.to_string());
        metadata.keeps_host_keys |= vm.place.starts > 0;
        new.insert("vendor-data".into(), metadata.vendor_data());
        new.insert("meta-data".into(), format!("{:#}\n", json!(metadata)));
        Ok(new)
    }
}

/// The text of a file after a change; `None`: the default.
fn text<'a>(given: Option<&'a String>, old: Option<&'a String>) -> Option<&'a str> {
    given.map_or(old, |it| (!it.is_empty()).then_some(it)).map(String::as_str)
}

impl Metadata {
    fn vendor_data(&self) -> String {
        let settings = format!("#cloud-config\nssh_deletekeys: {}\n", !self.keeps_host_keys);
        let keys: Vec<&str> = self.removed_keys.iter().map(String::as_str).collect();
        let script = format!(
            r#"#!/bin/sh
keys='{}'
for key in $keys; do
  for file in /root/.ssh/authorized_keys /home/*/.ssh/authorized_keys; do
    if [ -f "$file" ] && grep -qF "$key" "$file"; then sed -i "\|$key|d" "$file"; fi
  done
done
"#,
            keys.join(" ")
        );
        let parts = json!([
            {"type": "text/cloud-config", "content": settings},
            {"type": "text/x-shellscript", "content": script},
        ]);
        format!("#cloud-config-archive\n{parts:#}\n")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value};

    use super::*;
    use crate::cluster::vms::decision::tests::vm;
    use crate::types::vms::{Nic, Power};

    const BODY: &str = "AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqti";

    fn after(old: &Files, change: Value, starts: u64) -> Files {
        let mut vm = vm(Power::Off);
        vm.place.starts = starts;
        from_value::<ChangeSeed>(change).unwrap().files(&vm, old, &starts.to_string()).unwrap()
    }

    #[test]
    fn other_parts_stay_and_only_a_real_change_is_a_new_instance() {
        let first = after(&Files::new(), json!({"user_data": "#!/bin/sh"}), 0);
        assert!(first["vendor-data"].contains("ssh_deletekeys: true"));
        let second = after(&first, json!({"network_config": "version: 2"}), 1);
        assert!(second["vendor-data"].contains("ssh_deletekeys: false"));
        assert_eq!(second["user-data"], "#!/bin/sh");
        assert_eq!(after(&second, json!({"user_data": "#!/bin/sh"}), 2), second);
        let third = after(&second, json!({"network_config": ""}), 2);
        assert!(!third.contains_key("network-config"));
        assert_ne!(third["meta-data"], second["meta-data"]);
    }

    #[test]
    fn removed_key_is_revoked_until_it_is_given_again() {
        let give = json!({"ssh_keys": [format!("ssh-ed25519 {BODY} me")]});
        let mut files = Files::new();
        for (change, is_revoked) in [
            (give.clone(), false),
            (json!({"ssh_keys": []}), true),
            (json!({"user_data": "#!/bin/sh"}), true),
            (give, false),
        ] {
            files = after(&files, change, 1);
            assert_eq!(files["vendor-data"].contains(BODY), is_revoked, "{files:?}");
        }
    }

    #[test]
    fn record_gets_the_keys_and_no_user_data() {
        let change = json!({"ssh_keys": [format!("ssh-ed25519 {BODY}")], "user_data": "hunter2"});
        let mut vm = vm(Power::Off);
        vm.spec.nics = vec![Nic::new("lan")];
        let record = from_value::<ChangeSeed>(change).unwrap().record(&vm).unwrap();
        let text = json!(record).to_string();
        assert!(text.contains(BODY) && !text.contains("hunter2"), "{text}");
    }
}
