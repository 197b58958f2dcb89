//! Applies the limits of [`trilith_cluster::access::quotas`].

use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use axum::http::StatusCode;
use tokio::sync::Notify;
use tokio::time::sleep;
use tracing::info;
use trilith_cluster::access::quotas::{Connections, Logged, PERIOD};
use trilith_cluster::history::Entry;
use trilith_host::task::spawn;

use crate::api::Shared;
use crate::door::Client;
use crate::failure::Failure;

/// The place of a connection among those of its address. It is free again when this value is dropped, so consoles and
/// event streams keep it.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    all: Arc<Mutex<Connections>>,
    /// The client for which the connection counts.
    client: OnceLock<String>,
    /// Notified when the connection is admitted.
    pub(crate) granted: Notify,
}

impl Admission {
    pub(crate) fn new(all: &Arc<Mutex<Connections>>) -> Arc<Self> {
        Arc::new(Self { all: Arc::clone(all), client: OnceLock::new(), granted: Notify::new() })
    }

    /// Makes the connection a lasting one, unless its client has too many.
    pub(crate) fn admit(&self, client: &str) -> Result<(), Failure> {
        let mut all = lock(&self.all);
        if self.client.get().is_none() && !all.open(client) {
            return Err(Failure::away(format!(
                "this node takes no more connections of {client}: close some, or ask another node"
            )));
        }
        self.client.get_or_init(|| client.to_owned());
        self.granted.notify_one();
        Ok(())
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        if let Some(client) = self.client.get() {
            lock(&self.all).close(client);
        }
    }
}

/// Counts a request that the role of its client does not allow. Returns whether the log gets it as part of a sum.
pub(crate) fn sums_refusal(api: &Shared, client: &Client) -> bool {
    let logged = lock(&api.refusals).note(client.name());
    if logged == Logged::First {
        spawn(log_sum(Arc::clone(api), client.name().to_owned(), client.from));
    }
    logged == Logged::InSum
}

async fn log_sum(api: Shared, who: String, from: IpAddr) {
    sleep(PERIOD).await;
    let (count, status) = (lock(&api.refusals).end(&who), StatusCode::FORBIDDEN);
    if count > 0 {
        let what = format!("{count} more requests within {} s", PERIOD.as_secs());
        let audit = Entry::audit((&who, from), &what, status.as_u16(), &status.to_string());
        info!(target: "audit", operator = who, %from, audit, "{who} from {from}: {what}: {status}");
    }
}

fn lock<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_counts_once_and_until_its_end() {
        let all = Arc::default();
        let open = |client| Some(Admission::new(&all)).filter(|it| it.admit(client).is_ok());
        let mut held: Vec<_> = (0..300).filter_map(|_| open("a")).collect();
        assert!(held.len() == 128 && held[0].admit("a").is_ok() && open("b").is_some());
        held.pop();
        assert!(open("a").is_some());
    }
}
