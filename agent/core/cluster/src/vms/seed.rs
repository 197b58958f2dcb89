//! The files with which cloud-init sets up a VM at its first boot (data source `NoCloud`), on its seed volume.
//!
//! The SSH keys are in `meta-data`, so the user data of a person stays as it is, whatever its format. cloud-init gives
//! them to the default user of the image. No user gets a password.

use trilith_types::names::{SshKey, VmId, VmName};
use trilith_types::yaml::{self, Value};

use metadata::Metadata;

pub mod change; // other settings for a VM that exists
pub mod digest; // the label by which a file recognises its settings
mod metadata; // the instance, its keys, and the vendor data for them
pub mod network; // checks and repairs network configurations

/// The label of the file system on the seed volume.
pub const LABEL: &str = "CIDATA";

/// The first line of user data in YAML.
const CLOUD_CONFIG: &str = "#cloud-config";

/// The first lines of other formats that begin in the same way. Their content is a list.
const LISTS: [&str; 2] = ["#cloud-config-archive", "#cloud-config-jsonp"];

/// User data if the person gives none. The VM may have no access to a package server.
pub const USER_DATA: &str = "#cloud-config\npackage_update: false\nssh_pwauth: false\n";

/// The settings of a VM.
#[derive(Debug, Clone, Copy)]
pub struct Seed<'a> {
    /// Its ID. cloud-init runs again if it changes.
    pub id: &'a VmId,
    /// Its name, which becomes its host name.
    pub name: &'a VmName,
    /// Whether its disks are copies of those of another VM.
    pub is_copy: bool,
    /// Public SSH keys for the default user.
    pub ssh_keys: &'a [SshKey],
    /// User data: a script, `#cloud-config` or another format of cloud-init.
    pub user_data: Option<&'a str>,
    /// Network configuration of cloud-init; `None`: DHCP.
    pub network_config: Option<&'a str>,
}

/// A setting that cloud-init would ignore.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {reason}")]
pub struct SeedError {
    /// The setting: `user_data` or `network_config`.
    pub field: &'static str,
    /// The reason why it is invalid.
    pub reason: String,
}

/// The names and contents of the files.
///
/// # Errors
/// The user data begins with `#cloud-config` and is not valid, or the network configuration is not valid.
pub fn files(seed: Seed<'_>) -> Result<Vec<(&'static str, String)>, SeedError> {
    let mut files = Metadata::new(seed).files().to_vec();
    files.push(("user-data", user_data(seed.user_data)?));
    if let Some(text) = seed.network_config {
        files.push(("network-config", network_config(text)?));
    }
    Ok(files)
}

/// The content of the file `user-data`.
fn user_data(given: Option<&str>) -> Result<String, SeedError> {
    let text = given.unwrap_or(USER_DATA);
    if !text.starts_with(CLOUD_CONFIG) || LISTS.iter().any(|it| text.starts_with(it)) {
        return Ok(text.to_owned());
    }
    let reason = match yaml::from_str(text) {
        Ok(Value::Mapping(_) | Value::Null) => return Ok(text.to_owned()),
        Ok(_) => "it is a list or a single value".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(SeedError { field: "user_data", reason })
}

/// The content of the file `network-config`.
fn network_config(given: &str) -> Result<String, SeedError> {
    network::repaired(given).map_err(|reason| SeedError { field: "network_config", reason })
}

/// A key without the characters in its comment that a YAML file must not contain.
fn printable(key: &SshKey) -> String {
    let allowed = |c: &char| *c == ' ' || c.is_ascii_graphic() || c.is_alphanumeric();
    key.as_str().chars().filter(allowed).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vms::decision::tests::ID;

    const KEY: &str =
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

    /// The files of a VM with these texts.
    fn made(
        name: &str,
        keys: &[SshKey],
        user_data: Option<&str>,
        network_config: Option<&str>,
    ) -> Result<Vec<(&'static str, String)>, SeedError> {
        let id = VmId::try_from(ID.to_owned()).unwrap();
        let name = VmName::try_from(name.to_owned()).unwrap();
        files(Seed {
            id: &id,
            name: &name,
            is_copy: false,
            ssh_keys: keys,
            user_data,
            network_config,
        })
    }

    #[test]
    fn every_name_and_comment_gives_valid_metadata() {
        for (name, comment) in
            [("web1", "me@host"), ("no", "\"'{[: #"), ("1e3", "M\u{fc}ller \u{7f}\t")]
        {
            let key = SshKey::try_from(format!("{KEY} {comment}")).unwrap();
            let files = made(name, &[key], None, None).unwrap();
            let [("meta-data", metadata), ("vendor-data", _), ("user-data", user_data)] =
                files.as_slice()
            else {
                panic!("{files:?}")
            };
            let metadata: Value = yaml::from_str(metadata).unwrap();
            assert_eq!(metadata["local-hostname"], Value::from(name));
            assert_eq!(metadata["instance-id"], Value::from(ID));
            assert!(metadata["public-keys"][0].as_str().unwrap().starts_with(KEY));
            assert_eq!(user_data, USER_DATA);
        }
    }

    #[test]
    fn user_data_of_a_person_stays_as_it_is() {
        for text in [
            "#!/bin/sh\necho: [",
            "#cloud-config\npackages: [vim]\n",
            "#cloud-config\n",
            "#cloud-config-archive\n- content: '#!/bin/sh'\n",
            "#cloud-config-jsonp\n[]\n",
            "",
        ] {
            let files = made("web1", &[], Some(text), Some("version: 2")).unwrap();
            assert_eq!(files[2], ("user-data", text.to_owned()));
            assert_eq!(files[3], ("network-config", "version: 2".to_owned()));
        }
    }

    #[test]
    fn a_copy_gets_its_machine_id_before_its_network_unless_its_user_data_needs_that() {
        let id = VmId::try_from(ID.to_owned()).unwrap();
        let name = VmName::try_from("web1".to_owned()).unwrap();
        for (is_copy, user_data, is_local) in [
            (false, None, false),
            (true, None, true),
            (true, Some("#!/bin/sh\ncurl example.org"), true),
            (true, Some("#cloud-config\npackages: [vim]"), true),
            (true, Some("#cloud-config\nbootcmd: [curl example.org]"), false),
            (true, Some("#include\nhttps://example.org/data"), false),
        ] {
            let seed = Seed {
                id: &id,
                name: &name,
                is_copy,
                ssh_keys: &[],
                user_data,
                network_config: None,
            };
            let files = files(seed).unwrap();
            assert_eq!(files[0].1.contains(r#""dsmode": "local""#), is_local, "{user_data:?}");
            assert!(files[1].1.contains(&format!("is_local={is_local} ")));
        }
    }

    #[test]
    fn settings_that_cloud_init_would_ignore_are_refused() {
        for text in ["#cloud-config\npackages: [vim", "#cloud-config\n- vim\n"] {
            assert_eq!(made("web1", &[], Some(text), None).unwrap_err().field, "user_data");
        }
        let error = made("web1", &[], None, Some("dhcp")).unwrap_err();
        assert_eq!(error.field, "network_config");
    }
}
