//! Writes messages to standard error in a thread of its own, because the journal may wait for a
//! disk.

use std::io;
use std::sync::OnceLock;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::Builder;

static LINES: OnceLock<SyncSender<String>> = OnceLock::new();

/// The log of a simulated process, which has no threads.
pub trait Journal: Send + Sync {
    /// Takes a message.
    fn write(&self, line: &str);
}

/// Starts a thread. Its stack is small, because all of it is locked in memory.
pub(crate) fn thread(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    Builder::new().name(name.into()).stack_size(128 << 10).spawn(work).map(drop)
}

/// Starts the thread that writes.
pub(crate) fn start() -> io::Result<()> {
    let (sender, lines) = sync_channel(64);
    LINES.get_or_init(|| sender);
    thread("log", move || lines.iter().for_each(|line| eprintln!("{line}")))
}

/// Logs a message. It is lost if too many wait already.
pub(crate) fn log(line: impl Into<String>) {
    if let Some(lines) = LINES.get() {
        let _ = lines.try_send(line.into());
    } else if let Some(journal) = trilith_host::model::<dyn Journal>() {
        let line: String = line.into();
        journal.write(&line);
    }
}
