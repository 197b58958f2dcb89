//! The node's bundle, as far as the initrd can read it. The sources have the same order as in the agent, which reads
//! them again.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use trilith_config::bundle::Bundle;
use trilith_config::sealed_bundle;
use trilith_lifecycle::boot;
use trilith_node::identity::{self, Offer};

use crate::machine;

/// The bundle that systemd received as a credential for this boot.
const CREDENTIAL: &str = "/run/credentials/@system/trilith.bundle";

/// A bundle for this machine. Whether an existing `/var` is that of the same node follows from the enrollment in it.
pub(super) struct Given {
    /// The bundle.
    pub(super) bundle: Bundle,
    /// The bundle as text.
    pub(super) text: String,
    /// Whether the bundle came over the network in this boot.
    pub(super) handed_out: bool,
}

/// Reads the first valid bundle. Invalid ones are reported here, and again by the agent.
pub(super) fn read() -> Result<Option<Given>> {
    if Path::new(CREDENTIAL).exists() {
        let text = fs::read_to_string(CREDENTIAL).context("cannot read the credential")?;
        if let Some(given) = judge("the credential", text, false) {
            return Ok(Some(given));
        }
    }
    let folder = Path::new(boot::FOLDER);
    for (name, handed_out) in [(boot::MEDIUM, false), (boot::NETWORK, true)] {
        let offers = offers(&folder.join(name))?;
        if offers.is_empty() {
            continue;
        }
        let machine = machine::read(Path::new(machine::FIRMWARE));
        match identity::choose(&machine, &offers) {
            Ok(chosen) => {
                let given = judge(&chosen.offer.name, chosen.offer.text.clone(), handed_out);
                if given.is_some() {
                    return Ok(given);
                }
            }
            Err(none) => eprintln!("{name}: {none}"),
        }
    }
    Ok(None)
}

fn judge(name: &str, text: String, handed_out: bool) -> Option<Given> {
    match Bundle::parse(&text) {
        Ok(bundle) => Some(Given { bundle, text, handed_out }),
        Err(error) => {
            eprintln!("{name}: {error}");
            None
        }
    }
}

/// All bundles in a folder, sorted by name.
fn offers(folder: &Path) -> Result<Vec<Offer>> {
    let failed = || format!("cannot read {}", folder.display());
    if !folder.exists() {
        return Ok(Vec::new());
    }
    let mut offers = Vec::new();
    for entry in fs::read_dir(folder).with_context(failed)? {
        let path = entry.with_context(failed)?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if [".yaml", sealed_bundle::ENDING].iter().any(|ending| name.ends_with(ending)) {
            offers.push(Offer { text: fs::read_to_string(&path).with_context(failed)?, name });
        }
    }
    offers.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(offers)
}
