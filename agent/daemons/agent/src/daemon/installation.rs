//! Requests the installation of a node that was booted from a medium and has a system disk. No subject is brought up
//! during the installation. The agent only writes the request and reports the installer's state
//! (`agent/boot/installer`): it has no rights to write to disks.

use std::path::Path;

use trilith_config::secrets::Secret;
use trilith_lifecycle::install::{FOLDER, REQUEST, STATE, progress};

use crate::bundle::{Assignment, in_memory};
use crate::system::files::{self, FileError, Ids, Staged, Watched};

/// The state shown until the installer reports one.
const BEGUN: &str = "the installation is starting";

/// The requested installation, if any.
#[derive(Default)]
pub(super) struct Installation(Watched);

impl Installation {
    /// Whether the node has to be installed in this boot.
    pub(super) fn is_due(assignment: &Assignment) -> bool {
        assignment.installs && in_memory()
    }

    /// Requests the installation with this bundle.
    pub(super) fn request(&mut self, bundle: &Secret) -> Result<(), FileError> {
        self.0.on([STATE.into()])?;
        let folder = Path::new(FOLDER);
        files::make_folder(folder, 0o700, Ids::us())?;
        Staged::new(&folder.join(REQUEST), bundle.reveal(), 0o600, Ids::us())?.replace()
    }

    /// Withdraws the request of an earlier bundle. Otherwise a refused installer would use the next disk that matches
    /// the former rule, and restart the running node.
    pub(super) fn withdraw(&mut self) -> Result<(), FileError> {
        if in_memory() { self.withdraw_from(Path::new(FOLDER)) } else { Ok(()) }
    }

    fn withdraw_from(&mut self, folder: &Path) -> Result<(), FileError> {
        self.0 = Watched::default();
        files::remove(&folder.join(REQUEST))
    }

    /// The state that the installer reports for the present request.
    pub(super) fn text() -> String {
        let read = |path: &Path| files::read(path).ok().flatten().map(|found| found.text);
        let request = read(&Path::new(FOLDER).join(REQUEST)).unwrap_or_default();
        let said = read(Path::new(STATE));
        let said = said.as_deref().and_then(|said| progress::current(said, &request));
        said.unwrap_or(BEGUN).trim_end().to_owned()
    }

    /// Resolves when the installer's state may have changed; never before the request. Cancel-safe, as
    /// [`Watched::changed`] is.
    pub(super) async fn changed(&mut self) {
        self.0.changed().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_withdrawn_and_a_missing_one_is_no_error() {
        let folder = tempfile::tempdir().unwrap();
        let (request, mut installation) = (folder.path().join(REQUEST), Installation::default());
        std::fs::write(&request, "an earlier bundle").unwrap();
        installation.withdraw_from(folder.path()).unwrap();
        assert!(!request.exists());
        installation.withdraw_from(folder.path()).unwrap();
    }
}
