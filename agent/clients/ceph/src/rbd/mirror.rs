//! Keeps a small file in a volume: the state of a VM's TPM, which swtpm can store only in a local file.
//!
//! The volume has the length of the file in four bytes, and then its content. Both are one write into one object, which
//! Ceph carries out completely or not at all. The volume stays open until the last change is stored, so the controller
//! does not start the VM on another node before that.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};

use super::pool::{Mode, Pool, Volume};

/// Milliseconds between two questions whether another node still has the volume open.
const AGAIN: u16 = 1000;

/// Keeps SIGTERM for [`run`], in this thread and in all that it starts.
pub(crate) fn defer_stop() {
    // This fails only for an invalid signal.
    let _ = SigSet::from(Signal::SIGTERM).thread_block();
}

/// Creates the file from the volume if it is missing, reports to systemd, and stores each change until SIGTERM arrives.
pub(crate) fn run(pool: &Pool, name: &str, file: &Path) -> io::Result<()> {
    let volume = pool.volume(name, Mode::Write)?.ok_or(ErrorKind::NotFound)?;
    let mut stored = load(&volume)?;
    if !stored.is_empty() && fs::symlink_metadata(file).is_err() {
        let new = file.with_extension("new");
        fs::write(&new, &stored).and_then(|()| fs::rename(&new, file))?;
    }
    let mut events = Events::new(file)?;
    // While a VM moves here, its former node has the volume open as well.
    let mut is_shared = volume.watchers()? > 1;
    sd_notify::notify(&[sd_notify::NotifyState::Ready])?;
    loop {
        // swtpm on the former node may have written while it ended. Its state counts if the VM has never arrived here.
        if is_shared && events.was_written && volume.watchers()? == 1 {
            (is_shared, stored) = (false, load(&volume)?);
        }
        if let Some(now) = content(file, volume.size()?)?.filter(|now| *now != stored) {
            store(&volume, &now)?;
            stored = now;
        }
        if events.stops {
            return Ok(());
        }
        events.wait((is_shared && events.was_written).then_some(AGAIN))?;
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
struct Events {
    folder: Inotify,
    stop: SignalFd,
    /// Whether the file was replaced at least once.
    was_written: bool,
    /// Whether SIGTERM has arrived.
    stops: bool,
}

impl Events {
    fn new(file: &Path) -> io::Result<Self> {
        let folder = Inotify::init(InitFlags::IN_NONBLOCK)?;
        // swtpm writes another file, and renames it.
        folder.add_watch(file.parent().unwrap_or(file), AddWatchFlags::IN_MOVED_TO)?;
        let stop = SignalFd::with_flags(&Signal::SIGTERM.into(), SfdFlags::SFD_NONBLOCK)?;
        Ok(Self { folder, stop, was_written: false, stops: false })
    }

    /// Waits for an event, for at most this number of milliseconds.
    fn wait(&mut self, limit: Option<u16>) -> io::Result<()> {
        let mut both =
            [self.folder.as_fd(), self.stop.as_fd()].map(|it| PollFd::new(it, PollFlags::POLLIN));
        poll(&mut both, PollTimeout::from(limit))?;
        // The error is that there is no event.
        self.was_written |= self.folder.read_events().is_ok();
        self.stops |= self.stop.read_signal()?.is_some();
        Ok(())
    }
}
