//! Copies the updater's state (`agent/daemons/updater`) into the status. The agent has no rights to install updates
//! itself.

use std::path::Path;

use trilith_lifecycle::update::STATE;
use trilith_types::status::update::State;

use crate::system::files::{self, FileError, Watched};

/// Watches the updater's state file.
#[derive(Default)]
pub(super) struct Updates(Watched);

impl Updates {
    /// Starts to watch the file.
    pub(super) fn listen(&mut self) -> Result<(), FileError> {
        self.0.on([STATE.into()]).map(drop)
    }

    /// The updater's state. `None` if the updater has not reported any in this boot.
    pub(super) fn state() -> Option<State> {
        let said = files::read(Path::new(STATE)).ok().flatten()?;
        State::parse(&said.text).ok()
    }

    /// Resolves when the updater's state may have changed. Cancel-safe, as [`Watched::changed`] is.
    pub(super) async fn changed(&mut self) {
        self.0.changed().await;
    }
}
