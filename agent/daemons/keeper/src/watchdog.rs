//! Feeds systemd's watchdog from the main thread, so that a keeper that hangs restarts before its
//! node is fenced.

use std::io;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use tokio::time::sleep;
use trilith_host::task::spawn_local;

use crate::system::{Sink, System};

/// A sign of life. It also replaces the unit's limit, which is for a slow start, by 15 seconds.
const ALIVE: &str = "WATCHDOG_USEC=15000000\nWATCHDOG=1";
const PERIOD: Duration = Duration::from_secs(2);

/// Starts the task.
pub(crate) fn start<S: System>() -> io::Result<()> {
    let Some(notify) = S::open_notifier()? else { return Ok(()) };
    spawn_local(async move {
        loop {
            notify(ALIVE);
            sleep(PERIOD).await;
        }
    });
    Ok(())
}

/// Opens the socket. `sd_notify` would block the leases while systemd's queue is full.
pub(crate) fn open() -> io::Result<Option<Sink<&'static str>>> {
    let Some(systemd) = std::env::var_os("NOTIFY_SOCKET") else { return Ok(None) };
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    // The next message replaces a lost one.
    Ok(Some(Box::new(move |message: &str| drop(socket.send_to(message.as_bytes(), &systemd)))))
}
