//! The section `backups` as a person writes it.

use schemars::JsonSchema;
use serde::Deserialize;
use trilith_types::names::{
    BackupName, ByteSize, Certificates, ClusterName, DiskPath, HttpUrl, LabelKey, LabelValue,
    NfsShare, NodeId, Period, SecretName, TimeOfDay, UtcTime,
};

use super::schemas::YesOrNo;
use crate::cluster_file::given::{Given, Table};

/// Targets and schedules of backups.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Backups")]
pub(in crate::cluster_file) struct RawBackups {
    /// Places that store backups, by name. Default: none.
    pub(in crate::cluster_file) targets: Given<Table<BackupName, RawTarget>>,
    /// Backups at regular times, by name. `{}` declines backups. Default: none, which is a problem in the status.
    pub(in crate::cluster_file) schedules: Given<Table<BackupName, RawSchedule>>,
    /// VMs that need no backup. Default: none, so each VM without a schedule is a problem in the status.
    pub(in crate::cluster_file) not_needed: Given<RawNotNeeded>,
}

/// VMs that are no problem if no schedule includes them.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "BackupNotNeeded")]
pub(in crate::cluster_file) struct RawNotNeeded {
    /// Labels that a VM must have. Default: none, so no VM needs a backup.
    pub(in crate::cluster_file) labels: Given<Table<LabelKey, LabelValue>>,
}

/// A place that stores backups. It has one of `nfs`, `disk` and `s3`.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "BackupTarget")]
pub(in crate::cluster_file) struct RawTarget {
    /// Share of a server with NFS 4. Default: none.
    pub(in crate::cluster_file) nfs: Given<NfsShare>,
    /// Disk or partition of `node`, with an ext4 file system. Default: none.
    pub(in crate::cluster_file) disk: Given<DiskPath>,
    /// ID of the coordinator that has the disk. Required with `disk`.
    pub(in crate::cluster_file) node: Given<NodeId>,
    /// Address of an S3 store, with the bucket as its path. A folder can follow. Default: none.
    pub(in crate::cluster_file) s3: Given<HttpUrl>,
    /// Region of the S3 store. Default: us-east-1.
    pub(in crate::cluster_file) region: Given<BackupName>,
    /// Name of the secret with `ACCESS_KEY:SECRET_KEY`, which `trilith cluster secrets set` stores. Required with `s3`.
    pub(in crate::cluster_file) secret: Given<SecretName>,
    /// Certificate of the S3 store's private authority. No other one is trusted then. Default: those of the image.
    pub(in crate::cluster_file) authority: Given<Certificates>,
    /// Time as of which a bucket with versions is read, for a restore after an attack. The target is then only read. Default: none.
    pub(in crate::cluster_file) as_of: Given<UtcTime>,
    /// Most bytes per second that a backup sends, or a verification reads; at least 100KB. Default: no limit.
    pub(in crate::cluster_file) rate: Given<ByteSize>,
    /// Whether the cluster reads all backups regularly, and checks their hashes. Default: true.
    #[schemars(with = "YesOrNo")]
    pub(in crate::cluster_file) verify: Given<bool>,
    /// Time between two verifications, at least a minute. Default: 30d.
    pub(in crate::cluster_file) verify_every: Given<Period>,
    /// Name of another cluster. The target then has the backups of that cluster, and is only read. Default: none.
    pub(in crate::cluster_file) from: Given<ClusterName>,
    /// Name of the secret with the backup key of that cluster. Required with `from`.
    pub(in crate::cluster_file) key: Given<SecretName>,
}

/// Backups of VMs and of the cluster's own state at regular times.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "BackupSchedule", extend("required" = ["to"]))]
pub(in crate::cluster_file) struct RawSchedule {
    /// Name of the target.
    pub(in crate::cluster_file) to: Given<BackupName>,
    /// Labels that a VM must have. Default: none, so all VMs are included.
    pub(in crate::cluster_file) labels: Given<Table<LabelKey, LabelValue>>,
    /// Time between two backups, at least a minute. With 7d they are on Sundays. Default: 1d.
    pub(in crate::cluster_file) every: Given<Period>,
    /// Time of day of one of the backups, in UTC. Default: 02:00.
    pub(in crate::cluster_file) at: Given<TimeOfDay>,
    /// Backups of this schedule that stay. Default: the last 3, 7 daily, 4 weekly and 6 monthly ones.
    pub(in crate::cluster_file) keep: Given<RawKeep>,
    /// Whether after each run, one of its VMs in turn is restored without network, booted and removed. Default: false.
    #[schemars(with = "YesOrNo")]
    pub(in crate::cluster_file) prove: Given<bool>,
}

/// The retention of a schedule. A backup stays if any of the numbers keeps it.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "BackupRetention")]
pub(in crate::cluster_file) struct RawKeep {
    /// Number of the newest backups. The newest one always stays. Default: 1.
    pub(in crate::cluster_file) last: Given<u16>,
    /// Number of days whose last backup stays. Default: 0.
    pub(in crate::cluster_file) daily: Given<u16>,
    /// Number of weeks whose last backup stays. Default: 0.
    pub(in crate::cluster_file) weekly: Given<u16>,
    /// Number of months whose last backup stays. Default: 0.
    pub(in crate::cluster_file) monthly: Given<u16>,
}
