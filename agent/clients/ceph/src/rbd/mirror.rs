//! Keeps a small file in a volume: the state of a VM's TPM, which swtpm can store only in a local file.
//!
//! The volume has the length of the file in four bytes, and then its content. Both are one write into one object, which
//! Ceph carries out completely or not at all. The volume stays open until the last change is stored, so the controller
//! does not start the VM on another node before that.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, InotifyEvent};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};

use super::pool::{Mode, Pool, Volume};

/// Milliseconds between two questions whether another node still has the volume open.
const AGAIN: u16 = 1000;
/// Milliseconds in which SIGTERM follows the last write of swtpm.
const ENDING: u16 = 10_000;

/// The evidence that the guest has used its TPM on this node. Until then the volume has the same state or a newer one.
///
/// swtpm writes twice without a guest: when the state arrives from another node, and when it ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Guest {
    /// The VM moves here.
    Awaited,
    /// The file is the copy from its former node, where it may continue.
    Arrived,
    /// The file was written once more: for the guest, or at the end of swtpm.
    Unsure,
    /// The file counts.
    Here,
}

impl Guest {
    /// The evidence after a wait, which has ended with so many writes. `None`: it has ended without any event.
    fn after(self, writes: Option<usize>) -> Self {
        match (self, writes) {
            (_, Some(0)) | (Self::Awaited | Self::Arrived, None) => self,
            (Self::Awaited, Some(1)) => Self::Arrived,
            (Self::Awaited, Some(2)) | (Self::Arrived, Some(1)) => Self::Unsure,
            _ => Self::Here,
        }
    }
}

/// Keeps SIGTERM for [`run`], in this thread and in all that it starts.
pub(crate) fn defer_stop() {
    // This fails only for an invalid signal.
    let _ = SigSet::from(Signal::SIGTERM).thread_block();
}

/// Creates the file from the volume if it is missing, reports to systemd, and stores each change until SIGTERM arrives.
pub(crate) fn run(pool: &Pool, name: &str, file: &Path) -> io::Result<()> {
    let volume = pool.volume(name, Mode::Write)?.ok_or(ErrorKind::NotFound)?;
    let mut stored = load(&volume)?;
    // Otherwise this process was restarted.
    let is_first = fs::symlink_metadata(file).is_err();
    if !stored.is_empty() && is_first {
        let new = file.with_extension("new");
        fs::write(&new, &stored).and_then(|()| fs::rename(&new, file))?;
    }
    let mut events = Events::new(file)?;
    // While a VM moves here, its former node has the volume open as well.
    let mut is_shared = volume.watchers()? > 1;
    let mut guest = if is_shared && is_first { Guest::Awaited } else { Guest::Here };
    sd_notify::notify(&[sd_notify::NotifyState::Ready])?;
    while guest != Guest::Here {
        if events.stops {
            return Ok(());
        }
        guest = guest.after(events.wait((guest == Guest::Unsure).then_some(ENDING))?);
    }
    loop {
        // swtpm on the former node may have written while it ended, also after the guest has written here.
        if is_shared && volume.watchers()? == 1 {
            (is_shared, stored) = (false, load(&volume)?);
        }
        if let Some(now) = content(file, volume.size()?)?.filter(|now| *now != stored) {
            store(&volume, &now)?;
            stored = now;
        }
        if events.stops {
            return Ok(());
        }
        events.wait(is_shared.then_some(AGAIN))?;
    }
}

/// The content of the file in a volume; empty if there has never been one.
fn load(volume: &Volume<'_>) -> io::Result<Vec<u8>> {
    let mut all = vec![0; usize::try_from(volume.size()?).map_err(io::Error::other)?];
    volume.read(0, &mut all)?;
    let content = all
        .split_first_chunk()
        .and_then(|(length, rest)| rest.get(..usize::try_from(u32::from_be_bytes(*length)).ok()?));
    content.map(<[u8]>::to_vec).ok_or_else(|| io::Error::other("the volume has other content"))
}

fn store(volume: &Volume<'_>, content: &[u8]) -> io::Result<()> {
    let length = u32::try_from(content.len()).map_err(io::Error::other)?;
    volume.write(0, &[&length.to_be_bytes(), content].concat())?;
    volume.flush()
}

/// The content of the file; `None`: it is missing or empty. swtpm owns its folder, so a link is not followed.
fn content(file: &Path, room: u64) -> io::Result<Option<Vec<u8>>> {
    let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
    let file = match File::options().read(true).custom_flags(flags).open(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    if file.metadata()?.len() + 4 > room {
        return Err(ErrorKind::FileTooLarge.into());
    }
    let mut content = Vec::new();
    file.take(room).read_to_end(&mut content)?;
    Ok(Some(content).filter(|content| !content.is_empty()))
}

/// Replacements of a file, and SIGTERM.
struct Events<'a> {
    folder: Inotify,
    stop: SignalFd,
    /// The name of the file in the folder.
    name: Option<&'a OsStr>,
    /// Whether SIGTERM has arrived.
    stops: bool,
}

impl<'a> Events<'a> {
    fn new(file: &'a Path) -> io::Result<Self> {
        let folder = Inotify::init(InitFlags::IN_NONBLOCK)?;
        // swtpm writes another file, and renames it. With only one half of each renaming, the kernel would merge the events.
        folder.add_watch(file.parent().unwrap_or(file), AddWatchFlags::IN_MOVE)?;
        let stop = SignalFd::with_flags(&Signal::SIGTERM.into(), SfdFlags::SFD_NONBLOCK)?;
        Ok(Self { folder, stop, name: file.file_name(), stops: false })
    }

    /// Waits for an event, for at most this number of milliseconds. Returns the number of replacements; `None`: the time is over.
    fn wait(&mut self, limit: Option<u16>) -> io::Result<Option<usize>> {
        let mut both =
            [self.folder.as_fd(), self.stop.as_fd()].map(|it| PollFd::new(it, PollFlags::POLLIN));
        if poll(&mut both, PollTimeout::from(limit))? == 0 {
            return Ok(None);
        }
        // The signal comes first, so that no write before it is missed.
        self.stops |= self.stop.read_signal()?.is_some();
        let replaces = |it: &&InotifyEvent| {
            it.mask.contains(AddWatchFlags::IN_MOVED_TO) && it.name.as_deref() == self.name
        };
        // The error is that there is no event.
        Ok(Some(self.folder.read_events().unwrap_or_default().iter().filter(replaces).count()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(waits: &[Option<usize>]) -> bool {
        waits.iter().copied().fold(Guest::Awaited, Guest::after) == Guest::Here
    }

    #[test]
    fn file_of_a_qemu_that_has_never_executed_does_not_count() {
        // SIGTERM ends a wait with no write, or together with the last ones.
        assert!(!counts(&[Some(0)]));
        assert!(!counts(&[Some(1), None, Some(0)]));
        assert!(!counts(&[Some(1), None, Some(1), Some(0)]));
        assert!(!counts(&[Some(2)]));
    }

    #[test]
    fn file_counts_if_swtpm_outlives_its_second_write_or_writes_again() {
        assert!(counts(&[Some(1), Some(1), None]));
        assert!(counts(&[Some(2), None, Some(0)]));
        assert!(counts(&[Some(1), Some(1), Some(1)]));
        assert!(counts(&[Some(1), Some(2)]) && counts(&[Some(3)]));
    }
}
