//! Renders the recovery key for `trilith-var-encryption.service`, and the request for `trilith-mirror.service`.

use trilith_config::secrets::services::Entry;
use trilith_lifecycle::mirror;
use trilith_types::yaml;

use super::Facts;
use crate::services::owned::var::{SECRETS, UNIT};
use crate::services::{Desired, DesiredUnit, File, Owner};

/// The unit runs on each node that ever had `encrypt_var`, because an encrypted `/var` stays so.
pub fn desired(facts: Facts<'_>) -> Desired {
    let mut desired = Desired::default();
    if facts.node.encrypt_var {
        desired.files.insert(format!("{SECRETS}/wanted"), File::secret("", Owner::default()));
    }
    if let Some(key) = facts.secrets.further(Entry::VarKey) {
        desired
            .files
            .insert(format!("{SECRETS}/key"), File::secret(key.reveal(), Owner::default()));
        desired.units.insert(UNIT, DesiredUnit::default().restarts_on(format!("{SECRETS}/")));
    }
    if let Some(rules) = mirror::Desired::of(facts.config, facts.node) {
        let text = yaml::to_string(&rules).unwrap_or_default();
        desired.files.insert(mirror::REQUEST.into(), File::secret(&text, Owner::default()));
    }
    desired
}
