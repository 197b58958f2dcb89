//! Records without ZooKeeper, for tests.

use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use trilith_cluster::records::Snapshot;
use trilith_host::task::spawn;

use super::{ChangeError, Handle, Order, Records, State};

impl From<Snapshot> for Records {
    fn from(snapshot: Snapshot) -> Self {
        Self::default().followed_by(snapshot)
    }
}

impl Handle {
    /// Records that never change.
    pub(crate) fn fixed(records: Records) -> Self {
        Self::changing(records).1
    }

    /// Records that a test can replace.
    pub(crate) fn changing(records: Records) -> (watch::Sender<State>, Self) {
        let (sender, state) = watch::channel(Ok(Arc::new(records)));
        (sender, Self { state, orders: mpsc::channel(1).0, demand: None })
    }

    /// Records that transactions change as in ZooKeeper.
    pub(crate) fn in_memory(records: Records) -> Self {
        let (sender, state) = watch::channel::<State>(Ok(Arc::new(records)));
        let (orders, mut received) = mpsc::channel::<Order>(1);
        spawn(async move {
            while let Some(Order { changes, done, .. }) = received.recv().await {
                let before = sender.borrow().clone().unwrap();
                let after = before.after(&changes).map(|it| Arc::new(before.followed_by(it)));
                let stored = after.map(|after| drop(sender.send_replace(Ok(after))));
                let _ = done.send(stored.ok_or(ChangeError::Changed));
            }
        });
        Self { state, orders, demand: None }
    }
}
