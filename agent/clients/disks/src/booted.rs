//! The facts about this boot.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use trilith_lifecycle::boot::{Boot, FILE, FOLDER};
use trilith_lifecycle::health_check;
use trilith_types::names::RootHash;
use trilith_types::status::trial::{TrialReport, TrialState};
use trilith_types::yaml;

/// Reads the initrd's record of the disk that was booted.
///
/// # Errors
/// There is none.
pub fn record() -> Result<Boot> {
    let text = fs::read_to_string(Path::new(FOLDER).join(FILE))
        .context("cannot read the initrd's record of this boot")?;
    yaml::from_str(&text).context("cannot parse the initrd's record of this boot")
}

/// The hash of the running root.
///
/// # Errors
/// The kernel command line has none.
pub fn root() -> Result<RootHash> {
    let arguments =
        fs::read_to_string("/proc/cmdline").context("cannot read the kernel command line")?;
    RootHash::of_command_line(&arguments).context("the kernel command line has no root hash")
}

/// Whether the running release has passed its health check, or needs none.
pub fn is_proven() -> bool {
    let text = fs::read_to_string(Path::new(health_check::RUN).join(health_check::STATE))
        .unwrap_or_default();
    TrialReport::parse(&text).is_ok_and(|said| !matches!(said.stand, TrialState::Trial { .. }))
}
