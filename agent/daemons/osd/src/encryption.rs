//! Encrypted OSDs, with LUKS2. The Ceph monitors store a share of the passphrase ([`crate::key_slots`]). They give it to one
//! entity, the OSD's lockbox.
//!
//! The key of the lockbox is a token in the LUKS header, sealed by the TPM if the node has one. The token is written last,
//! so a header without it is that of an incomplete OSD.

use std::fs;
use std::io::Write as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use trilith_disks::block::Device;
use trilith_disks::{exec, trial};
use trilith_node::ceph::osds::FOLDER;
use trilith_node::ceph::osds::label::encrypted;
use trilith_node::services::owned::ceph::NODE_KEY;

use crate::key_slots::{BOTH, Header, QUICK, SHARE};
use crate::make::random_uuid;
use crate::{ceph, delete, disk};

/// The arguments of systemd-creds for the key of a lockbox, from standard input to standard output.
const CREDENTIAL: [&str; 3] = ["--name=trilith.lockbox", "-", "-"];

/// The beginning of the names of decrypted devices.
pub(crate) const MAPPINGS: &str = "trilith-osd-";

/// The use of a partition for its OSD.
#[derive(Clone, Copy)]
pub(crate) enum Role {
    Data,
    Metadata,
}

impl Role {
    /// The name and the path of the decrypted device.
    fn mapping(self, uuid: &str) -> (String, String) {
        let name = match self {
            Self::Data => format!("{MAPPINGS}{uuid}"),
            Self::Metadata => format!("{MAPPINGS}{uuid}-db"),
        };
        let path = format!("/dev/mapper/{name}");
        (name, path)
    }

    /// Opens a device, unless it is open, and returns the path of the decrypted device.
    fn open(
        self,
        device: &str,
        uuid: &str,
        key: impl FnOnce() -> Result<String>,
    ) -> Result<String> {
        let (name, path) = self.mapping(uuid);
        let below = format!("slaves/{}/dev", Device::at(Path::new(device))?.name);
        if !Device::at(Path::new(&path)).is_ok_and(|open| open.file(&below).is_some()) {
            // A disk that was pulled leaves its mapping behind.
            self.close(uuid)?;
            exec::tell(
                "cryptsetup",
                &["open", "--key-file=-", "--allow-discards", device, &name],
                &key()?,
            )?;
        }
        Ok(path)
    }

    fn close(self, uuid: &str) -> Result<()> {
        let (name, path) = self.mapping(uuid);
        if Path::new(&path).exists() { exec::run("cryptsetup", &["close", &name]) } else { Ok(()) }
    }
}

/// The random keys of a new OSD.
pub(crate) struct Keys {
    /// The monitors' share of the passphrase of its partitions.
    pub(crate) disk: String,
    /// The key of its lockbox.
    pub(crate) lockbox: String,
}

impl Keys {
    /// Creates the keys. Each key of Ceph has at least 128 random bits.
    pub(crate) fn new() -> Result<Self> {
        Ok(Self { disk: ceph::new_key()? + &ceph::new_key()?, lockbox: ceph::new_client_key()? })
    }

    /// Encrypts a partition, and returns the path of the decrypted device.
    pub(crate) fn format(&self, device: &str, uuid: &str, role: Role) -> Result<String> {
        let own = match role {
            Role::Data => uuid.to_owned(),
            Role::Metadata => random_uuid()?,
        };
        let what =
            ["luksFormat", "--batch-mode", "--type=luks2", "--key-file=-", "--uuid", &own, device];
        let (slot, key) = lasting_key()?.map_or((SHARE, String::new()), |key| (BOTH, key));
        let passphrase = format!("{}{key}", self.disk);
        exec::tell(
            "cryptsetup",
            &[&what[..], &QUICK, &["--key-slot", slot]].concat(),
            &passphrase,
        )?;
        role.open(device, uuid, || Ok(passphrase))
    }

    /// Completes the header of the partition with the data.
    pub(crate) fn store(&self, device: &str) -> Result<()> {
        store(device, &self.lockbox)
    }
}

fn store(device: &str, lockbox: &str) -> Result<()> {
    let mut token = json!({ "type": "trilith-lockbox", "keyslots": [] });
    if Path::new("/dev/tpmrm0").exists() {
        // Without PCRs, which firmware updates change, and without the host's key, which a new installation loses.
        let seal = [["encrypt", "--with-key=tpm2", "--tpm2-pcrs="], CREDENTIAL].concat();
        token["sealed"] = exec::tell("systemd-creds", &seal, lockbox)?.into();
    } else {
        token["key"] = lockbox.into();
    }
    let import = ["token", "import", "--token-id=0", "--token-replace", device];
    exec::tell("cryptsetup", &import, &token.to_string()).map(drop)
}

/// Reads the token; `None`: there is none.
fn token(device: &str) -> Result<Option<Value>> {
    let text = exec::answer("cryptsetup", &["token", "export", "--token-id=0", device])?;
    Ok(text.and_then(|text| serde_json::from_str(&text).ok()))
}

/// Opens the partition of an OSD, and returns the path of the decrypted device; `None`: it has no complete encrypted OSD.
pub(crate) fn unlock(device: &str) -> Result<Option<String>> {
    let Some(uuid) = encrypted(&disk::beginning(device)?) else { return Ok(None) };
    if token(device)?.is_none() {
        return close(&uuid).map(|()| None);
    }
    Role::Data.open(device, &uuid, || passphrase(device, device, &uuid)).map(Some)
}

/// Opens the partition with the metadata of the OSD on the partition `data`.
pub(crate) fn unlock_metadata(device: &str, data: &str, uuid: &str) -> Result<String> {
    Role::Metadata.open(device, uuid, || passphrase(device, data, uuid))
}

/// Closes the decrypted devices of an OSD, if it has any.
pub(crate) fn close(uuid: &str) -> Result<()> {
    Role::Data.close(uuid).and(Role::Metadata.close(uuid))
}

/// The LUKS header of a partition.
pub(crate) fn header(device: &str) -> Header<'_> {
    Header { device, folder: Path::new(FOLDER) }
}

/// The key of this node, unless it may still fall back to a release that does not know that key.
pub(crate) fn lasting_key() -> Result<Option<String>> {
    let is_done = ["is-active", "--quiet", "trilith-health-check.service"];
    let stays = trial::counted()?.is_none() || exec::answer("systemctl", &is_done)?.is_some();
    Ok(key_in(Path::new(NODE_KEY)).filter(|_| stays))
}

fn key_in(file: &Path) -> Option<String> {
    Some(fs::read_to_string(file).ok()?.trim().to_owned()).filter(|key| !key.is_empty())
}

/// The passphrase of a partition of the OSD on the partition `data`. An operator puts the key of a former node into a file.
fn passphrase(device: &str, data: &str, uuid: &str) -> Result<String> {
    let given = Path::new(FOLDER).join(format!("node-key-{uuid}"));
    let (own, former) = (key_in(Path::new(NODE_KEY)), key_in(&given));
    let found =
        header(device).passphrase(&share(data, uuid)?, own.as_deref(), former.as_deref())?;
    found.with_context(|| {
        format!("it needs the key of the node that it was last in; write that key from `trilith cluster secrets show osd-keys` to {}", given.display())
    })
}

/// Gets the monitors' share for an OSD. A key of the lockbox that an operator has put into a file replaces the token.
pub(crate) fn share(device: &str, uuid: &str) -> Result<String> {
    let given = Path::new(FOLDER).join(format!("lockbox-{uuid}"));
    if let Ok(lockbox) = fs::read_to_string(&given) {
        let passphrase = fetch(uuid, lockbox.trim())?;
        store(device, lockbox.trim())?;
        return delete(&given).map(|()| passphrase);
    }
    let token = token(device)?.unwrap_or_default();
    let Some(sealed) = token["sealed"].as_str() else {
        return fetch(uuid, token["key"].as_str().unwrap_or_default());
    };
    let lockbox =
        exec::tell("systemd-creds", &[&["decrypt"][..], &CREDENTIAL].concat(), sealed).ok();
    let lockbox = lockbox.with_context(|| {
        format!("the TPM cannot open its key; write the output of `ceph auth get-key client.osd-lockbox.{uuid}` to {}", given.display())
    })?;
    fetch(uuid, lockbox.trim())
}

fn fetch(uuid: &str, lockbox: &str) -> Result<String> {
    let (name, key) = (format!("client.osd-lockbox.{uuid}"), format!("dm-crypt/osd/{uuid}/luks"));
    let mut keyring = NamedTempFile::new_in(FOLDER)?;
    writeln!(keyring, "[{name}]\nkey = {lockbox}")?;
    let keyring = keyring.path().to_string_lossy();
    let get = [
        "--connect-timeout=120",
        "--name",
        &name,
        "--keyring",
        &keyring,
        "config-key",
        "get",
        &key,
    ];
    let reason = "it is encrypted, and the Ceph monitors do not answer or no longer have its key";
    Ok(exec::output("ceph", &get).ok().context(reason)?.trim().to_owned())
}
