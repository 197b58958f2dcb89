//! Names and sizes of disks in the forms in which other programs and labels show them.

use serde::{Deserialize, Deserializer};
use trilith_types::names::{BadValue, ByteSize, DiskId, DiskSize};

use super::List;
use crate::cluster_file::given::Given;

const BY_ID: &str = "/dev/disk/by-id";
const BY_PATH: &str = "/dev/disk/by-path";

/// Reads a name in /dev/disk/by-id, with or without the folder.
pub(super) fn by_id<'de, D: Deserializer<'de>>(value: D) -> Result<Given<DiskId>, D::Error> {
    Ok(Given::<ById>::deserialize(value)?.map(|ById(id)| id))
}

/// Reads a name in /dev/disk/by-path, with or without the folder.
pub(super) fn by_path<'de, D: Deserializer<'de>>(value: D) -> Result<Given<DiskId>, D::Error> {
    Ok(Given::<ByPath>::deserialize(value)?.map(|ByPath(path)| path))
}

/// Reads a size as on a disk's label.
pub(super) fn size<'de, D: Deserializer<'de>>(value: D) -> Result<Given<ByteSize>, D::Error> {
    Ok(Given::<DiskSize>::deserialize(value)?.map(ByteSize::from))
}

/// Reads serial numbers and names in /dev/disk/by-id, with or without the folder.
pub(super) fn names<'de, D: Deserializer<'de>>(value: D) -> Result<List<String>, D::Error> {
    let plain = |name: String| inside(BY_ID, &name).unwrap_or(&name).to_owned();
    let names = List::<String>::deserialize(value)?;
    Ok(names.map(|names| names.into_iter().map(|name| name.map(plain)).collect()))
}

#[derive(Deserialize)]
#[serde(try_from = "String")]
struct ById(DiskId);

impl TryFrom<String> for ById {
    type Error = BadValue;

    fn try_from(name: String) -> Result<Self, BadValue> {
        refuse_folder(&name, BY_PATH, "path")?;
        stable_name(&name, BY_ID).map(Self)
    }
}

#[derive(Deserialize)]
#[serde(try_from = "String")]
struct ByPath(DiskId);

impl TryFrom<String> for ByPath {
    type Error = BadValue;

    fn try_from(name: String) -> Result<Self, BadValue> {
        refuse_folder(&name, BY_ID, "id")?;
        stable_name(&name, BY_PATH).map(Self)
    }
}

/// The name of a file in a folder. `None`: it is in another one, or has no folder.
fn inside<'n>(folder: &str, name: &'n str) -> Option<&'n str> {
    name.strip_prefix(folder)?.strip_prefix('/')
}

/// Refuses a name in the folder of another key.
fn refuse_folder(name: &str, folder: &str, key: &str) -> Result<(), BadValue> {
    let Some(name) = inside(folder, name) else { return Ok(()) };
    let reason = format!("a name in {folder} is for the key `{key}`");
    Err(BadValue(reason).instead(Some(format!("`{key}: {name}`"))))
}

/// Reads a name in a folder. A name of the kernel, such as `/dev/sda`, can be another disk after a
/// restart.
fn stable_name(name: &str, folder: &str) -> Result<DiskId, BadValue> {
    let name = inside(folder, name).unwrap_or(name);
    let Some(device) = name.strip_prefix("/dev/") else { return DiskId::try_from(name.to_owned()) };
    let reason =
        format!("a name in {folder} is expected here, which stays the same after a restart");
    let stable = format!("the name that `ls -l {folder}` shows for {device}");
    Err(BadValue(reason).instead(Some(stable)))
}
