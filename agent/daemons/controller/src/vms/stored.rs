//! Keeps a copy of the fences on the disk ([`trilith_protocol::keeper::STORED_FENCES`]). A task of its own writes it,
//! so that a slow disk holds up neither reports nor orders.

use std::future::pending;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::watch::{self, Receiver, Sender};
use tokio::time::sleep;
use tracing::warn;
use trilith_host::{fs, task};
use trilith_protocol::keeper::Fenced;

/// The pause after a failed write.
const AGAIN: Duration = Duration::from_secs(5);

/// The file with the fences.
pub(super) struct StoredFences {
    /// `None`: the records were not read yet.
    wanted: Sender<Option<Fenced>>,
    stored: Receiver<Fenced>,
}

impl StoredFences {
    /// Starts the task that writes. The file stays as it is until the first call of [`Self::update`].
    pub(super) fn follow(path: PathBuf) -> Self {
        let ((wanted, to_write), (written, stored)) =
            (watch::channel(None), watch::channel(Fenced::new()));
        task::spawn(keep(path, to_write, written));
        Self { wanted, stored }
    }

    /// Requests new content, and returns the fences that are certain to be on the disk.
    pub(super) fn update(&mut self, fenced: &Fenced) -> Fenced {
        if self.wanted.borrow().as_ref() != Some(fenced) {
            self.wanted.send_replace(Some(fenced.clone()));
        }
        self.stored.borrow_and_update().clone()
    }

    /// Waits until the file has changed since the last call of [`Self::update`]. Cancel-safe.
    pub(super) async fn changed(&mut self) {
        if self.stored.changed().await.is_err() {
            pending::<()>().await;
        }
    }
}

async fn keep(path: PathBuf, mut wanted: Receiver<Option<Fenced>>, stored: Sender<Fenced>) {
    while wanted.changed().await.is_ok() {
        let Some(fenced) = wanted.borrow_and_update().clone() else { continue };
        let to = path.clone();
        let written = task::blocking(move || write(&to, &fenced).map(|()| fenced)).await;
        match written.map_err(io::Error::other).flatten() {
            Ok(fenced) => _ = stored.send_replace(fenced),
            Err(error) => {
                warn!("cannot write {}, so this node confirms no fence: {error}", path.display());
                wanted.mark_changed();
                sleep(AGAIN).await;
            }
        }
    }
}

fn write(path: &Path, fenced: &Fenced) -> io::Result<()> {
    fs::replace_durably(path, serde_json::to_vec(fenced)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn fence_counts_as_stored_only_after_it_was_written() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("fences.json");
        let fenced = Fenced::from([(4_u16.try_into().unwrap(), "boot".to_owned())]);
        let mut file = StoredFences::follow(path.clone());
        assert!(file.update(&fenced).is_empty());
        file.changed().await;
        assert_eq!(file.update(&fenced), fenced);
        assert_eq!(std::fs::read_to_string(path).unwrap(), r#"{"4":"boot"}"#);
    }
}
