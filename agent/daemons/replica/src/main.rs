//! `trilith-replica`: carries out one order of the API ([`trilith_cluster::replicas::orders`]). It has the key for Ceph,
//! but neither the records nor the key for peers.

mod round; // the blocks of a round between two clusters
mod source; // the volumes of a VM
mod store; // the volumes of a standby

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow};
use serde_json::{Value, json};
use trilith_ceph::pool::{Pool, Volume};
use trilith_cluster::backups::orders::Reply;
use trilith_cluster::replicas::orders::{FOR_API, FOR_PEER, Order};
use trilith_repository::Meter;

/// The time between two messages about the progress.
const PERIOD: Duration = Duration::from_secs(1);
/// Seconds in which the work can close its volumes after the API has gone. Those of a killed process stay locked for half a minute.
const GRACE: u32 = 10;

/// Set when the API has closed the connection.
static STOPS: AtomicBool = AtomicBool::new(false);

/// A volume or a snapshot that an order needs does not exist.
#[derive(Debug, thiserror::Error)]
#[error("a volume or its snapshot was deleted")]
struct Missing;

/// The output for the API or for the peer. Each write is one frame.
struct Frames(u8);

impl Write for Frames {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let (locked, length) =
            (io::stdout().lock(), u32::try_from(data.len()).map_err(io::Error::other)?);
        // `Stdout` would search the data for line ends.
        let mut output = File::from(locked.as_fd().try_clone_to_owned()?);
        output.write_all(&[&[self.0][..], &length.to_be_bytes()].concat())?;
        output.write_all(data).map(|()| data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn main() {
    let (meter, (sender, results)) = (Meter::default(), channel());
    let work = meter.clone();
    thread::spawn(move || sender.send(run(&work)));
    loop {
        let reply = match results.recv_timeout(PERIOD) {
            Ok(Ok(value)) => Reply::Done(value),
            Ok(Err(error)) if error.is::<Missing>() => Reply::Missing,
            Ok(Err(error)) => Reply::Failed(format!("{error:#}")),
            Err(RecvTimeoutError::Timeout) => Reply::Progress(meter.progress()),
            Err(RecvTimeoutError::Disconnected) => return,
        };
        let is_closed = Frames(FOR_API).write_all(json!(reply).to_string().as_bytes()).is_err();
        if is_closed && !STOPS.swap(true, Ordering::Relaxed) {
            nix::unistd::alarm::set(GRACE);
        }
    }
}

fn run(meter: &Meter) -> Result<Value> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    let order = serde_json::from_str(&line)?;
    let (pool, peer) =
        (&Pool::open("libvirt").map_err(|error| anyhow!(error))?, (io::stdin(), Frames(FOR_PEER)));
    Ok(match order {
        Order::Snapshot(seal, waits) => json!(source::snapshot(pool, &seal, waits)?),
        Order::Forget(names, kept) => json!(source::forget(pool, &names, kept.as_deref())?),
        Order::Send(round, rate) => {
            meter.limit(rate);
            json!(source::send(pool, &round, round::Sender::new(peer, meter))?)
        }
        Order::Receive { store, pools, seal, base } => {
            let open = || store::open(pool, (&store, &pools), &seal, base.as_deref());
            json!(round::receive(peer, open)?)
        }
        Order::Prune(store, kept) => json!(store::prune(pool, &store, &kept)?),
        Order::Clone { store, seal, parts, renames } => {
            json!(store::clone(pool, (&store, &seal), &parts, renames)?)
        }
        Order::Flatten(names, store) => json!(store::flatten(pool, &names, &store)?),
        Order::Demote(store, seal) => json!(source::demote(pool, &store, &seal)?),
    })
}

fn exists(volume: io::Result<Option<Volume<'_>>>) -> Result<Volume<'_>> {
    Ok(volume?.ok_or(Missing)?)
}

/// The result of a call for which this kind of error is a success.
fn unless(kind: io::ErrorKind, done: io::Result<()>) -> io::Result<()> {
    done.or_else(|error| if error.kind() == kind { Ok(()) } else { Err(error) })
}
