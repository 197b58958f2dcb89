//! Changes the settings of NICs with `ethtool`, and records them for the rest of the boot.

use std::fs;
use std::path::Path;

use trilith_node::network::{CardSetting, SetCards};

use crate::reconcile::HostError;
use crate::system::exec;
use crate::system::files::{Ids, Staged};

const RECORD: &str = "/run/trilith/cards.json";

/// The settings that were made.
pub(super) fn read() -> SetCards {
    serde_json::from_slice(&fs::read(RECORD).unwrap_or_default()).unwrap_or_default()
}

pub(super) async fn set(setting: &CardSetting) -> Result<(), HostError> {
    let CardSetting { option, ref link, index, name, value } = *setting;
    let result = exec::run("ethtool", &[option, link.as_str(), name, value]).await;
    let made = if result.is_ok() { value.into() } else { setting.refusal() };
    let mut all = read();
    all.entry(index).or_default().insert(name.into(), made);
    // Serializing plain values cannot fail.
    let text = serde_json::to_string(&all).unwrap_or_default();
    Staged::new(Path::new(RECORD), &text, 0o600, Ids::us()).and_then(Staged::replace)?;
    Ok(result.map(drop)?)
}
