//! `trilith-rbd`: creates, clones, fills and removes volumes in Ceph's pool for VMs, through librbd.
//!
//! - `trilith-rbd USER` carries out commands from its input, one object of JSON in each line
//!   ([`trilith_core::cluster::vms::storage::Command`]), and answers each with a line, in the same order
//!   ([`trilith_core::node::ceph::pools::answer::Reply`]).
//! - `trilith-rbd USER jobs` carries out lists of commands independently of each other, and reports their progress
//!   ([`trilith_core::cluster::vms::storage::jobs`]).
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
use std::io::{self, Write as _};
use std::path::Path;
use std::process::ExitCode;

use trilith_ceph::pool::{self, Pool};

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
    match run(&pool, &task) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            complain(&error);
            ExitCode::FAILURE
        }
    }
}

/// Carries out the task. The error is a message for people.
fn run(pool: &Pool, task: &Task<'_>) -> Result<(), String> {
    match *task {
        Task::Commands => commands::serve(pool)
            .map_err(|error| format!("cannot read commands or write answers: {error}")),
        Task::Jobs => {
            commands::jobs::serve(pool).map_err(|error| format!("cannot read jobs: {error}"))
        }
        Task::Import(volume, size) => copy::import(pool, volume, size)
            .map_err(|error| format!("cannot fill {volume}: {error}")),
        Task::Mirror(volume, file) => mirror::run(pool, volume, file)
            .map_err(|error| format!("cannot keep {} in {volume}: {error}", file.display())),
        Task::Patch(volume, snapshot, base) => {
            patch::run(pool, volume, snapshot, base).map_err(|error| error.to_string())
        }
        Task::Send(volume) => {
            sparse::send(pool, volume).map_err(|error| format!("cannot copy {volume}: {error}"))
        }
        Task::Receive(volume, key) => sparse::receive(pool, volume, key)
            .map_err(|error| format!("cannot fill {volume}: {error}")),
        Task::Position(volume, key) => sparse::position(pool, volume, key)
            .map_err(|error| format!("cannot look at {volume}: {error}")),
        Task::Export(volume) => {
            copy::export(pool, volume).map_err(|error| format!("cannot copy {volume}: {error}"))
        }
    }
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
