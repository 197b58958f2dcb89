//! Tasks that belong to the process of their creator. In the simulator, they stop and end with that process.

use std::mem::DropGuard;
use std::ops::{Deref, DerefMut};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::task::{AbortHandle, JoinError, JoinHandle};

use crate::{CURRENT, Simulated, current};

/// A future that runs, and is dropped, as a part of a process.
pub struct Within<F> {
    /// `None`: the real process.
    process: Option<Arc<dyn Simulated>>,
    /// `None` only while this value is dropped.
    future: Option<Pin<Box<F>>>,
}

/// Makes a future a part of a simulated process.
pub fn within<F: Future>(process: Arc<dyn Simulated>, future: F) -> Within<F> {
    Within { process: Some(process), future: Some(Box::pin(future)) }
}

fn inherit<F: Future>(future: F) -> Within<F> {
    Within { process: current(), future: Some(Box::pin(future)) }
}

fn enter<T>(process: Option<Arc<dyn Simulated>>, work: impl FnOnce() -> T) -> T {
    // The guard returns to the outer process, also after a panic.
    let _outer = DropGuard::new(CURRENT.replace(process), |outer| {
        // The inner process may own tasks, so it is dropped only after the variable is free again.
        drop(CURRENT.replace(outer));
    });
    work()
}

impl<F: Future> Future for Within<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let Self { process, future: Some(future) } = self.get_mut() else { return Poll::Pending };
        if let Some(process) = process {
            ready!(process.poll_running(context));
        }
        enter(process.clone(), || future.as_mut().poll(context))
    }
}

impl<F> Drop for Within<F> {
    fn drop(&mut self) {
        enter(self.process.take(), || self.future = None);
    }
}

fn adopt(task: &AbortHandle) {
    if let Some(process) = current() {
        process.adopt(task.clone());
    }
}

/// Like [`tokio::spawn`].
pub fn spawn<F: Future<Output: Send> + Send + 'static>(future: F) -> JoinHandle<F::Output> {
    let task = tokio::spawn(inherit(future));
    adopt(&task.abort_handle());
    task
}

/// Like [`tokio::task::spawn_local`].
pub fn spawn_local<F: Future + 'static>(future: F) -> JoinHandle<F::Output> {
    let task = tokio::task::spawn_local(inherit(future));
    adopt(&task.abort_handle());
    task
}

/// Runs work that waits for a disk in another thread. The simulator has only one.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    if current().is_some() { Ok(work()) } else { tokio::task::spawn_blocking(work).await }
}

/// Like [`tokio::task::JoinSet`].
#[derive(Debug)]
pub struct JoinSet<T>(tokio::task::JoinSet<T>);

impl<T: Send + 'static> JoinSet<T> {
    /// No tasks.
    pub fn new() -> Self {
        Self::default()
    }

    /// Starts a task, which ends with this set at the latest.
    pub fn spawn(&mut self, future: impl Future<Output = T> + Send + 'static) -> AbortHandle {
        let task = self.0.spawn(inherit(future));
        adopt(&task);
        task
    }

    /// Waits for all tasks, and returns their results in the order of their ends.
    pub async fn join_all(self) -> Vec<T> {
        self.0.join_all().await
    }
}

impl<T> Default for JoinSet<T> {
    fn default() -> Self {
        Self(tokio::task::JoinSet::new())
    }
}

impl<T> Deref for JoinSet<T> {
    type Target = tokio::task::JoinSet<T>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<T> DerefMut for JoinSet<T> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl<F: Future<Output: Send> + Send + 'static> FromIterator<F> for JoinSet<F::Output> {
    fn from_iter<I: IntoIterator<Item = F>>(futures: I) -> Self {
        let mut set = Self::new();
        for future in futures {
            set.spawn(future);
        }
        set
    }
}
