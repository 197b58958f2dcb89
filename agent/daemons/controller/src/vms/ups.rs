//! Watches the UPS, publishes its state, and sends `ups.command` ([`trilith_cluster::shutdown::ups`]).

use std::future::pending;
use std::time::Duration;

use tokio::sync::watch::{self, Receiver, Sender};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use trilith_cluster::records::Key;
use trilith_cluster::shutdown::site::Phase;
use trilith_cluster::shutdown::ups::{Reading, Watch};
use trilith_host::task;
use trilith_node::render::rollout::settings::{Settings, UpsEntry};
use trilith_types::names::NodeId;
use trilith_zookeeper::{Access, Cache, Store, StoreError};

use super::steps::unless_changed;
use nut::Client;

mod nut; // the connection to a NUT server or driver

/// The pause between two questions.
const PERIOD: Duration = Duration::from_secs(3);

/// The UPS as this node sees it.
pub(super) struct Ups {
    me: NodeId,
    reading: Receiver<Option<Reading>>,
    /// The phase of the shutdown, if it concerns this boot.
    phase: Sender<Option<Phase>>,
}

impl Ups {
    /// Asks the UPS until the program ends, if this node has a way to it.
    pub(super) fn follow(settings: &Settings) -> Self {
        let ((sender, reading), (phase, follower)) = (watch::channel(None), watch::channel(None));
        if let Some(entry) = settings.ups.clone() {
            task::spawn(poll(entry, sender, follower));
        }
        Self { me: settings.node, reading, phase }
    }

    /// Waits for a new reading. Cancel-safe.
    pub(super) async fn changed(&mut self) {
        if self.reading.changed().await.is_err() {
            pending::<()>().await;
        }
    }

    /// Sends no command until the records are read again.
    pub(super) fn lose_session(&self) {
        self.phase.send_replace(None);
    }

    /// Takes note of the shutdown, and writes the reading for as long as the session lasts.
    pub(super) async fn update(
        &mut self,
        (store, cache): (&Store, &Cache),
        access: &[Access],
        boot: &str,
    ) -> Result<(), StoreError> {
        let (records, key) = (cache.snapshot(), Key::ups(self.me));
        let record = records.shutdown.as_ref().map(|it| &it.value);
        self.phase
            .send_replace(record.filter(|it| it.asks(it.phase, self.me, boot)).map(|it| it.phase));
        let Some(reading) = self.reading.borrow_and_update().clone() else { return Ok(()) };
        let change = match records.ups.get(&self.me).filter(|_| cache.is_own(&key.path())) {
            Some(stored) if stored.value == reading => return Ok(()),
            Some(stored) => key.put(&reading, Some(stored.version)),
            None => records.delete(&key).and(key.create_ephemeral(&reading)),
        };
        unless_changed(store.commit(&change, access).await)
    }
}

async fn poll(entry: UpsEntry, to: Sender<Option<Reading>>, phase: Receiver<Option<Phase>>) {
    let (begin, mut watch, mut client) = (Instant::now(), Watch::default(), Client::new(&entry));
    let mut will_cycle = false;
    loop {
        let dump = client.dump().await;
        if let Some(mut reading) = watch.read(&dump, &entry, begin.elapsed().as_secs()) {
            let phase = *phase.borrow();
            will_cycle &= matches!(phase, Some(Phase::Ups | Phase::Nodes));
            let is_due = phase == Some(Phase::Ups) && reading.supply.has_failed();
            if is_due && reading.can_cycle && !will_cycle {
                let refusal = client.command(&entry.command).await.err();
                will_cycle = refusal.is_none();
                reading.problem = refusal.map(|why| format!("{} has failed: {why}", entry.command));
            }
            let reading = Reading { will_cycle, ..reading };
            to.send_if_modified(|last| {
                log(last.as_ref(), &reading);
                last.replace(reading.clone()) != Some(reading)
            });
        }
        sleep(PERIOD).await;
    }
}

fn log(last: Option<&Reading>, new: &Reading) {
    if last.is_none_or(|it| (it.supply, &it.problem) != (new.supply, &new.problem)) {
        if new.supply.has_failed() || new.problem.is_some() {
            warn!("the UPS {}", new.text());
        } else {
            info!("the UPS {}", new.text());
        }
    }
    if new.will_cycle && last.is_none_or(|it| !it.will_cycle) {
        warn!("the UPS will switch its output off, and on again when it has mains power");
    }
}
