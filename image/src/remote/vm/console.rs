//! `trilith vm console`: connects the terminal to the serial console of a VM.

use std::io::{self, Read as _, Write as _};
use std::pin::pin;
use std::thread;

use anyhow::{Context as _, Result};
use clap::Args;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split};
use tokio::select;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use trilith_cluster::vms::api::CONSOLE;
use trilith_endpoints as endpoints;

use crate::exit::{self, Exit, ReaderGone};
use crate::remote::api::Reach;
use crate::terminal::RawKeys;

/// The key that ends the connection: control and `]`, as in telnet and virsh.
const LEAVE: u8 = 0x1d;

/// Connect the terminal to the serial console of a VM; ctrl-] leaves.
///
/// The VM does not notice when you leave. Without a terminal, standard input
/// goes to the console, and its output goes to standard output until the VM is
/// off.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Name of the VM.
    name: String,
    #[command(flatten)]
    reach: Reach,
}

/// The end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    /// The operator has left.
    Left,
    /// The VM is off, or has moved to another node.
    Closed,
    /// A signal requests the end of this program.
    Signal,
}

/// Runs the command.
pub(super) fn run(options: &Options) -> Result<Exit> {
    let name = match super::one(&options.name) {
        Ok(name) => name,
        Err(reason) => return Ok(exit::usage(&reason)),
    };
    let mut api = match options.reach.open()? {
        Ok(api) => api,
        Err(exit) => return Ok(exit),
    };
    let console = api.upgrade(&endpoints::connect_console(&name), CONSOLE)?;
    exit::note(&format!("console of {name}; ctrl-] leaves, Enter shows a prompt"));
    let raw = RawKeys::begin().context("cannot change the terminal")?;
    let end = api.block_on(connect(console, typed()));
    let is_terminal = raw.is_some();
    drop(raw);
    if is_terminal {
        // The output of the VM rarely ends with a line feed.
        eprintln!();
    }
    match end? {
        End::Left => Ok(Exit::Ok),
        End::Closed => {
            exit::note(&format!("the console has ended: `trilith vm show {name}` shows the state"));
            Ok(Exit::Ok)
        }
        End::Signal => Ok(Exit::Failed),
    }
}

/// Returns the pieces of standard input as they are typed. A separate thread reads them, because a blocking read cannot
/// be cancelled.
fn typed() -> UnboundedReceiver<Vec<u8>> {
    let (sender, pieces) = unbounded_channel();
    thread::spawn(move || {
        let (mut input, mut piece) = (io::stdin().lock(), [0; 1024]);
        while let Ok(count @ 1..) = input.read(&mut piece) {
            if sender.send(piece[..count].to_vec()).is_err() {
                return;
            }
        }
    });
    pieces
}

/// Copies in both directions until one side ends.
async fn connect(
    console: impl AsyncRead + AsyncWrite,
    mut typed: UnboundedReceiver<Vec<u8>>,
) -> Result<End> {
    let (mut output, mut input) = split(console);
    let mut ended = pin!(ended());
    let mut piece = vec![0; 16 << 10];
    loop {
        select! {
            count = output.read(&mut piece) => match count? {
                0 => return Ok(End::Closed),
                count => show(&piece[..count])?,
            },
            Some(keys) = typed.recv() => {
                let leaves = keys.iter().position(|key| *key == LEAVE);
                input.write_all(&keys[..leaves.unwrap_or(keys.len())]).await?;
                input.flush().await?;
                if leaves.is_some() {
                    return Ok(End::Left);
                }
            }
            signal = &mut ended => return signal.map(|()| End::Signal),
        }
    }
}

/// Waits for a signal that requests the end of this program, so that the terminal is restored before.
async fn ended() -> Result<()> {
    let [mut hangup, mut interrupt, mut terminate] = [
        signal(SignalKind::hangup())?,
        signal(SignalKind::interrupt())?,
        signal(SignalKind::terminate())?,
    ];
    select! {
        _ = hangup.recv() => {}
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    Ok(())
}

fn show(piece: &[u8]) -> Result<()> {
    let mut out = io::stdout().lock();
    match out.write_all(piece).and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Err(ReaderGone.into()),
        shown => shown.context("cannot write to standard output"),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;
    use crate::release::block_on;

    #[test]
    fn typed_text_reaches_the_console_up_to_the_key_that_leaves() {
        let (console, mut vm) = duplex(64);
        let (sender, typed) = unbounded_channel();
        sender.send(b"ls\r".to_vec()).unwrap();
        sender.send(b"x\x1dy".to_vec()).unwrap();
        let end = block_on(async {
            let end = connect(console, typed).await?;
            let mut got = String::new();
            vm.read_to_string(&mut got).await?;
            assert_eq!(got, "ls\rx");
            Ok(end)
        });
        assert_eq!(end.unwrap(), End::Left);
    }

    #[test]
    fn the_end_of_the_vm_ends_the_connection() {
        let (console, vm) = duplex(64);
        let (_sender, typed) = unbounded_channel();
        drop(vm);
        assert_eq!(block_on(connect(console, typed)).unwrap(), End::Closed);
    }
}
