//! Fetches the user data of a VM from `trilith-api user-data`. It may contain secrets, so it is not kept.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};
use trilith_types::names::VmId;

/// The time limit of a request, including its time in the queue.
pub(super) const LIMIT: Duration = Duration::from_mins(1);
/// The shortest time between two requests of this node.
const PAUSE: Duration = Duration::from_millis(200);

/// The socket of that program, with a queue of requests.
#[derive(Default)]
pub(super) struct Source {
    socket: PathBuf,
    queue: Mutex<()>,
}

impl Source {
    pub(super) fn new(socket: PathBuf) -> Self {
        Self { socket, queue: Mutex::default() }
    }

    /// Returns `None` if the VM has no user data.
    pub(super) async fn fetch(&self, vm: &VmId) -> io::Result<Option<String>> {
        timeout(LIMIT, self.ask(vm)).await?
    }

    async fn ask(&self, vm: &VmId) -> io::Result<Option<String>> {
        let turn = self.queue.lock().await;
        // Each request starts a client of Ceph, so VMs must not choose the rate.
        sleep(PAUSE).await;
        drop(turn);
        let mut stream = UnixStream::connect(&self.socket).await?;
        stream.write_all(format!("{vm}\n").as_bytes()).await?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await?;
        Ok(serde_json::from_slice(&answer)?)
    }
}
