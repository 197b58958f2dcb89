//! Reads the recording of a used cluster of b6a04ed0 with today's code. `docs/development/stored-formats.md` describes
//! it, and `tests/cluster/rollout/released/recording.rs` makes it.
#![expect(
    clippy::unwrap_used,
    reason = "a test ends by a panic; the exemption covers only #[test] functions"
)]

use std::fs::{self, File};

use serde::de::DeserializeOwned;
use tempfile::TempDir;
use trilith_golden::{lost_values, recorded};

mod backups; // the target of backups
mod operator; // the folder of an operator
mod records; // the tree in ZooKeeper
mod var; // the files in /var

fn read_json<T: DeserializeOwned>(name: &str) -> T {
    serde_json::from_slice(&fs::read(recorded(name)).unwrap()).unwrap()
}

fn unpack(name: &str) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    tar::Archive::new(File::open(recorded(name)).unwrap()).unpack(&folder).unwrap();
    folder
}

/// Describes the fault of a stored text that could not be read, or that has lost values in being written again.
fn fault(place: &str, stored: &str, rewritten: anyhow::Result<String>) -> Option<String> {
    match rewritten.and_then(|text| Ok(lost_values(stored, &text)?)) {
        Ok(lost) if lost.is_empty() => None,
        Ok(lost) => Some(format!("{place} loses {lost:?}")),
        Err(error) => Some(format!("{place}: {error:#}")),
    }
}

/// Parses JSON as this type, and writes it again.
fn json_again<T: serde::Serialize + DeserializeOwned>(text: &str) -> anyhow::Result<String> {
    Ok(serde_json::to_string(&serde_json::from_str::<T>(text)?)?)
}
