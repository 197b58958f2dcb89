//! Follows the file, and keeps one task for each port and each service of a tenant.
//!
//! Each task yields after one request, so that a flood on one socket does not delay the others.

mod datagrams; // UDP sockets that answer from the address of the request
mod file; // reads the file, and waits for its changes
mod forward; // asks the resolvers
mod limits; // limits the open sockets for each VM and tenant
mod ports; // the packet socket of a port
mod streams; // TCP connections for DNS and metadata
mod tenants; // the sockets in the VRF of a tenant
mod user_data; // fetches the user data of a VM

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::io::unix::AsyncFd;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet, LocalSet, spawn_local};
use tokio::time::sleep;
use trilith_node::vm_networks::answers::Answers;

use crate::data::Data;
use limits::Limits;

/// The first and the longest pause after a socket has failed.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// The largest number of threads that close packet sockets. They do nothing else, and end when they are idle.
const CLOSING_THREADS: usize = 64;

/// The state that all tasks share.
#[derive(Default)]
struct Shared {
    data: RefCell<Data>,
    limits: Rc<Limits>,
    silent: RefCell<forward::Silent>,
    user_data: user_data::Source,
}

/// The running tasks, by the name and the index of their interface. Removing an entry ends its tasks.
#[derive(Default)]
struct Tasks {
    /// The channel reports changes of the port's record.
    ports: BTreeMap<(String, u32), (watch::Sender<()>, JoinHandle<()>)>,
    tenants: BTreeMap<(String, u32), JoinSet<()>>,
}

/// Answers VMs from the data in the file, until `stop` resolves. `socket` is the source of user data.
pub(crate) fn run(
    path: &Path,
    socket: PathBuf,
    stop: impl Future<Output = Result<()>>,
) -> Result<()> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().max_blocking_threads(CLOSING_THREADS).build()?;
    LocalSet::new().block_on(&runtime, async {
        let mut tasks = Tasks::default();
        // Cancel-safe: neither is used again.
        let ended = tokio::select! {
            ended = stop => ended,
            Err(error) = follow(path, socket, &mut tasks) => {
                Err(error).with_context(|| format!("cannot watch {}", path.display()))
            }
        };
        tasks.stop().await;
        ended
    })
}

async fn follow(path: &Path, socket: PathBuf, tasks: &mut Tasks) -> io::Result<!> {
    let file = file::File::new(path)?;
    let shared = Rc::new(Shared { user_data: user_data::Source::new(socket), ..Shared::default() });
    loop {
        file.watch()?;
        match file.read() {
            Ok(Some(answers)) => tasks.update(&shared, answers),
            Ok(None) => {}
            Err(error) => {
                eprintln!("cannot read {}, so the last data remains: {error}", path.display());
            }
        }
        file.changed().await?;
    }
}

impl Tasks {
    /// Closes the packet sockets in parallel. The kernel would close one after the other when the process ends, which delays a
    /// restart by a minute with 5000 ports.
    async fn stop(self) {
        let ending: Vec<_> = self.ports.into_values().map(|(_changes, task)| task).collect();
        for task in ending {
            let _ended = task.await;
        }
    }

    /// Replaces the data. Only the sockets of new, removed and recreated interfaces are opened or closed.
    fn update(&mut self, shared: &Rc<Shared>, answers: Answers) {
        let old = shared.data.replace(Data::new(answers)).answers;
        let new = &shared.data.borrow().answers;
        self.ports
            .retain(|(name, index), _| new.ports.get(name).is_some_and(|it| it.index == *index));
        for (name, port) in
            new.ports.iter().filter(|(name, port)| old.ports.get(*name) != Some(port))
        {
            let (changes, _) = self.ports.entry((name.clone(), port.index)).or_insert_with(|| {
                let (sender, changes) = watch::channel(());
                let task = ports::serve(Rc::clone(shared), name.clone(), port.index, changes);
                (sender, spawn_local(task))
            });
            changes.send_replace(());
        }
        self.tenants
            .retain(|(vrf, index), _| new.tenants.get(vrf).is_some_and(|it| it.index == *index));
        for (vrf, tenant) in &new.tenants {
            let tasks = self.tenants.entry((vrf.clone(), tenant.index));
            tasks.or_insert_with(|| tenants::start(shared, vrf));
        }
    }
}

/// Opens a socket, and tries again with growing pauses until that succeeds. Only the first failure is logged.
async fn insist<T>(purpose: &str, interface: &str, open: impl Fn() -> io::Result<T>) -> T {
    let mut pause = FIRST_PAUSE;
    loop {
        match open() {
            Ok(socket) => return socket,
            Err(error) if pause == FIRST_PAUSE => {
                eprintln!(
                    "cannot open the socket for {purpose} on {interface}, trying again: {error}"
                );
            }
            Err(_) => {}
        }
        sleep(pause).await;
        pause = (pause * 2).min(LONGEST_PAUSE);
    }
}

/// Registers a file descriptor with the runtime, for reading.
#[expect(
    deprecated,
    reason = "its successor needs `unsafe`: the descriptor must stay open and the same, and all callers pass its owner"
)]
fn register<T: AsRawFd>(owner: T) -> io::Result<AsyncFd<T>> {
    AsyncFd::with_interest(owner, tokio::io::Interest::READABLE)
}
