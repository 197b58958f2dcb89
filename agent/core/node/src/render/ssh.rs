//! Renders the SSH host key of the node and the authorized keys of operators. Settings that are the same on every node
//! are in the image's own `sshd_config.d`.

use super::Facts;
use crate::services::owned::ssh::{AUTHORIZED_KEYS, UNIT};
use crate::services::{Desired, DesiredUnit, File, OnChange, Owner};

/// The node's host key (`HostKey` in the image's sshd configuration).
pub const HOST_KEY: &str = "/run/trilith/ssh/ssh_host_ed25519_key";

/// SSH, if the cluster file has SSH keys; otherwise nothing.
pub fn desired(facts: Facts<'_>) -> Desired {
    let mut desired = Desired::default();
    let keys: Vec<String> = facts.config.ssh_keys.iter().map(|key| format!("{key}\n")).collect();
    if keys.is_empty() {
        return desired;
    }
    desired.files.insert(AUTHORIZED_KEYS.into(), File::secret(keys.concat(), Owner::default()));
    let host_key = facts.secrets.ssh_host_key.reveal();
    desired.files.insert(HOST_KEY.into(), File::secret(host_key, Owner::default()));
    // sshd reads the authorized keys at each login.
    let unit =
        DesiredUnit::default().reads(AUTHORIZED_KEYS, OnChange::Nothing).reloads_on(HOST_KEY);
    desired.units.insert(UNIT, unit);
    desired
}
