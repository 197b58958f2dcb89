//! The digest by which `trilith vm apply` sees whether a VM has the settings for cloud-init of its file.
//!
//! The digest is a label, which viewers read. So it has a key that only the API of coordinators knows. Without one, a
//! viewer could test guesses of a password in the user data.

use serde::{Deserialize, Serialize};
use trilith_config::secrets::sealing::Sealer;
use trilith_types::names::LabelValue;
use utoipa::ToSchema;

use crate::records::Transaction;
use crate::records::format::{FOURTEENTH, NEWEST};
use crate::vms::changes::Cluster;
use crate::vms::file::SEED;
use crate::vms::{Vm, Volumes};

/// The length of a digest without a key. Release 0.3 has stored these.
pub const PLAIN: usize = 12;
/// The number of VMs in one transaction of [`conversion`].
const BATCH: usize = 8;

/// Digests of settings for cloud-init.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SeedDigests {
    /// The digests. An answer has the order of its request.
    #[schema(value_type = Vec<String>)]
    pub digests: Vec<LabelValue>,
}

/// The value of the label for a digest without a key.
pub fn keyed(key: &Sealer, plain: &LabelValue) -> Option<LabelValue> {
    LabelValue::try_from(format!("{:.32}", key.digest(SEED, plain.as_str()))).ok()
}

/// Adds the key to the labels of some VMs that lack it. Empty: there is none, or an older release still runs.
pub fn conversion(cluster: Cluster<'_>, key: &Sealer) -> Transaction {
    let records = cluster.records;
    let converted = |vm: &Vm| {
        let mut labels = vm.spec.labels.iter();
        let (name, plain) =
            labels.find(|(name, value)| name.as_str() == SEED && value.as_str().len() == PLAIN)?;
        let mut vm = vm.clone();
        vm.spec.labels.insert(name.clone(), keyed(key, plain)?);
        Some(records.put(&vm))
    };
    // A change of the record would make the controller repeat its work on the disks, and drop fields of a newer format.
    let is_free =
        |vm: &&Vm| vm.volumes != Volumes::Wanted && vm.snapshot.is_none() && vm.format <= NEWEST;
    let vms = records.vms.values().chain(records.trash.values()).map(|it| &it.value);
    let all: Transaction = vms.filter(is_free).filter_map(converted).take(BATCH).collect();
    if all.is_empty() || cluster.require(FOURTEENTH).is_ok() { all } else { Transaction::default() }
}
