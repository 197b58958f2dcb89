//! Writes messages on the machine's consoles, for a person at its screen or serial line.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::mpsc::{SyncSender, sync_channel};

use nix::fcntl::OFlag;

use super::log::Reader;

/// Limit of queued messages. If the serial line is blocked, further ones are dropped; the journal has them.
const WAITING: usize = 64;

/// The consoles. A separate thread writes to each: a serial line may take a second for a screen of text, and the agent
/// does everything else on one thread.
#[derive(Clone)]
pub(crate) struct Console {
    queues: Vec<SyncSender<String>>,
}

impl Console {
    /// Starts the threads of the consoles. Writes nothing if the log goes to a terminal, where a person reads it.
    pub(crate) fn start(reader: Reader) -> Self {
        if reader == Reader::Person {
            return Self { queues: Vec::new() };
        }
        Self { queues: devices(Path::new(OTHERS)).into_iter().filter_map(serve).collect() }
    }

    /// Writes lines, each with the prefix `trilithd: `.
    pub(crate) fn say(&self, text: &str) {
        self.show(&format!("trilithd: {}\n", text.replace('\n', "\ntrilithd: ")));
    }

    /// Writes lines without a prefix, so that a person can copy them.
    pub(crate) fn show(&self, text: &str) {
        for queue in &self.queues {
            let _ = queue.try_send(text.to_owned());
        }
    }
}

/// The names in `/dev` of all consoles.
fn devices(others: &Path) -> Vec<String> {
    let others = fs::read_dir(others).into_iter().flatten().flatten();
    let others = others.filter_map(|entry| entry.file_name().into_string().ok());
    std::iter::once(MAIN.to_owned()).chain(others).collect()
}

/// Starts the thread of a console, and returns its queue.
fn serve(device: String) -> Option<SyncSender<String>> {
    let (sender, receiver) = sync_channel::<String>(WAITING);
    let thread = std::thread::Builder::new().name("console".into()).stack_size(64 << 10);
    let started = thread.spawn(move || {
        for message in receiver {
            // A missing console must not stop the agent: the journal has the same messages.
            let _ = write(&device, &message);
        }
    });
    started.is_ok().then_some(sender)
}

/// The name of `/dev/console`.
const MAIN: &str = "console";
/// The initrd creates a file here for each other console (`find-consoles`).
const OTHERS: &str = "/run/trilith-other-consoles";
/// The status screens (`trilith-console`) have a folder here for each console that they use.
const SCREENS: &str = "/run/trilith-console";
/// The consoles of the kernel; the last one is `/dev/console`.
const CONSOLES: &str = "/sys/class/tty/console/active";
/// The visible virtual console, to which `tty0` refers.
const IN_SIGHT: &str = "/sys/class/tty/tty0/active";

/// Writes on a console, unless it shows a status screen, which has the same information.
fn write(device: &str, message: &str) -> io::Result<()> {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let consoles = if device == MAIN { read(CONSOLES) } else { device.to_owned() };
    if has_screen(Path::new(SCREENS), &consoles, &read(IN_SIGHT)) {
        return Ok(());
    }
    open(device)?.write_all(message.as_bytes())
}

fn has_screen(screens: &Path, consoles: &str, in_sight: &str) -> bool {
    let last = consoles.split_whitespace().next_back().unwrap_or_default();
    let tty = if last == "tty0" { in_sight.trim() } else { last };
    !tty.is_empty() && screens.join(tty).join("screen").exists()
}

/// Opens the console for each message, because the kernel may assign `/dev/console` to another device meanwhile.
/// Without `O_NOCTTY` it would become this process's controlling terminal, and its hangup a SIGHUP.
fn open(device: &str) -> io::Result<File> {
    let path = Path::new("/dev").join(device);
    OpenOptions::new().write(true).custom_flags(OFlag::O_NOCTTY.bits()).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_also_go_to_the_consoles_that_the_initrd_has_found() {
        let others = tempfile::TempDir::new().unwrap();
        assert_eq!(devices(&others.path().join("missing")), ["console"]);
        fs::write(others.path().join("ttyS1"), "").unwrap();
        assert_eq!(devices(others.path()), ["console", "ttyS1"]);
    }

    #[test]
    fn a_console_with_a_status_screen_gets_no_messages() {
        let screens = tempfile::TempDir::new().unwrap();
        let show = |tty: &str| {
            fs::create_dir(screens.path().join(tty)).unwrap();
            fs::write(screens.path().join(tty).join("screen"), "").unwrap();
        };
        let left = |consoles: &str| has_screen(screens.path(), consoles, "tty1\n");
        show("tty1");
        assert!(left("tty0\n") && !left("tty0 ttyS0\n") && !left(""));
        assert!(!has_screen(screens.path(), "tty0\n", "tty2\n"));
        show("ttyS0");
        assert!(left("tty0 ttyS0\n") && !left("tty0 ttyS1\n"));
    }
}
