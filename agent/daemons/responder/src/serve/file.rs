//! Reads the file with the answers, and waits for its changes with inotify.

use std::io;
use std::os::fd::{AsFd as _, AsRawFd, RawFd};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, InotifyEvent};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use trilith_node::vm_networks::answers::Answers;

/// The file, which may not exist yet.
pub(super) struct File {
    path: PathBuf,
    inotify: AsyncFd<Fd>,
}

/// A wrapper with `AsRawFd`, which [`AsyncFd`] requires and nix's type lacks.
struct Fd(Inotify);

impl AsRawFd for Fd {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_fd().as_raw_fd()
    }
}

impl File {
    pub(super) fn new(path: &Path) -> io::Result<Self> {
        let inotify = Inotify::init(InitFlags::IN_CLOEXEC | InitFlags::IN_NONBLOCK)?;
        Ok(Self { path: std::path::absolute(path)?, inotify: super::register(Fd(inotify))? })
    }

    /// Watches all folders above the file that exist. Call it before each [`Self::read`].
    ///
    /// The root comes first, so that a folder that is created meanwhile causes an event in its parent.
    pub(super) fn watch(&self) -> io::Result<()> {
        let flags = AddWatchFlags::IN_CREATE
            | AddWatchFlags::IN_MOVED_TO
            | AddWatchFlags::IN_CLOSE_WRITE
            | AddWatchFlags::IN_ATTRIB
            | AddWatchFlags::IN_ONLYDIR;
        let folders: Vec<_> = self.path.ancestors().skip(1).collect();
        for folder in folders.into_iter().rev() {
            match self.inotify.get_ref().0.add_watch(folder, flags) {
                Ok(_) | Err(Errno::ENOENT | Errno::ENOTDIR | Errno::EACCES) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
        Ok(())
    }

    /// The content; `None` if the file does not exist.
    pub(super) fn read(&self) -> io::Result<Option<Answers>> {
        match std::fs::read(&self.path) {
            Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Resolves when the file or a folder above it may have changed.
    pub(super) async fn changed(&self) -> io::Result<()> {
        let matters = |event: &InotifyEvent| match &event.name {
            Some(name) => self.path.iter().any(|part| part == name),
            None => event.mask.contains(AddWatchFlags::IN_Q_OVERFLOW),
        };
        loop {
            let events = self.inotify.async_io(Interest::READABLE, |fd| Ok(fd.0.read_events()?));
            if events.await?.iter().any(matters) {
                return Ok(());
            }
        }
    }
}
