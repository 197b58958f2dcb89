//! The host, for the programs that also run in the simulator: files, clocks, sockets, programs and tasks.
//!
//! Each function uses the real host, unless the calling task belongs to a simulated process ([`task::within`]). Only
//! the simulator creates such processes.

use std::any::{Any, TypeId};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::AbortHandle;
use uuid::Uuid;

pub mod clock; // the clocks of the kernel
pub mod fs; // whole files
#[cfg(feature = "log")]
pub mod log; // destination of log lines
pub mod net; // connections without TLS
pub mod program; // other programs
pub mod task; // tasks that belong to the process of their creator

/// A future in a trait object.
pub type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A simulated process, with its server.
pub trait Simulated: Send + Sync {
    /// See [`fs::read`].
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;
    /// See [`fs::replace`] and [`fs::replace_durably`].
    fn replace(&self, path: &Path, data: &[u8], durability: fs::Durability) -> io::Result<()>;
    /// See [`fs::remove`].
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// See [`clock::uptime`].
    fn uptime(&self) -> Duration;
    /// See [`clock::system`].
    fn system_time(&self) -> Duration;
    /// See [`uuid`].
    fn random(&self) -> [u8; 16];
    /// See [`net::connect`].
    fn connect(&self, address: net::Address) -> Boxed<io::Result<net::Stream>>;
    /// Accepts the connections to an address until the receiver is dropped.
    fn listen(&self, address: net::Address) -> io::Result<UnboundedReceiver<net::Stream>>;
    /// See [`program::Program::start`].
    fn start(&self, program: program::Program) -> io::Result<program::Child>;
    /// Makes a task end with the process.
    fn adopt(&self, task: AbortHandle);
    /// Is pending while the process is stopped.
    fn poll_running(&self, context: &mut Context<'_>) -> Poll<()>;
    /// The values of [`model`] and [`local`].
    fn parts(&self) -> &Parts;
}

thread_local! {
    static CURRENT: RefCell<Option<Arc<dyn Simulated>>> = const { RefCell::new(None) };
}

fn current() -> Option<Arc<dyn Simulated>> {
    CURRENT.with_borrow(Clone::clone)
}

/// At most one shared value of each type.
#[derive(Default)]
pub struct Parts(Mutex<BTreeMap<TypeId, Box<dyn Any + Send>>>);

impl Parts {
    /// No values.
    pub const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    /// The value of a type.
    pub fn get<T: ?Sized + 'static>(&self) -> Option<Arc<T>> {
        let parts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        parts.get(&TypeId::of::<T>())?.downcast_ref().cloned()
    }

    /// Adds a value unless there is one of its type, and returns the one that stays.
    pub fn add<T: ?Sized + Send + Sync + 'static>(&self, value: Arc<T>) -> Arc<T> {
        let mut parts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let part = parts.entry(TypeId::of::<T>()).or_insert_with(|| Box::new(Arc::clone(&value)));
        part.downcast_ref().cloned().unwrap_or(value)
    }

    /// The value of a type, which `create` makes at the first call.
    pub fn get_or<T: Send + Sync + 'static>(&self, create: impl FnOnce() -> T) -> Arc<T> {
        self.get().unwrap_or_else(|| self.add(Arc::new(create())))
    }
}

/// The simulator's implementation of a trait for an outside service; `None`: this process is real.
pub fn model<T: ?Sized + 'static>() -> Option<Arc<T>> {
    current()?.parts().get()
}

/// The one value of a type in this process. It replaces a `static`, which all simulated processes would share.
pub fn local<T: Send + Sync + 'static>(create: impl FnOnce() -> T) -> Arc<T> {
    static REAL: Parts = Parts::new();
    match current() {
        Some(process) => process.parts().get_or(create),
        None => REAL.get_or(create),
    }
}

/// A random UUID. It is no source of secrets.
pub fn uuid() -> Uuid {
    let simulated = |it: Arc<dyn Simulated>| uuid::Builder::from_random_bytes(it.random());
    current().map_or_else(Uuid::new_v4, |process| simulated(process).into_uuid())
}
