//! Carries out commands from the input. Commands for different volumes run at the same time, because each waits for Ceph
//! most of the time; those for the same volume run in their order.

use std::cmp::Ordering;
use std::io::{self, ErrorKind, Write as _};
use std::sync::LazyLock;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use trilith_node::ceph::pools::answer::Reply;
use trilith_node::ceph::space::Writer;
use trilith_protocol::volumes::Command;
use trilith_types::vms::volumes::SNAPSHOT;

use super::pool::{Mode, Pool, Volume};
use order::{Order, Turn};

mod content; // reads and copies data
mod deleted; // deleted volumes in the snapshots of VMs
mod groups; // groups of volumes
pub(crate) mod jobs; // lists of commands that do not wait for each other
mod order; // which commands may run at the same time
mod transfer; // copies a volume into another pool
mod variables; // the UEFI variables of VMs

/// Maximum of commands that wait for their answer to be written.
const AT_ONCE: usize = 8;
/// The time between two signs of progress.
const PERIOD: Duration = Duration::from_secs(1);

/// Carries out commands until the input ends. Progress appears as spaces between the answers, which JSON ignores.
///
/// # Errors
/// The input or Ceph's trash cannot be read, or an answer not be written.
pub(crate) fn serve(pool: &Pool) -> io::Result<()> {
    let show = || {
        if pool.meter.has_moved() {
            // The next answer fails as well, and reports the error.
            let _ = io::stdout().write_all(b" ").and_then(|()| io::stdout().flush());
        }
    };
    with_progress(show, || answer_all(pool))
}

/// Calls `show` regularly until `work` has ended.
fn with_progress<T>(show: impl Fn() + Send, work: impl FnOnce() -> T) -> T {
    thread::scope(|scope| {
        let (_working, ended) = sync_channel::<()>(0);
        scope.spawn(move || {
            while ended.recv_timeout(PERIOD) == Err(RecvTimeoutError::Timeout) {
                show();
            }
        });
        work()
    })
}

fn removes(command: &Command) -> bool {
    matches!(command, Command::Remove { .. } | Command::RemoveAll { .. })
}

fn answer_all(pool: &Pool) -> io::Result<()> {
    let (order, mut has_removed) = (Order::default(), false);
    thread::scope(|scope| {
        let (queue, answers) = sync_channel(AT_ONCE);
        let writer = scope.spawn(move || write(&answers));
        for line in io::stdin().lines() {
            let line = line?;
            let (give, answer) = sync_channel(1);
            // Waits while the queue is full.
            if queue.send(answer).is_err() {
                break;
            }
            match serde_json::from_str::<Command>(&line) {
                Ok(command) => {
                    has_removed |= removes(&command);
                    let turn = order.wait(&command);
                    scope.spawn(move || run(pool, &command, turn, &give));
                }
                Err(error) => {
                    let _ = give.send(Reply::Refusal(format!("cannot parse the command: {error}")));
                }
            }
        }
        drop(queue);
        writer.join().unwrap_or_else(|_| Err(ErrorKind::Other.into()))
    })?;
    if has_removed { pool.remove_unused_parents() } else { Ok(()) }
}

/// Carries out one command and sends its answer, which has no reader if the output is closed.
fn run(pool: &Pool, command: &Command, turn: Turn<'_>, give: &SyncSender<Reply>) {
    let done = carry_out(pool, command);
    drop(turn);
    let _ = give.send(done.map_or_else(Reply::Refusal, Reply::Answer));
}

/// Writes the answers in the order of the commands.
fn write(answers: &Receiver<Receiver<Reply>>) -> io::Result<()> {
    let mut output = io::stdout();
    for answer in answers {
        let Ok(reply) = answer.recv() else { return Err(ErrorKind::BrokenPipe.into()) };
        writeln!(output, "{}", serde_json::to_string(&reply)?)?;
    }
    Ok(())
}

/// Carries out one command and returns its answer.
fn carry_out(pool: &Pool, command: &Command) -> Result<Value, String> {
    let (action, name, done) = match command {
        Command::Create { volume, size, pool: data } => {
            ("create", volume, create(pool, volume, *size, data.as_deref()))
        }
        Command::Clone { from, volume, size, pool: data } => {
            let done = clone(pool, from, volume, *size, data.as_deref()).map(Value::from);
            return done.map_err(|it| format!("cannot clone {from} to {volume}: {}", reason(&it)));
        }
        Command::Copy { from, volume, size, pool: data } => {
            ("copy", from, copy(pool, from, volume, *size, data.as_deref()))
        }
        Command::Duplicate { from, volume, size, pool: data } => {
            ("copy", from, content::duplicate(pool, from, volume, *size, data.as_deref()))
        }
        // A move may be the way out of a full pool, and the API has checked the free space.
        Command::Transfer { from, volume } => {
            ("copy", from, transfer::copy(pool, from, volume, Writer::Restore))
        }
        Command::RemoveBase { volume, snapshot } => {
            ("remove a snapshot of", volume, pool.remove_bases(volume, |it| it == snapshot))
        }
        Command::Replace { volume, old, data } => {
            ("write", volume, content::replace(pool, volume, old, data))
        }
        Command::Extend { volume, size } => ("extend", volume, grow(pool, volume, *size)),
        Command::Write { volume, size, data } => {
            ("write", volume, write_all(pool, volume, *size, data))
        }
        Command::Fill { volume, size, data } => ("create", volume, fill(pool, volume, *size, data)),
        Command::Rename { from, volume } => ("rename", from, rename(pool, from, volume)),
        Command::Remove { volume } => ("remove", volume, remove(pool, volume)),
        Command::Snapshot { volume } => ("make a snapshot of", volume, snapshot(pool, volume)),
        Command::Enroll { volume } => return variables::enroll(pool, volume).map(Value::from),
        Command::Group { name, command } => return groups::carry_out(pool, name, command),
        Command::RemoveAll { prefix } => return remove_all(pool, prefix).map(Value::from),
        Command::Read { volume } => {
            return content::read(pool, volume).map(Value::from).map_err(failed("read", volume));
        }
        Command::Watchers { volume } => {
            return watchers(pool, volume).map(Value::from).map_err(failed("look at", volume));
        }
        Command::Size { volume } => {
            return size(pool, volume).map(|it| json!(it)).map_err(failed("look at", volume));
        }
        Command::Used { volume } => {
            return transfer::used(pool, volume).map_err(failed("look at", volume));
        }
        Command::Measure { volume } => return Ok(measure(pool, volume)),
        Command::List { prefix } => return list(pool, prefix).map(Value::from),
    };
    done.map(|()| Value::Null).map_err(failed(action, name))
}

/// Null if it fails, because one volume that is being removed must not fail the measurement of all others.
fn measure(pool: &Pool, name: &str) -> Value {
    json!(pool.volume(name, Mode::Read).ok().flatten().and_then(|volume| volume.measure().ok()))
}

fn remove_all(pool: &Pool, prefix: &str) -> Result<(), String> {
    list(pool, prefix)?.iter().try_for_each(|it| remove(pool, it).map_err(failed("remove", it)))
}

fn list(pool: &Pool, prefix: &str) -> Result<Vec<String>, String> {
    let names = pool.names().map_err(|error| format!("cannot list volumes: {error}"))?;
    Ok(names.into_iter().filter(|name| name.starts_with(prefix)).collect())
}

/// Adds the action and the volume to an error.
fn failed<'a>(action: &'a str, volume: &'a str) -> impl Fn(io::Error) -> String + 'a {
    move |error| format!("cannot {action} {volume}: {}", reason(&error))
}

/// The meaning of an error number for a volume.
pub(super) fn reason(error: &io::Error) -> String {
    match error.kind() {
        _ if error.get_ref().is_some() => error.to_string(),
        ErrorKind::NotFound => "it does not exist".to_owned(),
        ErrorKind::ResourceBusy => "a VM or another program has it open".to_owned(),
        ErrorKind::DirectoryNotEmpty => "it has snapshots".to_owned(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "the pool is full".to_owned(),
        _ => error.to_string(),
    }
}

fn size(pool: &Pool, name: &str) -> io::Result<Option<u64>> {
    pool.source(name)?.map(|volume| volume.size()).transpose()
}

fn watchers(pool: &Pool, name: &str) -> io::Result<usize> {
    let volume = pool.volume(name, Mode::Read)?;
    volume.map_or(Ok(0), |volume| volume.watchers())
}

fn create(pool: &Pool, name: &str, size: u64, data: Option<&str>) -> io::Result<()> {
    match self::size(pool, name)? {
        None => begin(pool, name, || pool.create(name, size, data)),
        Some(now) => extend(pool, name, (now, size)),
    }
}

fn grow(pool: &Pool, name: &str, size: u64) -> io::Result<()> {
    extend(pool, name, (self::size(pool, name)?.ok_or(ErrorKind::NotFound)?, size))
}

/// Extends a volume that exists, if it is too small. A larger one is an error: QEMU would cut it off at `size`.
fn extend(pool: &Pool, name: &str, (now, size): (u64, u64)) -> io::Result<()> {
    match now.cmp(&size) {
        Ordering::Less => open(pool, name)?.resize(size),
        Ordering::Equal => Ok(()),
        Ordering::Greater => {
            Err(io::Error::other(format!("it exists with {now} bytes, not {size}")))
        }
    }
}

/// Clones the present content of a volume. Ceph keeps the data of the removed snapshot as long as the clone needs it.
fn copy(pool: &Pool, from: &str, name: &str, size: u64, data: Option<&str>) -> io::Result<()> {
    // Copies of the same volume use the same snapshot, which `remove` knows in case of an interruption.
    static ORIGINS: LazyLock<Order> = LazyLock::new(Order::default);
    let _turn = ORIGINS.wait(&Command::Snapshot { volume: from.to_owned() });
    if let Some(now) = self::size(pool, name)? {
        return extend(pool, name, (now, size));
    }
    let origin = open(pool, from)?;
    origin.remove_snapshot(SNAPSHOT)?;
    origin.snapshot(SNAPSHOT)?;
    clone(pool, from, name, size, data).and(origin.remove_snapshot(SNAPSHOT))
}

/// librbd renames in three steps. Only the second one changes the list, so that decides whether an earlier try has succeeded.
fn rename(pool: &Pool, from: &str, to: &str) -> io::Result<()> {
    let is_listed = |name: &str| pool.names().map(|all| all.iter().any(|it| it == name));
    let free = |name: &str| {
        let is_left = size(pool, name)?.is_some() && !is_listed(name)?;
        if is_left { pool.free_name(name) } else { Ok(()) }
    };
    if is_listed(to)? { free(from) } else { free(to).and_then(|()| pool.rename(from, to)) }
}

/// The result of a call for which this kind of error is a success.
fn unless(kind: ErrorKind, done: io::Result<()>) -> io::Result<()> {
    done.or_else(|error| if error.kind() == kind { Ok(()) } else { Err(error) })
}

/// Makes a new volume. If an interrupted attempt has left a part of it, that is removed first.
fn begin(pool: &Pool, name: &str, make: impl Fn() -> io::Result<()>) -> io::Result<()> {
    match make() {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            pool.remove(name)?;
            make()
        }
        done => done,
    }
}

/// Clones an image. The volume gets its name last, so it never appears without its content or with the wrong size.
fn clone(pool: &Pool, from: &str, name: &str, size: u64, data: Option<&str>) -> io::Result<()> {
    if let Some(now) = self::size(pool, name)? {
        return extend(pool, name, (now, size));
    }
    let new = format!("{name}.new");
    begin(pool, &new, || pool.clone((from, SNAPSHOT), &new, data))?;
    let volume = open(pool, &new)?;
    let least = volume.size()?;
    if size > least {
        volume.resize(size)?;
    }
    drop(volume);
    if size < least {
        pool.remove(&new)?;
        return Err(io::Error::other(format!("the image has {least} bytes, the disk only {size}")));
    }
    pool.rename(&new, name)
}

/// Opens a volume that must exist.
fn open<'a>(pool: &'a Pool, name: &str) -> io::Result<Volume<'a>> {
    pool.volume(name, Mode::Write)?.ok_or_else(|| ErrorKind::NotFound.into())
}

/// Opens a volume with this size that contains only zeros. It is created if it does not exist.
pub(super) fn empty<'a>(pool: &'a Pool, name: &str, size: u64) -> io::Result<Volume<'a>> {
    if let Some(volume) = pool.volume(name, Mode::Write)? {
        volume.resize(0)?;
        volume.resize(size)?;
        return Ok(volume);
    }
    begin(pool, name, || pool.create(name, size, None))?;
    open(pool, name)
}

fn write_all(pool: &Pool, name: &str, size: u64, data: &str) -> io::Result<()> {
    let data = BASE64_STANDARD.decode(data).map_err(io::Error::other)?;
    if u64::try_from(data.len()).is_ok_and(|length| length > size) {
        return Err(io::Error::other(format!("the data has {} bytes, not {size}", data.len())));
    }
    let volume = empty(pool, name, size)?;
    volume.write(0, &data)?;
    volume.flush()
}

/// Creates a volume with this content, unless it exists. It gets its name last, so it never appears without its content.
fn fill(pool: &Pool, name: &str, size: u64, data: &str) -> io::Result<()> {
    if self::size(pool, name)?.is_some() {
        return Ok(());
    }
    let new = format!("{name}.new");
    write_all(pool, &new, size, data)?;
    pool.rename(&new, name)
}

fn snapshot(pool: &Pool, name: &str) -> io::Result<()> {
    unless(ErrorKind::AlreadyExists, open(pool, name)?.snapshot(SNAPSHOT))
}

/// Removes a volume. An image has a snapshot, which goes first. If disks depend on it, Ceph keeps both in its trash until
/// the last of these disks is removed.
fn remove(pool: &Pool, name: &str) -> io::Result<()> {
    match pool.remove(name) {
        Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => {
            if watchers(pool, name)? > 0 {
                return Err(ErrorKind::ResourceBusy.into());
            }
            open(pool, name)?.remove_snapshot(SNAPSHOT)?;
            pool.remove_bases(name, |_| true)?;
            if deleted::set_aside(pool, name)? { Ok(()) } else { pool.remove(name) }
        }
        done => done,
    }
}
