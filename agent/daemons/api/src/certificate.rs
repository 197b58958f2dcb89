//! Orders and renews the certificate for `api.name` on the primary ([`trilith_cluster::certificate`]).

use std::time::Duration;

use tokio::time::sleep;
use tracing::{info, warn};
use trilith_cluster::certificate::{self, Attempt, Outcome, Renewal, Wanted};
use trilith_cluster::problems::Difference;
use trilith_cluster::records::Key;
use trilith_cluster::vms::changes::availability;
use trilith_host::Boxed;

use crate::api::{Api, Shared, now};
use crate::records::Records;
use crate::tls;

mod acme; // one order
mod dns; // the TXT record of DNS-01
mod http; // requests to the authority

/// The time between two looks at the record.
const PERIOD: Duration = Duration::from_secs(5);

/// The simulator's certificate authority.
pub trait Authority: Send + Sync {
    /// Carries out a whole order.
    fn order(&self) -> Boxed<Outcome>;
}

/// An order of this node that is on record.
struct Job<'a> {
    api: &'a Api,
    wanted: Wanted<'a>,
    attempt: Attempt,
    /// The record at the start.
    state: Renewal,
}

/// Runs until the program ends.
pub(crate) async fn run(api: Shared) {
    let Some(wanted) = Wanted::of(&api.settings) else { return };
    loop {
        // No event reports that an order is due, and the clock may step.
        sleep(PERIOD).await;
        if let Some(job) = begin(&api, wanted).await {
            job.run().await;
        }
    }
}

/// The problem of the certificate, for the status and the alerts.
pub(crate) fn difference(api: &Api, state: &Renewal) -> Option<Difference> {
    match api.settings.site_certificate.as_ref().map(tls::named) {
        Some(Err(error)) => Some(certificate::unusable(&error.to_string())),
        _ => certificate::difference(&api.settings, state, now()),
    }
}

/// Records an order, if one is due on this node.
async fn begin<'a>(api: &'a Api, wanted: Wanted<'a>) -> Option<Job<'a>> {
    let records = api.records().ok()?;
    records.readable(&Key::certificate()).ok()?;
    let attempt = wanted.next(&records.certificate, now())?;
    let primary = availability::view(api.cluster(&records), now()).primary?;
    if api.node(primary.as_str()) != Some(api.settings.node) {
        return None;
    }
    let state = Renewal { attempt: Some(attempt.clone()), ..records.certificate.clone() };
    write(api, &records, &state).await.then_some(Job { api, wanted, attempt, state })
}

/// Replaces this version of the record. After a success, the copy of the records has followed.
async fn write(api: &Api, records: &Records, state: &Renewal) -> bool {
    let (key, mut handle) = (Key::certificate(), api.records.clone());
    if let Err(error) = handle.change(records.put_at(&key, state)).await {
        warn!("cannot write the record of the certificate: {error}");
        return false;
    }
    while !handle.state().is_ok_and(|it| it.version(&key) != records.version(&key)) {
        if !handle.changed().await {
            return false;
        }
    }
    true
}

impl Job<'_> {
    async fn run(&self) {
        let name = self.wanted.name;
        info!("ordering a certificate for {name} from {}", self.wanted.acme.directory.as_str());
        let outcome = match trilith_host::model::<dyn Authority>() {
            Some(model) => model.order().await,
            None => Box::pin(acme::order(self)).await,
        };
        match &outcome {
            Ok(_) => info!("received a certificate for {name}"),
            Err(failed) => warn!("cannot get a certificate for {name}: {}", failed.reason),
        }
        // A later order has its own result.
        let _ = self.save(|it| self.wanted.finish(it, &self.attempt, &outcome, now())).await;
    }

    /// Changes the record. It waits for ZooKeeper without a limit, because an authority issues only a few certificates a week.
    async fn save(&self, change: impl Fn(&mut Renewal) + Send + Sync) -> Result<(), &'static str> {
        loop {
            if let Some(result) = self.try_to_save(&change).await {
                return result;
            }
            // ZooKeeper may be away for long.
            sleep(PERIOD).await;
        }
    }

    async fn try_to_save(
        &self,
        change: &(impl Fn(&mut Renewal) + Sync),
    ) -> Option<Result<(), &'static str>> {
        let records = self.api.records().ok()?;
        let mut state = records.certificate.clone();
        if state.attempt.as_ref() != Some(&self.attempt) {
            return Some(Err("another primary has begun a later order"));
        }
        change(&mut state);
        (state == records.certificate || write(self.api, &records, &state).await).then_some(Ok(()))
    }
}
