//! Limits for work that a process does at the same time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};

/// A number of permits, for a `static`. Each simulated process has its own semaphore for it.
pub(crate) struct Permits(pub(crate) usize);

/// The semaphores of a process, by the addresses of their statics.
#[derive(Default)]
struct Semaphores(Mutex<BTreeMap<usize, Arc<Semaphore>>>);

impl Permits {
    /// Waits for a permit. The semaphore is never closed, so there is no error.
    pub(crate) async fn acquire(&'static self) -> Result<OwnedSemaphorePermit, AcquireError> {
        self.semaphore().acquire_owned().await
    }

    fn semaphore(&'static self) -> Arc<Semaphore> {
        let all = trilith_host::local(Semaphores::default);
        let mut all = all.0.lock().unwrap_or_else(PoisonError::into_inner);
        let own = all.entry(std::ptr::from_ref(self).addr());
        Arc::clone(own.or_insert_with(|| Arc::new(Semaphore::new(self.0))))
    }
}
