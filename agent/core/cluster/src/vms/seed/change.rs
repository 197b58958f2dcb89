//! Changes the settings for cloud-init of a VM that exists.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_types::names::SshKey;
use trilith_types::networks::Records;
use utoipa::ToSchema;

use super::metadata::{Metadata, type_and_data, works_without_network};
use super::network::Cards;
use super::{SeedError, network_config, printable, user_data};
use crate::records::Refusal;
use crate::vms::Vm;
use crate::vms::api::Fault;
use crate::vms::api::check::LONGEST_SEED;
use crate::vms::changes::edit::remains;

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
    /// Keys to take away wherever they are. It has no effect together with `ssh_keys`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_keys: Option<LostKeys>,
}

/// Public SSH keys whose private parts are lost, and their successors.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LostKeys {
    /// The keys to take away. Their comments do not count.
    #[schema(value_type = Vec<String>)]
    pub lost: Vec<SshKey>,
    /// The keys to add wherever one of those was.
    #[schema(value_type = Vec<String>)]
    pub new: Vec<SshKey>,
}

impl LostKeys {
    /// Whether the record or the seed of a VM has one of the lost keys, or its disks may have one from another VM.
    pub fn are_in(&self, vm: &Vm, files: &Files) -> bool {
        let stored = files.get("meta-data").and_then(|it| serde_json::from_str(it).ok());
        let metadata: Metadata = stored.unwrap_or_default();
        let mut texts = metadata.public_keys.iter().chain(files.get("user-data"));
        let is_removed = |key: &SshKey| metadata.removed_keys.contains(key.data());
        self.replace(&vm.keys).is_some()
            || metadata.may_inherit_keys() && !self.lost.iter().all(is_removed)
            || texts.any(|text| self.lost.iter().any(|key| text.contains(key.data())))
    }

    /// Whether a change gives a VM one of the lost keys.
    pub fn are_given_by(&self, change: &ChangeSeed) -> bool {
        let keys = change.ssh_keys.iter().flatten().map(SshKey::as_str);
        let mut texts = keys.chain(change.user_data.as_deref());
        texts.any(|text| self.lost.iter().any(|key| text.contains(key.data())))
    }

    /// These keys after the replacement; `None`: none of them is lost.
    pub fn replace(&self, keys: &[SshKey]) -> Option<Vec<SshKey>> {
        let is_among = |key: &SshKey, all: &[SshKey]| all.iter().any(|it| it.data() == key.data());
        let mut kept = keys.to_vec();
        kept.retain(|key| !is_among(key, &self.lost));
        let added: Vec<_> = self.new.iter().filter(|key| !is_among(key, &kept)).cloned().collect();
        (kept.len() < keys.len()).then(|| [kept, added].concat())
    }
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
        let keys = self.keys(&vm.keys).filter(|_| vm.spec.has_ports() || !vm.keys.is_empty());
        Ok(Vm { keys: keys.unwrap_or_else(|| vm.keys.clone()), ..vm.clone() })
    }

    /// The keys that replace these; `None`: they stay.
    fn keys(&self, present: &[SshKey]) -> Option<Vec<SshKey>> {
        self.ssh_keys.clone().or_else(|| self.lost_keys.as_ref()?.replace(present))
    }

    /// Refuses a network configuration that fits no card of the VM.
    pub fn check_cards(&self, vm: &Vm, networks: &Records) -> Result<(), Refusal> {
        let cards = Cards { spec: &vm.spec, networks, vm: Some(&vm.id), count: 1 };
        let fault = self.network_config.as_deref().and_then(|text| cards.fault(text));
        fault.map_or(Ok(()), |it| Err(Refusal::Faults(vec![Fault::new("/network_config", it)])))
    }

    /// The files after this change. If it changes nothing, they stay the same. `unique`: a random ID.
    pub fn files(&self, vm: &Vm, old: &Files, unique: &str) -> Result<Files, Refusal> {
        let mut new = self
            .texts(old)
            .map_err(|it| Refusal::Faults(vec![Fault::new(format!("/{}", it.field), it.reason)]))?;
        let stored = old.get("meta-data").and_then(|it| serde_json::from_str(it).ok());
        let mut metadata: Metadata = stored.unwrap_or_default();
        let before = metadata.public_keys.clone();
        let present: Vec<SshKey> =
            before.iter().filter_map(|it| it.clone().try_into().ok()).collect();
        if let Some(keys) = self.keys(&present) {
            metadata.public_keys = keys.iter().map(printable).collect();
        }
        // A file of VMs still has the user data with the lost key. Sending it again must not start a new run.
        if let Some(given) = new.get_mut("user-data")
            && let Some(kept) = old.get("user-data")
            && metadata.with_successors(given) == *kept
        {
            given.clone_from(kept);
        }
        let is_new_run = old.get("user-data") != new.get("user-data");
        let recorded = metadata.replaced_keys.clone();
        self.replace_lost_keys(&mut new, &mut metadata)?;
        let stays = |name: &str| old.get(name) == new.get(name);
        if is_new_run || metadata.instance_id.is_empty() {
            metadata.instance_id = format!("{}-{unique:.8}", vm.id);
        } else if !stays("network-config") {
            metadata.instance_id = format!("{}.{unique:.8}", metadata.run());
        } else if before == metadata.public_keys
            && stays("user-data")
            && recorded == metadata.replaced_keys
        {
            return Ok(new);
        }
        let user_data = new.get("user-data").map_or("", String::as_str);
        if !works_without_network(user_data) {
            metadata.dsmode = None;
        }
        let wanted = metadata.public_keys.join("\n") + user_data;
        let bodies = before.iter().filter_map(|key| key.split_whitespace().nth(1));
        metadata.removed_keys.extend(bodies.map(str::to_owned));
        metadata.removed_keys.retain(|key| !wanted.contains(key.as_str()));
        metadata.replaced_keys.retain(|lost, _| !user_data.contains(type_and_data(lost).1));
        metadata.change = format!("{unique:.8}");
        metadata.local_hostname.get_or_insert_with(|| vm.name.to_string());
        metadata.keeps_host_keys |= vm.place.starts > 0;
        new.extend(metadata.files().map(|(name, text)| (name.to_owned(), text)));
        Ok(new)
    }

    /// Puts the first new key in each place of the user data that has a lost one.
    ///
    /// The boot hook gets the successor of every lost key, because the disk may have keys that the seed lacks.
    fn replace_lost_keys(&self, files: &mut Files, metadata: &mut Metadata) -> Result<(), Refusal> {
        let keys = self.lost_keys.as_ref().filter(|_| self.ssh_keys.is_none());
        let Some((keys, text)) = keys.zip(files.get_mut("user-data")) else { return Ok(()) };
        let is_lost = |key: &SshKey| keys.lost.iter().any(|it| it.data() == key.data());
        let successor = keys.new.iter().find(|key| !is_lost(key));
        for lost in &keys.lost {
            if let Some(successor) = successor {
                metadata.replace_key(lost, successor);
                *text = metadata.with_successors(text);
            } else if text.contains(lost.data()) {
                let reason = "the user data has a lost key, which needs a new one in its place";
                return Err(Refusal::Faults(vec![Fault::new("/lost_keys/new", reason.to_owned())]));
            }
        }
        Ok(())
    }

    /// The files with the given texts. Stored texts are not checked again, so that a key can always be replaced.
    fn texts(&self, old: &Files) -> Result<Files, SeedError> {
        let mut new = old.clone();
        if self.user_data.is_some() || !old.contains_key("user-data") {
            let given = self.user_data.as_deref().filter(|it| !it.is_empty());
            new.insert("user-data".into(), user_data(given)?);
        }
        match self.network_config.as_deref() {
            Some("") => drop(new.remove("network-config")),
            Some(text) => drop(new.insert("network-config".into(), network_config(text)?)),
            None => {}
        }
        Ok(new)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;
    use crate::vms::decision::tests::vm;
    use crate::vms::seed::{Seed, files};
    use trilith_types::vms::{Nic, Power};

    const BODY: &str = "AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqti";

    fn after(old: &Files, change: Value, starts: u64) -> Files {
        let mut vm = vm(Power::Off);
        vm.place.starts = starts;
        from_value::<ChangeSeed>(change).unwrap().files(&vm, old, &starts.to_string()).unwrap()
    }

    #[test]
    fn other_parts_stay_and_only_a_real_change_is_a_new_instance() {
        let first = after(&Files::new(), json!({"user_data": "#!/bin/sh"}), 0);
        assert!(!first["vendor-data"].contains("ssh_deletekeys"));
        let second = after(&first, json!({"network_config": "version: 2"}), 1);
        assert!(second["vendor-data"].contains("ssh_deletekeys: false"));
        assert_eq!(second["user-data"], "#!/bin/sh");
        assert_eq!(after(&second, json!({"user_data": "#!/bin/sh"}), 2), second);
        let third = after(&second, json!({"network_config": ""}), 2);
        assert!(!third.contains_key("network-config"));
        assert_ne!(third["meta-data"], second["meta-data"]);
    }

    #[test]
    fn only_new_user_data_starts_a_new_run() {
        let mut files = after(&Files::new(), json!({"user_data": "#!/bin/sh"}), 0);
        let id = vm(Power::Off).id;
        for (starts, change, suffix) in [
            (1, json!({"ssh_keys": [format!("ssh-ed25519 {BODY}")]}), "-0"),
            (2, json!({"network_config": "version: 2"}), "-0.2"),
            (3, json!({"network_config": ""}), "-0.3"),
            (4, json!({"user_data": ""}), "-4"),
        ] {
            files = after(&files, change, starts);
            let metadata: Metadata = serde_json::from_str(&files["meta-data"]).unwrap();
            assert_eq!(metadata.instance_id, format!("{id}{suffix}"));
            assert!(files["vendor-data"].contains(&format!("change='{starts}'")));
        }
    }

    #[test]
    fn lost_key_gets_its_successor_even_if_the_seed_lacks_it() {
        let [lost, other, new] =
            ["i", "j", "k"].map(|end| format!("ssh-ed25519 {}{end}", &BODY[..67]));
        let change = json!({"lost_keys": {"lost": [format!("{lost} laptop")], "new": [&new]}});
        let without = after(&Files::new(), json!({"ssh_keys": [&other]}), 0);
        let recorded = after(&without, change.clone(), 1);
        assert!(recorded["vendor-data"].contains(&format!("{BODY}:ssh-ed25519:")));
        assert!(recorded["vendor-data"].contains("ssh_deletekeys: false"));
        assert_eq!(after(&recorded, change.clone(), 2), recorded);
        let with = after(&Files::new(), json!({"ssh_keys": [&lost, &other]}), 0);
        let metadata: Metadata =
            serde_json::from_str(&after(&with, change, 1)["meta-data"]).unwrap();
        assert_eq!((metadata.public_keys, metadata.removed_keys.len()), (vec![other, new], 1));
    }

    #[test]
    fn copy_loses_the_keys_on_its_disks_and_still_gets_its_own_identity() {
        let [lost, new] = ["i", "k"].map(|end| format!("ssh-ed25519 {}{end}", &BODY[..67]));
        let keys: LostKeys = from_value(json!({"lost": [lost], "new": [new]})).unwrap();
        let vm = vm(Power::Off);
        let seed = |ssh_keys: &[SshKey], is_copy| -> Files {
            let seed = Seed {
                id: &vm.id,
                name: &vm.name,
                is_copy,
                ssh_keys,
                user_data: None,
                network_config: None,
            };
            files(seed).unwrap().into_iter().map(|(name, text)| (name.to_owned(), text)).collect()
        };
        assert!(!keys.are_in(&vm, &seed(&[], false)));
        for fresh in [seed(&[], true), seed(&keys.lost, true)] {
            assert!(keys.are_in(&vm, &fresh));
            // A restored copy has a number of starts before its first boot.
            let changed = after(&fresh, json!({"lost_keys": &keys}), 7);
            assert!(!keys.are_in(&vm, &changed));
            let metadata: Metadata = serde_json::from_str(&changed["meta-data"]).unwrap();
            assert_eq!(metadata.instance_id, vm.id.as_str());
            assert!(metadata.dsmode.is_some());
            assert!(changed["vendor-data"].contains("keeps_host_keys=true"));
        }
    }

    #[test]
    fn lost_key_in_the_user_data_is_replaced_without_a_new_run() {
        let new = format!("{}k", &BODY[..67]);
        let text = |data: &str| {
            format!("#cloud-config\nssh_authorized_keys:\n- ssh-ed25519\n  {data} me\n")
        };
        let first = after(&Files::new(), json!({"user_data": text(BODY)}), 0);
        let keys = json!({"lost": [format!("ssh-ed25519 {BODY}")], "new": [format!("ssh-ed25519 {new} it's new")]});
        let second = after(&first, json!({"lost_keys": keys}), 1);
        assert_eq!(second["user-data"], text(&new));
        let metadata: Metadata = serde_json::from_str(&second["meta-data"]).unwrap();
        assert_eq!(metadata.instance_id, format!("{}-0", vm(Power::Off).id));
        assert!(metadata.removed_keys.contains(BODY));
        assert!(second["vendor-data"].contains(&format!("'{BODY}:ssh-ed25519:{new}'")));
        assert_eq!(after(&second, json!({"user_data": text(BODY)}), 2), second);
    }

    #[test]
    fn lost_key_is_found_until_it_is_replaced() {
        let lost = format!("ssh-ed25519 {BODY}");
        let given = json!({"lost": [&lost], "new": [format!("ssh-ed25519 {}k", &BODY[..67])]});
        let keys: LostKeys = from_value(given).unwrap();
        let vm = vm(Power::Off);
        assert!(!keys.are_in(&vm, &Files::new()));
        assert!(!keys.are_given_by(&from_value(json!({"ssh_keys": &keys.new})).unwrap()));
        for seed in
            [json!({"ssh_keys": [&lost]}), json!({"user_data": format!("#!/bin/sh\necho {lost}")})]
        {
            assert!(keys.are_given_by(&from_value(seed.clone()).unwrap()));
            let files = after(&Files::new(), seed, 0);
            assert!(keys.are_in(&vm, &files));
            assert!(!keys.are_in(&vm, &after(&files, json!({"lost_keys": &keys}), 1)));
        }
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
