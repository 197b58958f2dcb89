//! `trilith-rbd`: creates, clones, fills and removes volumes in Ceph's pool for VMs, through librbd.
//!
//! - `trilith-rbd USER` carries out commands from its input, one object of JSON in each line
//!   ([`trilith_protocol::volumes::Command`]), and answers each with a line, in the same order
//!   ([`trilith_node::ceph::pools::answer::Reply`]).
//! - `trilith-rbd USER jobs` carries out lists of commands independently of each other, and reports their progress
//!   ([`trilith_cluster::vms::storage::jobs`]).
//! - `trilith-rbd USER import VOLUME SIZE` fills a volume from its input. Each second, it prints how many bytes it has
//!   read.
//! - `trilith-rbd USER export VOLUME` writes the content of a volume to its output. It and `send` also read
//!   `VOLUME@SNAPSHOT`.
//! - `trilith-rbd USER send VOLUME` and `receive VOLUME KEY` copy only the extents with data, and `position VOLUME KEY`
//!   prints how much of the upload with this key is stored.
//! - `trilith-rbd USER patch VOLUME SNAPSHOT [BASE]` applies an export of Ceph from its input, up to this snapshot.
//! - `trilith-rbd USER mirror VOLUME FILE` keeps a small file in a volume, until it gets SIGTERM.
//!
//! USER is the name of a Ceph client without `client.`; `ceph.conf` names its keyring. This is a program of its own for
//! the same reason as `trilith-rados`: Ceph's libraries need more memory than the daemons that use them now and then.

mod commands; // carries out commands
mod copy; // copies whole volumes from the input or to the output
mod mirror; // keeps a small file in a volume
mod patch; // applies Ceph's exports
mod sparse; // copies volumes without their holes

use std::env;
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;
use std::process::ExitCode;

use trilith_ceph::pool::{self, Pool};
use trilith_protocol::volumes::NO_ROOM;

/// Wrong arguments (sysexits.h).
const USAGE: u8 = 64;
/// The monitors cannot be reached (sysexits.h).
const UNAVAILABLE: u8 = 69;

/// The task that the arguments name.
enum Task<'a> {
    Commands,
    Jobs,
    Import(&'a str, u64),
    Export(&'a str),
    Send(&'a str),
    Receive(&'a str, &'a str),
    Position(&'a str, &'a str),
    Mirror(&'a str, &'a Path),
    Patch(&'a str, &'a str, Option<&'a str>),
}

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let Some((user, task)) = parse(&arguments) else {
        complain(
            "usage: trilith-rbd USER [jobs | import VOLUME SIZE | export VOLUME | send VOLUME | receive VOLUME KEY | position VOLUME KEY | mirror VOLUME FILE | patch VOLUME SNAPSHOT [BASE]]",
        );
        return USAGE.into();
    };
    // Before librados starts its threads, which inherit this.
    if matches!(task, Task::Mirror(..)) {
        mirror::defer_stop();
    }
    let pool = match Pool::open(user) {
        Ok(pool) => pool,
        Err(error) => {
            complain(&error);
            return UNAVAILABLE.into();
        }
    };
    let Err(error) = run(&pool, &task) else { return ExitCode::SUCCESS };
    complain(&message(&task, &error));
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => NO_ROOM.into(),
        _ => ExitCode::FAILURE,
    }
}

fn run(pool: &Pool, task: &Task<'_>) -> io::Result<()> {
    match *task {
        Task::Commands => commands::serve(pool),
        Task::Jobs => commands::jobs::serve(pool),
        Task::Import(volume, size) => copy::import(pool, volume, size),
        Task::Mirror(volume, file) => mirror::run(pool, volume, file),
        Task::Patch(volume, snapshot, base) => patch::run(pool, volume, snapshot, base),
        Task::Send(volume) => sparse::send(pool, volume),
        Task::Receive(volume, key) => sparse::receive(pool, volume, key),
        Task::Position(volume, key) => sparse::position(pool, volume, key),
        Task::Export(volume) => copy::export(pool, volume),
    }
}

/// The message for people about a task that has failed.
fn message(task: &Task<'_>, error: &io::Error) -> String {
    let action = match task {
        Task::Commands => "read commands or write answers".to_owned(),
        Task::Jobs => "read jobs".to_owned(),
        Task::Import(volume, _) | Task::Receive(volume, _) => format!("fill {volume}"),
        Task::Mirror(volume, file) => format!("keep {} in {volume}", file.display()),
        Task::Send(volume) | Task::Export(volume) => format!("copy {volume}"),
        Task::Position(volume, _) => format!("look at {volume}"),
        Task::Patch(..) => return error.to_string(),
    };
    // The reason names the pool, and the name of the volume means nothing to the person who waits.
    if error.kind() == ErrorKind::StorageFull {
        return commands::reason(error);
    }
    format!("cannot {action}: {error}")
}

fn parse(arguments: &[String]) -> Option<(&str, Task<'_>)> {
    let (user, task) = arguments.split_first()?;
    let task = match task {
        [] => Task::Commands,
        [word] if word == "jobs" => Task::Jobs,
        [word, volume, size] if word == "import" => Task::Import(volume, size.parse().ok()?),
        [word, volume] if word == "export" => Task::Export(volume),
        [word, volume] if word == "send" => Task::Send(volume),
        [word, volume, key] if word == "receive" => Task::Receive(volume, key),
        [word, volume, key] if word == "position" => Task::Position(volume, key),
        [word, volume, file] if word == "mirror" => Task::Mirror(volume, Path::new(file)),
        [word, volume, snapshot, base @ ..] if word == "patch" && base.len() < 2 => {
            Task::Patch(volume, snapshot, base.first().map(String::as_str))
        }
        _ => return None,
    };
    Some((user, task))
}

fn complain(what: &str) {
    // An error here is ignored: the exit code reports the failure as well.
    let _ = writeln!(io::stderr(), "{what}");
}
