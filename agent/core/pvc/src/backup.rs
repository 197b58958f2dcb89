//! The description in a folder from `pvc vm autobackup`, `pvc vm snapshot export` or the older `pvc vm backup create`.

use serde::Deserialize;
use trilith_types::names::BadValue;

use crate::sent::Sent;

/// The names that the description can have.
pub const FILES: [&str; 2] = ["snapshot.json", "pvcbackup.json"];

/// The description of a backup.
#[derive(Debug, Clone, Deserialize)]
pub struct Backup {
    /// The name of the folder beside this one with the backup that this one continues.
    pub incremental_parent: Option<String>,
    vm_detail: Option<Sent>,
    /// Missing in the older layout.
    snapshot_name: Option<String>,
    datestring: Option<String>,
    result: Option<bool>,
}

impl Backup {
    /// The VM, unless the backup has failed.
    pub fn vm(&self) -> Result<&Sent, BadValue> {
        let vm = self.vm_detail.as_ref().filter(|_| self.result != Some(false));
        vm.ok_or_else(|| {
            BadValue("PVC has marked this backup as failed: choose another one".into())
        })
    }

    /// The name of the snapshot in its files.
    pub fn snapshot(&self) -> String {
        let older = || format!("backup_{}", self.datestring.as_deref().unwrap_or_default());
        self.snapshot_name.clone().unwrap_or_else(older)
    }

    /// The path in the folder of the file for a volume, which is `POOL/NAME`.
    pub fn file(&self, source: &str) -> String {
        let folder = if self.snapshot_name.is_some() { "images" } else { "pvcdisks" };
        let ending = if self.incremental_parent.is_some() { "rbddiff" } else { "rbdimg" };
        format!("{folder}/{}.{ending}", source.replace('/', "."))
    }
}
