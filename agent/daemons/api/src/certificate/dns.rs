//! The TXT record of the challenge DNS-01. Other records of the same name stay, because other clients may use it too.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use trilith_cluster::certificate::Wanted;
use trilith_dns::Client;
use trilith_types::dns::{Data, Update};

/// The seconds for which a resolver may keep the record: less than the pause between two orders.
const TTL: u32 = 10;
/// The time between two queries.
const PERIOD: Duration = Duration::from_secs(3);
/// The longest wait for a server that answers without the record. One that gets no notifications refreshes its zone late.
const STALE: Duration = Duration::from_hours(1);
/// The longest wait for a server that does not answer. Many sites block queries to the outside.
const SILENT: Duration = Duration::from_mins(1);

pub(super) struct Record {
    client: Client,
    zone: String,
    name: String,
}

impl Record {
    /// `None`: the challenge is TLS-ALPN-01.
    pub(super) fn of(wanted: Wanted<'_>) -> Result<Option<Self>, String> {
        let Some(dns) = &wanted.acme.dns else { return Ok(None) };
        let secret = wanted.tsig.cloned().ok_or_else(|| {
            let command = format!("trilith cluster secrets set {}", dns.server.secret);
            format!("the key for DNS is missing: run `{command}` and `trilith apply`")
        })?;
        Ok(Some(Self {
            client: Client { server: dns.server.clone(), secret },
            zone: dns.zone.as_str().to_owned(),
            name: dns.record(wanted.name),
        }))
    }

    /// Adds the record, and waits for all name servers of the zone, because the authority may ask any of them.
    pub(super) async fn publish(&self, proof: &str) -> Result<(), String> {
        self.update(&Update { add: self.with(proof), ..Update::default() }).await?;
        match self.client.name_servers(&self.zone).await {
            Ok(servers) => {
                info!("waiting for {} on {}", self.name, servers.join(", "));
                let waits: Vec<_> = servers.iter().map(|it| self.wait(it, proof)).collect();
                join_all(waits).await;
            }
            Err(error) => warn!("cannot list the name servers of {}: {error}", self.zone),
        }
        Ok(())
    }

    pub(super) async fn remove(&self, proof: &str) -> Result<(), String> {
        self.update(&Update { remove: self.with(proof), ..Update::default() }).await
    }

    fn with(&self, proof: &str) -> Vec<(String, Data)> {
        vec![(self.name.clone(), Data::Text(proof.to_owned()))]
    }

    async fn update(&self, update: &Update) -> Result<(), String> {
        let (zone, server) = (&self.zone, &self.client.server.address);
        let result = self.client.update(zone, update, TTL).await;
        result.map_err(|error| format!("cannot update {zone} on {server}: {error}"))
    }

    /// Waits until a server has the record. A timeout is no failure: the authority may see another view of the zone.
    async fn wait(&self, server: &str, proof: &str) {
        let (start, mut limit) = (Instant::now(), SILENT);
        while start.elapsed() < limit {
            match trilith_dns::has_text(server, &self.name, proof).await {
                Ok(true) => return,
                Ok(false) => limit = STALE,
                Err(_) => {}
            }
            // DNS reports no changes to clients.
            sleep(PERIOD).await;
        }
        warn!("{server} has not shown {} in time, so the validation may fail", self.name);
    }
}
