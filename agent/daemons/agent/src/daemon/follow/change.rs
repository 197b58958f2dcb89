//! A new bundle from an operator. The node tries it for a limited time, and keeps it only if it
//! still reaches the other nodes and its gateway, with packets of the new MTU if that is larger, and
//! if the operator confirms it over a new connection. Otherwise it takes the change back: a wrong
//! VLAN, address, gateway or MTU never needs a person in front of the server. A pending bundle
//! ([`super::pending`]) needs no operator: the node keeps it after it has reached the others several
//! times in a row.
//!
//! Nothing is stored during the trial, so that the bundle before is in force again after a restart.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use axum::http::StatusCode;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use trilith_cluster::apply::pending::Checks;
use trilith_cluster::apply::{Configuration, survival};
use trilith_config::bundle::Bundle;
use trilith_config::enrollment::Enrollment;
use trilith_node::network::{self, Network};
use trilith_node::reach::{self, Contact, Target};
use trilith_node::services::{self, Services};
use trilith_protocol::configuration::{Keep, Offer, TRIAL, TakenBack};
use trilith_types::names::NodeId;
use trilith_types::problem::Problem;

use super::pending::problem;
use super::{Follower, InForce, Record, warn_of};
use crate::bundle::{self, Found, Reading};
use crate::configuration::{Change, Refusal};
use crate::error::chain;
use crate::reconcile;
use crate::system::files::{Ids, Staged};
use crate::system::netlink::Netlink;
use crate::system::reach::{contacts, too_large};
use crate::system::systemd::Systemd;

/// The source of an offered bundle, in messages.
const OFFERED: &str = "the operator";
/// Time for the answer to leave the node before its network changes.
const ANSWERED: Duration = Duration::from_millis(300);
/// The longest delay of an offered bundle, in seconds.
const LONGEST: u64 = 60;
/// Time between two checks of a pending bundle.
pub(super) const PERIOD: Duration = Duration::from_secs(1);

/// The state from before the bundle that is on trial.
pub(super) struct OnTrial {
    /// The bundle before.
    before: InForce,
    /// The machines that answered before the change.
    reached: BTreeSet<Contact>,
    /// The nodes to which larger packets must get through than before.
    enlarged: Vec<Target>,
    /// The services that must run with their new files before the contacts count.
    awaited: Option<services::Desired>,
    /// The enrollment that the new bundle brings.
    joins: Option<Enrollment>,
    /// The end of the trial.
    pub(super) ends: Instant,
    /// The time of the next check, if the node itself decides whether it keeps the bundle.
    pub(super) next_check: Option<Instant>,
    /// The checks so far.
    checks: Checks,
    /// Whether an operator has asked to keep the bundle since the network has its new state.
    asked: bool,
}

impl Follower {
    /// Carries out a request of an operator.
    pub(super) async fn change(&mut self, change: Change) {
        match change {
            Change::Offer(offer, answer) => match self.examine(&offer).await {
                Ok(found) => {
                    let reached = self.reached().await;
                    // An operator who has left does not confirm the bundle either.
                    let _ = answer.send(Ok(found.configuration.clone()));
                    sleep(ANSWERED + Duration::from_secs(offer.delay)).await;
                    self.try_out(*found, reached, &offer.changed, None);
                }
                Err(refusal) => drop(answer.send(Err(refusal))),
            },
            Change::Keep(keep, answer) => drop(answer.send(self.keep_offered(&keep).await)),
            Change::Store(bundle, answer) => drop(answer.send(self.store_pending(&bundle))),
            Change::Pending(bundle) => self.receive(&bundle),
        }
    }

    /// The contacts that answer now.
    pub(super) async fn reached(&self) -> BTreeSet<Contact> {
        let reach = self.current.as_ref().map(|it| it.reach.as_slice());
        contacts(reach.unwrap_or_default()).await
    }

    /// Checks whether this node can use an offered bundle.
    pub(super) async fn examine(&self, offer: &Offer) -> Result<Box<Found>, Refusal> {
        let conflict = |why: &str| Err((StatusCode::CONFLICT, why.to_owned()));
        let Some(current) = &self.current else {
            return conflict(
                "this node has no bundle yet: install it from a medium or the network",
            );
        };
        if self.on_trial.is_some() {
            return conflict("this node tries another bundle at the moment: try again in a minute");
        }
        if offer.delay > LONGEST {
            return Err((StatusCode::BAD_REQUEST, format!("the delay is above {LONGEST} s")));
        }
        let memory = &self.sources.memory;
        let text = offer.bundle.reveal().to_owned();
        let found = match bundle::judge(Path::new(OFFERED), text, memory) {
            Reading::Good(found) => found,
            Reading::Bad { problems } => return Err((StatusCode::BAD_REQUEST, words(&problems))),
            Reading::Nothing => {
                return Err((StatusCode::BAD_REQUEST, "the bundle is empty".into()));
            }
        };
        if found.edition <= current.edition {
            return conflict("this node has a newer bundle: run `trilith apply` again");
        }
        if let [Ok(new), Ok(old)] =
            [&found.text, &current.text].map(|it| Bundle::parse(it.reveal()))
            && let Some(reason) = new.loses_osds_of(&old)
        {
            return conflict(reason);
        }
        match bundle::objection(&found, memory).await {
            Some(reason) => conflict(&reason),
            None => Ok(found),
        }
    }

    /// Puts a bundle into force for the time of the trial. `changed` are the nodes that have the same
    /// configuration. With the time of a first check, the node itself decides whether it keeps the
    /// bundle, otherwise an operator.
    pub(super) fn try_out(
        &mut self,
        mut found: Found,
        reached: BTreeSet<Contact>,
        changed: &BTreeSet<NodeId>,
        next_check: Option<Instant>,
    ) {
        let Some(before) = self.current.take() else { return };
        let reached = survival::required_contacts(
            reached,
            &before.configuration.cluster_file,
            &found.configuration.cluster_file,
        );
        let enlarged = reach::enlarged(&before.reach, &found.assignment.reach, changed);
        info!(edition = %found.edition, "a new bundle is on trial for {TRIAL} s");
        let (joins, checks) = (found.joins.take(), Checks::default());
        let ends = Instant::now() + Duration::from_secs(TRIAL);
        let awaited =
            awaited(&before.routing, &found.assignment.routing, &found.assignment.services);
        let asked = before.network == found.assignment.network && awaited.is_none();
        self.on_trial = Some(OnTrial {
            before,
            reached,
            enlarged,
            awaited,
            joins,
            ends,
            next_check,
            checks,
            asked,
        });
        self.put_in_force(found);
    }

    /// Checks the contacts during the trial of a pending bundle, and keeps the bundle after enough
    /// checks.
    pub(super) async fn check(&mut self) {
        let (Some(current), Some(trial)) = (&self.current, &mut self.on_trial) else { return };
        let lost = lost(current, trial).await;
        trial.next_check = Some(Instant::now() + PERIOD);
        if trial.checks.add(lost.is_empty()) {
            self.end_trial();
        }
    }

    /// Ends the trial and stores the bundle.
    fn end_trial(&mut self) {
        if let Some(trial) = self.on_trial.take() {
            self.store(trial.joins);
        }
    }

    /// Ends the trial and stores the bundle, if the node still reaches everything that it reached before.
    async fn keep_offered(&mut self, keep: &Keep) -> Result<Configuration, Refusal> {
        let Some(current) = &self.current else {
            return Err((StatusCode::CONFLICT, "this node has no bundle".into()));
        };
        if current.edition.to_string() != keep.edition {
            let taken_back = self.taken_back.as_ref().filter(|it| it.edition == keep.edition);
            let why = taken_back.map_or("it has restarted", |it| it.why.as_str());
            return Err((StatusCode::GONE, why.to_owned()));
        }
        if let Some(trial) = &mut self.on_trial {
            let lost = lost(current, trial).await;
            if !lost.is_empty() {
                return Err((StatusCode::CONFLICT, words(&lost)));
            }
            // This request may have come over the former network. The next one uses a new connection.
            if !std::mem::replace(&mut trial.asked, true) {
                let reason = "its network has just changed, and must be used once more";
                return Err((StatusCode::CONFLICT, reason.to_owned()));
            }
        }
        self.end_trial();
        // The operator may restart the node as soon as it has answered.
        self.keep().await;
        if let (Some(_), Some(unkept)) = (&self.unrecorded, &self.unkept) {
            return Err((StatusCode::CONFLICT, unkept.reason.clone()));
        }
        self.configuration().ok_or((StatusCode::CONFLICT, "this node has no bundle".into()))
    }

    /// Stores the bundle in force where a restarted agent finds it. The copy for the next boot follows.
    fn store(&mut self, joins: Option<Enrollment>) {
        let Some(edition) = self.current.as_ref().map(|it| it.edition) else { return };
        let mut problems = Vec::from_iter(self.remember(Record { joins, edition }));
        let Some(current) = &self.current else { return };
        if let Some(path) = self.sources.places.by_hand() {
            let staged = Staged::new(path, current.text.reveal(), 0o600, Ids::us());
            let stored =
                staged.and_then(Staged::replace).map_err(|error| chain(&error).to_string());
            let object = path.display().to_string();
            problems.extend(stored.err().map(|reason| Problem { object, reason }));
        }
        info!(%edition, "the new bundle is kept");
        warn_of(&problems);
        self.problems = problems;
        self.tell();
    }

    /// Returns to the bundle from before the trial.
    pub(super) async fn take_back(&mut self) {
        let Some(trial) = self.on_trial.take() else { return };
        let Some(current) = self.current.take() else { return };
        let lost = lost(&current, &trial).await;
        let why = match trial.next_check {
            _ if !lost.is_empty() => words(&lost),
            None => "no operator confirmed it: no new connection reached this node".to_owned(),
            Some(_) => "the other nodes and the gateway did not answer all the time".to_owned(),
        };
        warn!(edition = %current.edition, "the new bundle is taken back: {why}");
        // No operator waits for the result of a pending bundle, so the status shows it.
        let problem = trial.next_check.map(|_| problem(current.edition, &why));
        self.taken_back = Some(TakenBack { edition: current.edition.to_string(), why });
        let InForce { source, text, kept, .. } = trial.before;
        match bundle::judge(&source, text.reveal().to_owned(), &self.sources.memory) {
            Reading::Good(found) => self.put_in_force(*found),
            Reading::Bad { problems } => self.complain(problems),
            Reading::Nothing => {}
        }
        if let Some(current) = &mut self.current {
            current.kept = kept;
        }
        self.problems.extend(problem);
        self.tell();
    }

    /// The configuration in force, for operators.
    pub(super) fn configuration(&self) -> Option<Configuration> {
        let current = self.current.as_ref()?;
        Some(Configuration {
            on_trial: self.on_trial.is_some(),
            taken_back: self.taken_back.clone(),
            ..current.configuration.clone()
        })
    }
}

/// Returns the contacts that answered before the trial and do not answer now, and the nodes that do not answer packets of
/// the new MTU, or why this cannot be known yet.
async fn lost(current: &InForce, trial: &OnTrial) -> Vec<Problem> {
    if trial.before.network != current.network
        && let Some(reason) = unfinished(&current.network).await
    {
        return vec![Problem { object: "network".into(), reason }];
    }
    if let Some(awaited) = &trial.awaited
        && let Some(reason) = outdated(awaited).await
    {
        return vec![Problem { object: "routing".into(), reason }];
    }
    let (now, too_large) = tokio::join!(contacts(&current.reach), too_large(&trial.enlarged));
    let mut lost = reach::lost(&trial.reached, &now, &current.reach);
    lost.extend(too_large);
    lost
}

/// Why the network does not have its new state yet. The contacts would then answer over the former network.
async fn unfinished(desired: &network::Desired) -> Option<String> {
    match reconcile::look::<Network, _>(&mut Netlink::new(), desired).await {
        Ok(look) => look.plan.steps.first().map(|step| format!("it is not changed yet: {step}")),
        Err(error) => Some(format!("its state cannot be read: {}", chain(&*error))),
    }
}

/// The part of `all` new services that the routes depend on before or after a change, if it changes.
fn awaited(
    before: &services::Desired,
    after: &services::Desired,
    all: &services::Desired,
) -> Option<services::Desired> {
    (before != after).then(|| {
        let mut part = all.clone();
        part.units.retain(|it, _| before.units.contains_key(it) || after.units.contains_key(it));
        part
    })
}

/// Why these services do not run with their new files yet. The contacts would then answer over the former routes.
async fn outdated(desired: &services::Desired) -> Option<String> {
    match reconcile::observe::<Services, _>(&mut Systemd::new(), desired).await {
        Ok(observed) => services::outdated(desired, &observed)
            .map(|unit| format!("{unit} does not run with its new configuration")),
        Err(error) => Some(format!("its state cannot be read: {}", chain(&*error))),
    }
}

fn words(problems: &[Problem]) -> String {
    let all: Vec<String> = problems.iter().map(Problem::to_string).collect();
    all.join("; ")
}

#[cfg(test)]
mod tests {
    use trilith_node::services::owned::{frr, ssh};
    use trilith_node::services::{Desired, DesiredUnit, UnitName};

    use super::awaited;

    #[test]
    fn frr_is_awaited_also_when_the_routes_no_longer_depend_on_it() {
        let with = |names: &[UnitName]| Desired {
            units: names.iter().map(|it| (it.clone(), DesiredUnit::default())).collect(),
            ..Desired::default()
        };
        let (none, routing, all) = (with(&[]), with(&[frr::UNIT]), with(&[frr::UNIT, ssh::UNIT]));
        assert_eq!(awaited(&none, &routing, &all).as_ref(), Some(&routing));
        assert_eq!(awaited(&routing, &none, &all).as_ref(), Some(&routing));
        assert_eq!(awaited(&routing, &routing, &all), None);
    }
}
