//! Publishes the names of VMs in the site's DNS ([`trilith_cluster::networks::publish`]). A task compares one zone at a
//! time, so that no decision waits for the server.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use tracing::{info, warn};
use trilith_cluster::backups::owner;
use trilith_cluster::networks::publish::{self, Desired, Plan, Published};
use trilith_cluster::records::{Key, Snapshot, Transaction};
use trilith_config::cluster_file::dns::Publish;
use trilith_config::secrets::Secret;
use trilith_dns::{Client, DnsError};
use trilith_host::task::JoinSet;
use trilith_node::render::rollout::settings::Settings;
use trilith_types::names::DomainName;

/// The TTL of the records in seconds. It is short, because another VM may get the name or the address of a deleted one.
const TTL: u32 = 60;
/// The pause between two comparisons of a zone without a change of VMs, and that after a problem.
const PAUSES: (Duration, Duration) = (Duration::from_mins(5), Duration::from_secs(30));
/// The least time between two looks at all ports.
const LOOK: Duration = Duration::from_secs(1);
/// The number of problems of a zone that the status shows. The log has all.
const SHOWN: usize = 2;

/// The work of the coordinator with the lock. It ends with this value.
pub(super) struct Dns {
    settings: Option<(Publish, Secret)>,
    task: JoinSet<(DomainName, Outcome)>,
    outcomes: BTreeMap<DomainName, Outcome>,
    looked: Option<Instant>,
}

/// The last comparison of a zone.
struct Outcome {
    desired: Desired,
    problems: Vec<String>,
    at: Instant,
}

impl Outcome {
    fn is_outdated(&self, desired: &Desired) -> bool {
        let pause = if self.problems.is_empty() { PAUSES.0 } else { PAUSES.1 };
        self.desired != *desired || self.at.elapsed() >= pause
    }

    fn summary(&self) -> Vec<String> {
        let more = self.problems.len().saturating_sub(SHOWN);
        let rest = (more > 0).then(|| format!("and {more} more"));
        self.problems.iter().take(SHOWN).cloned().chain(rest).collect()
    }
}

impl Dns {
    pub(super) fn new(settings: &Settings) -> Self {
        let settings = settings.dns.clone();
        Self { settings, task: JoinSet::new(), outcomes: BTreeMap::new(), looked: None }
    }

    /// Ends the work after the loss of the lock.
    pub(super) fn stop(&mut self) {
        self.task = JoinSet::new();
        self.outcomes.clear();
    }

    /// Returns the change of a record, or else begins a comparison if one is due.
    pub(super) fn round(&mut self, records: &Snapshot) -> Option<Transaction> {
        let key = Key::dns();
        records.readable(&key).and(records.readable(&Key::installation())).ok()?;
        self.collect();
        let Some((settings, secret)) = &self.settings else {
            return records.contains(&key).then(|| records.delete(&key));
        };
        let Some(id) = owner::id(records) else {
            let (high, low) = trilith_host::uuid().as_u64_pair();
            return Some(owner::identify(records, &format!("{:016x}", high ^ low)));
        };
        // A zone is on record before it gets names, so that they are removed when the cluster file drops it.
        let state = self.state(settings, records);
        if state != records.dns {
            return Some(records.put_at(&key, &state));
        }
        if !self.task.is_empty() || self.looked.is_some_and(|at| at.elapsed() < LOOK) {
            return None;
        }
        self.looked = Some(Instant::now());
        let (zone, desired) = publish::desired(settings, records, id)
            .into_iter()
            .filter(|(zone, new)| self.outcomes.get(zone).is_none_or(|it| it.is_outdated(new)))
            .min_by_key(|(zone, _)| self.outcomes.get(zone).map(|it| it.at))?;
        let client = Client { server: settings.server.clone(), secret: secret.clone() };
        let is_former = !settings.zones.contains(&zone);
        self.task.spawn(compare(client, zone, desired, is_former));
        None
    }

    /// Takes the result of the task, and logs its problems if they have changed.
    fn collect(&mut self) {
        let Some(Ok((zone, outcome))) = self.task.try_join_next() else { return };
        if self.outcomes.get(&zone).is_none_or(|it| it.problems != outcome.problems) {
            for problem in &outcome.problems {
                warn!("DNS zone {zone}: {problem}");
            }
        }
        self.outcomes.insert(zone, outcome);
    }

    /// The new record. The problems that another coordinator has found stay until this one has compared the zone.
    fn state(&self, settings: &Publish, records: &Snapshot) -> Published {
        let mut zones = records.dns.zones.clone();
        for (zone, outcome) in &self.outcomes {
            if outcome.problems.is_empty() && outcome.desired.is_empty() {
                zones.remove(zone);
            } else {
                zones.insert(zone.clone(), outcome.summary());
            }
        }
        // Without networks, a zone leaves the record with its last name. Then `dns.publish` can be removed.
        for zone in settings.zones.iter().filter(|_| !settings.networks.is_empty()) {
            zones.entry(zone.clone()).or_default();
        }
        Published { zones, networks: publish::unusable(settings, records) }
    }
}

/// `is_former`: the cluster file no longer has the zone.
async fn compare(
    client: Client,
    zone: DomainName,
    desired: Desired,
    is_former: bool,
) -> (DomainName, Outcome) {
    let problems = match converge(&client, zone.as_str(), &desired).await {
        Ok(problems) => problems,
        // The zone or the permission is gone, or the name was a typing error. No operator could end this problem.
        Err(error @ (DnsError::Refused | DnsError::Key)) if is_former => {
            warn!("names of VMs may remain in the former DNS zone {zone}: {error}");
            Vec::new()
        }
        Err(error) => vec![format!("cannot publish to {}: {error}", client.server.address)],
    };
    (zone, Outcome { desired, problems, at: Instant::now() })
}

/// Updates a zone, and returns its problems. It reads the zone again, because a server may confirm an update and ignore it.
async fn converge(client: &Client, zone: &str, desired: &Desired) -> Result<Vec<String>, DnsError> {
    let plan = read(client, zone, desired).await?;
    if plan.updates.is_empty() {
        return Ok(plan.problems);
    }
    let mut reasons: BTreeMap<String, String> = BTreeMap::new();
    for (name, update) in plan.updates {
        match client.update(zone, &update, TTL).await {
            Ok(()) => info!("updated {name} in DNS"),
            Err(error @ DnsError::Connection(_)) => return Err(error),
            Err(error) => drop(reasons.insert(name, error.to_string())),
        }
    }
    let Plan { updates, mut problems } = read(client, zone, desired).await?;
    for (name, _) in updates {
        let why = reasons.get(&name).map_or("the server ignores it: see its log", String::as_str);
        problems.push(format!("the update of {name} fails: {why}"));
    }
    Ok(problems)
}

async fn read(client: &Client, zone: &str, desired: &Desired) -> Result<Plan, DnsError> {
    let records = client.transfer(zone, |name, data| desired.needs(name, data)).await?;
    Ok(desired.plan(zone, &records))
}
