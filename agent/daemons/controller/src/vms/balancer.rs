//! Requests the moves of `vms.balance: auto` ([`automatic`]). In the other modes it does nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;
use tokio::time::Instant;
use trilith_cluster::records::Transaction;
use trilith_cluster::vms::changes::places;
use trilith_cluster::vms::decision::View;
use trilith_cluster::vms::placement::balance::automatic::{self, Persistence};
use trilith_cluster::vms::placement::balance::suggestions::Facts;
use trilith_config::cluster_file::Balance;
use trilith_host::task::JoinSet;
use trilith_node::ceph::pools::answer::Reply;
use trilith_node::render::rollout::settings::Settings;
use trilith_types::names::VmId;
use trilith_zookeeper::Cache;

use super::failures::Failures;
use super::{Log, steps};
use crate::ceph::ask;
use crate::departures::Departures;

/// The time between two searches for a move.
const PERIOD: Duration = Duration::from_secs(30);

/// The state between the searches.
pub(super) struct Balancer {
    mode: Balance,
    survive: u8,
    departures: Departures,
    begin: Instant,
    due: Instant,
    persistence: Persistence,
    /// The question to Ceph that comes before each move.
    ceph: JoinSet<Result<(), String>>,
    /// The objection in its last answer. The question is repeated until there is none.
    storage: Option<String>,
    log: Log,
}

impl Balancer {
    pub(super) fn new(settings: &Settings, departures: Departures) -> Self {
        Self {
            mode: settings.balance,
            survive: settings.survive,
            departures,
            begin: Instant::now(),
            due: Instant::now(),
            persistence: Persistence::default(),
            ceph: JoinSet::new(),
            storage: None,
            log: Log::default(),
        }
    }

    /// Drops all observations.
    pub(super) fn forget(&mut self) {
        (self.persistence, self.ceph) = (Persistence::default(), JoinSet::new());
        self.storage = None;
        self.departures.pause_balancing(None);
    }

    /// The request for one move with its task, if one is due.
    pub(super) fn round(
        &mut self,
        failures: &Failures<'_>,
        view: &View,
        versions: &BTreeMap<VmId, i32>,
        cache: &Cache,
    ) -> Option<Transaction> {
        let answer = self.ceph.try_join_next().and_then(Result::ok);
        if self.mode != Balance::Auto || (answer.is_none() && Instant::now() < self.due) {
            return None;
        }
        self.due = Instant::now() + PERIOD;
        let records = cache.snapshot();
        match &answer {
            Some(answer) => self.storage = answer.clone().err(),
            None if self.storage.is_some() => self.ask_ceph(),
            None => {}
        }
        let rollout = (!self.departures.is_calm())
            .then_some("a rollout is under way, or its state is unknown");
        let own = rollout.or(self.storage.as_deref());
        self.departures.pause_balancing(own);
        if let Some(why) = automatic::pause(records, view.now).or(own) {
            self.log.tell(&format!("balancing waits: {why}"));
            self.persistence = Persistence::default();
            return None;
        }
        let nodes = failures.places(&view.drained);
        let facts = Facts::read(records, &nodes, &view.vms, self.survive, view.now);
        let chosen = self.persistence.look(facts.suggestions(), self.begin.elapsed())?;
        if answer.is_none() {
            self.ask_ceph();
            return None;
        }
        let (vm, task) = facts.request(&chosen, places::next(records), view.now)?;
        self.log.tell(&format!("{}: {}", vm.name, task.action));
        self.forget();
        Some(steps::placed(&[vm], versions, cache)?.and(Transaction::create(&task)))
    }

    fn ask_ceph(&mut self) {
        if self.ceph.is_empty() {
            self.ceph.spawn(check_ceph());
        }
    }
}

/// Fails with the reason why a move must wait for Ceph.
async fn check_ceph() -> Result<(), String> {
    let question = [json!({"prefix": "status", "format": "json"})];
    match ask(&question).await.map_err(|error| format!("cannot ask Ceph: {error}"))?.pop() {
        Some(Reply::Answer(status)) if automatic::is_ceph_calm(&status) => Ok(()),
        Some(Reply::Refusal(why)) => Err(format!("Ceph's monitors refuse: {why}")),
        _ => Err("Ceph recovers, or has inactive data or no active manager".to_owned()),
    }
}
