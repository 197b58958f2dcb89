//! The reasons why variables of pvc-ansible have no counterpart in the cluster file.

use super::variables::Variable;

/// The reason for the settings of a management controller itself.
pub(super) const BMC: &str =
    "Trilith does not configure management controllers; they keep their settings.";

/// Top-level variables with their reason. A final `*` stands for any ending.
const REASONS: &[(&str, &str)] = &[
    ("timezone_location", "Nodes use UTC."),
    ("manager_email username_email_root", "Nodes have no mail server."),
    ("recursive_dns_search_domains", "Nodes have no search domains: write full names."),
    (
        "cluster_hardware grub grub_*",
        "The image has its own boot loader and uses all serial consoles.",
    ),
    ("cpu_governor fail2ban_* pvc_zookeeper_stack_limit", "The cluster file has no such setting."),
    ("debian_* deploy_username ansible_*", "Nodes boot an image, without APT or Ansible."),
    (
        "logrotate_* pvc_log_*",
        "Nodes log to the journal: see the section `logging` of the cluster file.",
    ),
    ("root_password", "Nodes have no root password: log in with an SSH key."),
    ("ipmi_user_configuration", BMC),
    ("hosts", "Nodes get no further entries in /etc/hosts: put these names into DNS."),
    ("backup_keys", "Nodes have no backup user: file backups over SSH with these keys end."),
    ("pvc_autobackup", "Backups are not converted: use the section `backups` of the cluster file."),
    ("pvc_automirror", "Mirrors of VMs to other clusters are not converted."),
    (
        "pvc_dns_database_* pvc_api_database_* pvc_replication_database_* \
         pvc_superuser_database_* pvc_ceph_storage_secret_* ceph_storage_secret_*",
        "The cluster gets new databases and a new Ceph cluster, with new secrets.",
    ),
    (
        "pvc_api_*",
        "PVC's API is off: `pvc.clients` opens it. `trilith token create` makes new tokens.",
    ),
    (
        "pvc_fence_* pvc_suicide_intervals pvc_keepalive_interval pvc_monitoring_interval \
         pvc_vm_shutdown_timeout pvc_migrate_target_selector",
        "Trilith has its own rules and timers for fencing, shutdown and placement.",
    ),
    (
        "pvc_bridge_* pvc_sriov_*",
        "Links for VMs need VLAN IDs, which the inventory lacks: write `vm_networks.trunks`.",
    ),
    ("hooks", "Bootstrap hooks are not converted: write `osds`, and use `trilith network create`."),
];

/// Gives each known top-level variable that was not read its reason.
pub(super) fn explain(root: &Variable<'_>) {
    for variable in root.entries() {
        let key = variable.key();
        let fits =
            |name: &str| name.strip_suffix('*').map_or(name == key, |it| key.starts_with(it));
        if let Some((_, reason)) = REASONS.iter().find(|(names, _)| names.split(' ').any(fits)) {
            variable.skip(reason);
        }
    }
}
