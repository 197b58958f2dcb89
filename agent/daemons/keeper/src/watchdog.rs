//! Feeds systemd's watchdog from the main thread, so that a keeper that hangs restarts before its node is fenced.

use std::io;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use tokio::task::spawn_local;
use tokio::time::sleep;

/// A sign of life. It also replaces the unit's limit, which is for a slow start, by 15 seconds.
const ALIVE: &[u8] = b"WATCHDOG_USEC=15000000\nWATCHDOG=1";
const PERIOD: Duration = Duration::from_secs(2);

/// Starts the task. `sd_notify` would block the leases while systemd's queue is full.
pub(crate) fn start() -> io::Result<()> {
    let Some(systemd) = std::env::var_os("NOTIFY_SOCKET") else { return Ok(()) };
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    spawn_local(async move {
        loop {
            // The next message replaces a lost one.
            let _ = socket.send_to(ALIVE, &systemd);
            sleep(PERIOD).await;
        }
    });
    Ok(())
}
