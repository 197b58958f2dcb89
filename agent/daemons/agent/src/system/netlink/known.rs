//! Stores the NICs that were chosen by name. The network must also start with a full or damaged `/var`, so no failure here
//! is an error.

use std::fs;
use std::path::{Path, PathBuf};

use tracing::warn;
use trilith_node::network::{Desired, KnownNics, Observed, known_nics};

use crate::error::chain;
use crate::system::files::{Ids, Staged};
use crate::system::memory::FOLDER;

fn path() -> PathBuf {
    Path::new(FOLDER).join("nics.json")
}

/// The stored NICs.
pub(super) fn read() -> KnownNics {
    serde_json::from_slice(&fs::read(path()).unwrap_or_default()).unwrap_or_default()
}

/// Stores the NICs that are chosen now, if they are not known yet.
pub(super) fn update(desired: &Desired, observed: &Observed) {
    let known = known_nics(desired, observed);
    if known == observed.known {
        return;
    }
    // Serializing plain values cannot fail.
    let text = serde_json::to_string(&known).unwrap_or_default();
    if let Err(error) = Staged::new(&path(), &text, 0o600, Ids::us()).and_then(Staged::replace) {
        warn!(error = %chain(&error), "cannot store the NICs: a renamed one may not be found");
    }
}
