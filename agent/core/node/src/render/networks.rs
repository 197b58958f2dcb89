//! Renders the settings of `trilith-network`, and its copy of the node's certificate.

use super::Facts;
use super::tls::{self, Names};
use crate::services::owned::networks::{SECRETS, UNIT};
use crate::services::{Desired, DesiredUnit, File, Owner};
use crate::vm_networks::settings::Settings;

/// Name of the settings file, in JSON.
pub const SETTINGS: &str = "settings.json";

/// `trilith-network`, on every node. It reads its settings only when it starts, and a restart loses no packet.
pub fn desired(facts: Facts<'_>) -> Desired {
    let mut desired =
        tls::apart(&facts.secrets.identity, SECRETS, &Owner::default(), &Names::USUAL);
    // Serializing plain values cannot fail.
    let text =
        serde_json::to_string_pretty(&Settings::of(facts.config, facts.node)).unwrap_or_default();
    let path = format!("{SECRETS}/{SETTINGS}");
    desired.files.insert(path.clone(), File::new(format!("{text}\n")));
    desired
        .units
        .insert(UNIT, DesiredUnit::default().restarts_on(format!("{SECRETS}/")).needs(path));
    desired
}
